//! What gateways ask and report: epochs, maps and chunks of their volumes, and what they follow of versions.

use super::call::Call;
use super::extract::{Answer, Body, Path, Query};
use crate::app::App;
use crate::error::Error;
use crate::leader::data_keys;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::response::{IntoResponse, Response};
use levee_leader::Moment;
use levee_leader::observed::bulk::{self, Bulk};
use levee_leader::observed::free_space;
use levee_leader::observed::reports::{Demand, Observed};
use levee_meta_state::{Change, Command, OnVolume, Placing, State, lacks_room};
use levee_proto::api::*;
use levee_proto::{Epoch, NodeId, VolumeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeSet;
use std::sync::Arc;
use utoipa::IntoParams;

/// What a gateway is known by: names and epochs are given again, these are not.
#[derive(Clone, Copy, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Calling {
    /// Id of the volume
    volume: Option<VolumeId>,
    /// The attachment that the gateway serves, as in the node's intent
    attachment: Option<u64>,
}

impl Calling {
    /// The attachment of the caller. Only a caller without a node's certificate may omit it.
    async fn caller(self, call: &Call) -> Result<Option<AttachmentId>, Error> {
        let caller = match (self.volume, self.attachment) {
            (Some(volume), Some(attachment)) => AttachmentId { volume, attachment },
            (None, None) if call.origin.actor.node().is_none() => return Ok(None),
            _ => {
                return Err(Error::new(
                    ProblemKind::Invalid,
                    "a gateway names both its volume's id and its attachment",
                ));
            }
        };
        if call.is_other_node(|state, own| state.node_of(caller) == Some(own)).await? {
            let detail = "this attachment is over, or another node's: close the volume and follow the intent";
            return Err(Error::new(ProblemKind::Fenced, detail));
        }
        Ok(Some(caller))
    }

    /// Has a command carried out as this gateway's.
    async fn propose<C: Change + Into<Command>>(self, call: &mut Call, command: C) -> Result<Answer<C::Answer>, Error> {
        call.origin.gateway = self.caller(call).await?;
        Ok(Answer(call.propose(command).await?))
    }
}

/// A gateway's call about its volume.
pub struct Gateway<R> {
    call: Call,
    calling: Calling,
    name: String,
    request: R,
}

impl<R: DeserializeOwned> FromRequest<Arc<App>> for Gateway<R> {
    type Rejection = Error;

    async fn from_request(request: Request, app: &Arc<App>) -> Result<Gateway<R>, Error> {
        let (mut parts, body) = request.into_parts();
        let Ok(call) = Call::from_request_parts(&mut parts, app).await;
        let Path(name) = Path::from_request_parts(&mut parts, app).await?;
        let Query(calling) = Query::from_request_parts(&mut parts, app).await?;
        let Body(request) = Body::from_request(Request::from_parts(parts, body), app).await?;
        Ok(Gateway { call, calling, name, request })
    }
}

impl<R> Gateway<R> {
    /// Has its request carried out, as a command of its own.
    async fn ask(self) -> Result<Answer<<OnVolume<R> as Change>::Answer>, Error>
    where
        OnVolume<R>: Change + Into<Command>,
    {
        let Gateway { mut call, calling, name, request } = self;
        calling.propose(&mut call, OnVolume { name, request }).await
    }

    /// The same where copies may be placed, on these nodes. The trash gives way if there is no room for them.
    /// `kind`: that of a bulk writer.
    async fn ask_for_places(
        self,
        nodes: impl Fn(&Observed, &State, Moment) -> BTreeSet<NodeId>,
        demand: Demand,
        kind: Option<Bulk>,
        refusal: fn(&<Placing<R> as Change>::Answer) -> Option<&str>,
    ) -> Result<Answer<<Placing<R> as Change>::Answer>, Error>
    where
        Placing<R>: Change + Into<Command>,
    {
        let Gateway { mut call, calling, name, request } = self;
        let (alive, full, space) = call.observed_state(|state, seen, now| {
            let mut nodes = nodes(seen, state, now);
            if let Some(volume) = calling.volume.and_then(|id| state.volume(id)) {
                nodes = seen.reachable(nodes, state, volume, now);
            }
            let full = kind.map_or_else(|| seen.full_disks(state), |kind| bulk::closed_disks(state, seen, kind));
            (nodes, full, Some(free_space::for_placement(state, seen, demand, now)))
        });
        let outcome = calling.propose(&mut call, Placing { name, request, alive, full, space }).await;
        let is_unmet = match &outcome {
            Ok(Answer(answer)) => refusal(answer).is_some_and(lacks_room),
            Err(error) => error.problem.kind == ProblemKind::NoSpace && lacks_room(&error.problem.detail),
        };
        if let Some(volume) = calling.volume.filter(|_| is_unmet) {
            call.observed(|seen, now| seen.unmet.insert((volume, demand), now));
        }
        outcome
    }
}

/// Open a volume: get a new epoch, the chunk map, and the keys if it is encrypted
#[utoipa::path(post, path = "/v1/volumes/{name}/open", request_body = OpenVolume,
    operation_id = "open_volume",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = OpenAnswer)))]
pub async fn open(call: Call, gateway: Gateway<OpenVolume>) -> Result<Answer<OpenAnswer>, Error> {
    let Answer(mut opened) = gateway.ask().await?;
    data_keys::add_to(&call, &mut opened).await?;
    Ok(Answer(opened.into()))
}

/// Allocate chunks
#[utoipa::path(post, path = "/v1/volumes/{name}/allocate", request_body = AllocateChunks,
    operation_id = "allocate_chunks",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = AllocatedChunks)))]
pub async fn allocate(gateway: Gateway<AllocateChunks>) -> Result<Answer<AllocatedChunks>, Error> {
    gateway.ask_for_places(Observed::alive, Demand::NewChunks, None, |_| None).await
}

/// Change the replica sets of chunks
#[utoipa::path(post, path = "/v1/volumes/{name}/replicas", request_body = ChangeReplicas,
    operation_id = "change_replicas",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = ChangedReplicas)))]
pub async fn change_replicas(gateway: Gateway<ChangeReplicas>) -> Result<Answer<ChangedReplicas>, Error> {
    gateway.ask_for_places(Observed::best, Demand::Repair, None, |changed| changed.refused.as_deref()).await
}

/// Reserve or commit fragments of a pack
#[utoipa::path(post, path = "/v1/volumes/{name}/packs", request_body = ChangePack,
    operation_id = "change_pack",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = ChangedPack)))]
pub async fn change_pack(gateway: Gateway<ChangePack>) -> Result<Answer<ChangedPack>, Error> {
    let kind = matches!(gateway.request.step, PackStep::Begin { .. }).then_some(Bulk::Replacing);
    // Packing is optional, so the trash does not give way to it.
    gateway.ask_for_places(Observed::best, Demand::Repair, kind, |_| None).await
}

/// Get the versions of a volume
#[utoipa::path(get, path = "/v1/volumes/{name}/versions", operation_id = "get_versions",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = VolumeVersions)))]
pub async fn show(
    call: Call,
    Path(name): Path<String>,
    Query(calling): Query<Calling>,
) -> Result<Answer<VolumeVersions>, Error> {
    let caller = calling.caller(&call).await?;
    call.barrier.pass().await?;
    Ok(Answer(call.replicated.read(|state| match caller {
        Some(caller) => state.versions_for(caller, &name),
        None => state.volume_versions(&name),
    })?))
}

/// Get the ancestors of a clone
#[utoipa::path(get, path = "/v1/volumes/{name}/parent", operation_id = "get_parent",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = VolumeParent)))]
pub async fn parent(
    call: Call,
    Path(name): Path<String>,
    Query(calling): Query<Calling>,
) -> Result<Answer<VolumeParent>, Error> {
    let caller = calling.caller(&call).await?;
    call.barrier.pass().await?;
    Ok(Answer(call.replicated.read(|state| match caller {
        Some(caller) => state.parent_for(caller, &name),
        None => state.volume_parent(&name),
    })?))
}

/// Where to go on in a volume's map, and for whom.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct MapQuery {
    /// Index of the last chunk that is known; absent for the first page.
    after: Option<u64>,
    /// Of a gateway that asks for its own volume's map: refused when another has opened the volume since.
    epoch: Option<u32>,
    /// Send a chunk that has only copies as `[index, chunk, config, [[replica, node, disk], ...]]`.
    rows: Option<bool>,
}

/// A [`ChunkPage`] without most field names, which cost more time than the values. Serde reads it as one.
#[derive(Serialize)]
struct RowPage<'a> {
    chunks: Vec<Row<'a>>,
    more: bool,
}

struct Row<'a>(&'a ChunkInfo);

impl Serialize for Row<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ChunkInfo { index, chunk, config, replicas, pack, retired, quorum } = self.0;
        if pack.is_some() || !retired.is_empty() || quorum.is_some() {
            return self.0.serialize(serializer);
        }
        (index, chunk, config, Places(replicas)).serialize(serializer)
    }
}

struct Places<'a>(&'a [ReplicaPlace]);

impl Serialize for Places<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.iter().map(|place| (place.replica, place.node, place.disk)))
    }
}

/// Get a page of a volume's chunk map
#[utoipa::path(get, path = "/v1/maps/{volume}", operation_id = "get_map",
    params(("volume" = VolumeId, Path, description = "The volume's id"), MapQuery),
    responses((status = 200, body = ChunkPage)))]
pub async fn map(call: Call, Path(volume): Path<VolumeId>, Query(query): Query<MapQuery>) -> Result<Response, Error> {
    call.check_own(|state, own| state.needs_map(own, volume)).await?;
    let after = query.after.map(|index| u32::try_from(index).unwrap_or(u32::MAX));
    let page = call.read_current(|state| state.map_page(volume, query.epoch.map(Epoch), after)).await??;
    Ok(match query.rows {
        Some(true) => {
            Answer(RowPage { chunks: page.chunks.iter().map(Row).collect(), more: page.more }).into_response()
        }
        _ => Answer(page).into_response(),
    })
}

/// Report that a volume no longer writes at the version that a snapshot group freezes
#[utoipa::path(post, path = "/v1/volumes/{name}/moved", request_body = Moved,
    operation_id = "report_moved",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = VolumeVersions)))]
pub async fn moved(gateway: Gateway<Moved>) -> Result<Answer<VolumeVersions>, Error> {
    gateway.ask().await
}

/// Report that a quorum of copies is complete up to a version
#[utoipa::path(post, path = "/v1/volumes/{name}/sealed", request_body = Sealed,
    operation_id = "report_sealed",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = VolumeVersions)))]
pub async fn sealed(gateway: Gateway<Sealed>) -> Result<Answer<VolumeVersions>, Error> {
    gateway.ask().await
}

/// Report that unreferenced blocks were dropped
#[utoipa::path(post, path = "/v1/volumes/{name}/pruned", request_body = Pruned,
    operation_id = "report_pruned",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = VolumeVersions)))]
pub async fn pruned(gateway: Gateway<Pruned>) -> Result<Answer<VolumeVersions>, Error> {
    gateway.ask().await
}

/// Report that a clone has copied all data of its ancestors
#[utoipa::path(post, path = "/v1/volumes/{name}/flattened", request_body = Flattened,
    operation_id = "report_flattened",
    params(("name" = String, Path, description = "The volume"), Calling),
    responses((status = 200, body = VolumeVersions)))]
pub async fn flattened(gateway: Gateway<Flattened>) -> Result<Answer<VolumeVersions>, Error> {
    gateway.ask().await
}
