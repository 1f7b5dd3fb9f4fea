//! Creates a volume: empty, from a snapshot, or from another volume by way of a temporary snapshot.

use super::call::{Driver, found, is_taken};
use super::modify;
use super::snapshots::{self, FOR_CLONE};
use super::volumes::describe;
use crate::attributes::Attributes;
use crate::capability::Capability;
use crate::limits::DEFAULT_SIZE;
use crate::parameters::{Parameters, label, of_class};
use crate::request::{self, Sizes, digest, missing, snapshot_id, unknown, volume_id};
use crate::topology;
use crate::v1::volume_content_source::Type;
use crate::v1::{CreateVolumeRequest, CreateVolumeResponse, Volume};
use anyhow::{Result, ensure};
use levee_api_client::MetaClient;
use levee_host::settings::min_copies_for;
use levee_proto::api::{CreateClones, CreateVolume, Family, SnapshotName, SnapshotState, VolumeInfo};
use tonic::{Code, Status};

/// The label with a digest of the parameters and the source, by which a repeated request is recognized.
const REQUEST: &str = "csi.request";

struct Plan {
    name: String,
    sizes: Sizes,
    least_size: u64,
    parameters: Parameters,
    attributes: Attributes,
    from: Option<SnapshotName>,
    /// The snapshot is taken only for this volume.
    is_temporary: bool,
}

pub async fn create(driver: &Driver, request: CreateVolumeRequest) -> Result<CreateVolumeResponse> {
    let mut plan = Plan::of(&request)?;
    let (_claim, meta) = (driver.claim("volume", &plan.name)?, driver.connect()?);
    let (mut nodes, places) = (meta.nodes().await?, request.accessibility_requirements.unwrap_or_default());
    let node = topology::choose(&places, &nodes)?;
    let pinned = plan.parameters.pin.iter().flat_map(|level| topology::pinned(node, level));
    plan.parameters.options.labels.extend(pinned.map(|(level, value)| (label(level), value)));

    let is_new = found(meta.volume(&plan.name).await)?.is_none();
    let created = if is_new { plan.create(&meta).await } else { Ok(()) };
    // This also removes what an interrupted call has left. The data stays for as long as the clone needs it.
    if let Some(temporary) = plan.from.as_ref().filter(|_| plan.is_temporary) {
        found(meta.delete_snapshot(temporary).await)?;
    }
    let info = match created {
        Ok(()) => meta.volume(&plan.name).await?,
        Err(error) if is_taken(&error) => found(meta.volume(&plan.name).await)?.ok_or(error)?,
        Err(error) => return Err(error),
    };
    let volume = Volume { content_source: request.volume_content_source, ..describe(&info) };
    nodes.retain(|node| volume.accessible_topology.iter().any(|place| topology::contains(place, node)));
    let is_compatible = info.labels.get(REQUEST) == plan.parameters.options.labels.get(REQUEST)
        && plan.sizes.contains(info.size)
        && info.size >= plan.least_size
        && topology::choose(&places, &nodes).is_ok();
    let differs = format!("volume '{}' exists with another size, source, topology or parameters", plan.name);
    ensure!(is_compatible, Status::already_exists(differs));
    if let Err(error) = plan.apply_attributes(&meta, &info).await {
        // After a final error, the caller takes the volume for never created.
        if is_new && error.is::<Status>() {
            meta.discard_volume(&plan.name).await?;
        }
        return Err(error);
    }
    Ok(CreateVolumeResponse { volume: Some(volume) })
}

impl Plan {
    fn of(request: &CreateVolumeRequest) -> Result<Plan> {
        let (name, given) = (request::name(&request.name)?, &request.parameters);
        let least_size = Capability::check_all(&request.volume_capabilities, given, Code::InvalidArgument)?;
        let (sizes, mut parameters) = (Sizes::of(request.capacity_range)?, Parameters::parse(given)?);
        let attributes = Attributes::parse(&request.mutable_parameters)?;
        parameters.options.volume_type = attributes.volume_type.clone().or(parameters.options.volume_type);
        parameters.copies = attributes.storage.copies.or(parameters.copies);
        parameters.class = attributes.storage.class_or(parameters.class);
        let (from, is_temporary) = match request.volume_content_source.as_ref().map(|source| &source.r#type) {
            None => (None, false),
            Some(Some(Type::Snapshot(source))) => (Some(snapshot_id(&source.snapshot_id)?), false),
            Some(Some(Type::Volume(source))) => {
                let volume = volume_id(&source.volume_id)?.into();
                (Some(SnapshotName { volume, snapshot: format!("csi-clone-{name}") }), true)
            }
            Some(None) => return Err(missing("volume_content_source.type").into()),
        };
        let essence = serde_json::to_string(&(&from, of_class(given).collect::<Vec<_>>()))?;
        parameters.options.labels.insert(REQUEST.into(), digest(&essence));
        Ok(Plan { name, sizes, least_size, parameters, attributes, from, is_temporary })
    }

    async fn create(&self, meta: &MetaClient) -> Result<()> {
        let Parameters { copies, min_copies, class, ref options, .. } = self.parameters;
        let (name, options) = (self.name.clone(), options.clone());
        modify::check_type(meta, options.volume_type.as_deref()).await?;
        if let Some(from) = self.from.clone() {
            let size = Some(self.sizes.choose(self.prepare_source(meta, &from).await?.max(self.least_size), 0)?);
            let names = Family::single(name);
            meta.create_clones(&CreateClones { from, names, size, copies, min_copies, restore: None, options }).await?;
        } else {
            let size = self.sizes.choose(self.least_size, DEFAULT_SIZE)?;
            let min_copies = min_copies.unwrap_or(min_copies_for(copies, None)?);
            meta.create_volume(&CreateVolume { name, size, copies, min_copies, class, options }).await?;
        }
        Ok(())
    }

    async fn apply_attributes(&self, meta: &MetaClient, volume: &VolumeInfo) -> Result<()> {
        modify::set_limits(meta, volume, &self.attributes).await?;
        modify::set_storage(meta, volume, self.attributes.storage).await
    }

    /// Returns the size of the snapshot.
    async fn prepare_source(&self, meta: &MetaClient, from: &SnapshotName) -> Result<u64> {
        // A class among the attributes is set on the clone afterwards.
        if self.parameters.class.is_some() && self.attributes.storage.class.is_none() {
            let is_same = meta.volume(&from.volume).await?.class == self.parameters.class;
            ensure!(is_same, Status::invalid_argument("a clone must have the disk class of its source"));
        }
        if self.is_temporary {
            snapshots::take(meta, FOR_CLONE, &from.snapshot, [from.volume.as_str()].into()).await?;
        }
        let snapshot = meta.snapshot(from).await?;
        ensure!(snapshot.state != SnapshotState::Deleting, unknown("snapshot", &from.to_string()));
        Ok(snapshot.size)
    }
}
