//! Creating volumes, one or many.

use crate::limits::{MAX_BATCH_VOLUMES, MAX_COPIES, MAX_VOLUMES, VOLUME_WEIGHT};
use crate::machine::{
    Answer, Change, Disk, Growth, LABEL_WEIGHT, MOBILITY, RELEASE_0_5, State, TENANTS, Thing, Volume, exists, invalid,
    no_space, validate_failover, validate_full_name, validate_labels,
};
use levee_proto::api::*;
use levee_proto::units::{MAX_EXISTING_VOLUME_SIZE, MAX_VOLUME_SIZE, show_size};
use levee_proto::{BLOCK_SIZE, DiskId, NodeId};
use std::collections::BTreeSet;

impl Change for CreateVolume {
    type Answer = VolumeInfo;
    const LEVEL: u32 = 1;

    fn validate(&self) -> Result<(), Problem> {
        self.validate_at(crate::LEVEL)
    }

    fn validate_at(&self, level: u32) -> Result<(), Problem> {
        validate_full_name("volume", &self.name)?;
        validate_labels(&self.options.labels)?;
        validate_failover(self.options.failover.as_deref())?;
        validate_size(&self.name, self.size, level)?;
        validate_copies(&self.name, self.copies.unwrap_or(DEFAULT_COPIES), self.min_copies)
    }

    fn weight(&self) -> usize {
        LABEL_WEIGHT * self.options.labels.len() + self.options.failover.as_ref().map_or(0, String::len)
    }

    fn level(&self) -> u32 {
        if self.options.failover.is_some() {
            return MOBILITY;
        }
        if !self.options.is_default() || project_of(&self.name).is_some() {
            return TENANTS;
        }
        if self.class.is_some() { 2 } else { 1 }
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let created = state.add_volume(self)?;
        state.tell(EventKind::Volume, &self.name, "was created");
        Ok(created)
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        vec![(ThingKind::Volume, self.name.clone(), ChangeKind::Created)]
    }
}

/// At most [`MAX_BATCH_VOLUMES`] at a time. Each by itself; or, if `atomic`, all of them or none.
impl Change for CreateVolumes {
    type Answer = Vec<CreatedVolume>;
    const LEVEL: u32 = 2;

    fn validate(&self) -> Result<(), Problem> {
        let count = self.volumes.len();
        if (1..=MAX_BATCH_VOLUMES).contains(&count) {
            return Ok(());
        }
        Err(invalid(format!("{count} volumes in one batch: 1 to {MAX_BATCH_VOLUMES} are allowed")))
    }

    fn level(&self) -> u32 {
        self.volumes.iter().map(Change::level).fold(Self::LEVEL, u32::max)
    }

    /// The work counts, not the bytes.
    fn weight(&self) -> usize {
        self.volumes.iter().map(|volume| VOLUME_WEIGHT + volume.weight()).sum()
    }

    fn apply(&self, state: &mut State) -> Result<Vec<CreatedVolume>, Problem> {
        if self.atomic {
            state.check_all(&self.volumes)?;
        }
        let created = self.volumes.iter().map(|volume| {
            let created = volume.validate_at(state.level()).and_then(|()| state.add_volume(volume));
            let (id, problem) = match created {
                Ok(info) => (Some(info.id), None),
                Err(problem) => (None, Some(problem)),
            };
            CreatedVolume { name: shown_name(&volume.name), id, problem }
        });
        let created: Vec<CreatedVolume> = created.collect();
        let done: Vec<&CreatedVolume> = created.iter().filter(|one| one.id.is_some()).collect();
        if let [first, others @ ..] = done.as_slice() {
            let text = if others.is_empty() {
                "was created".into()
            } else {
                format!("was created, with {} others", others.len())
            };
            state.tell(EventKind::Volume, &first.name, text);
        }
        Ok(created)
    }

    fn things(&self, answer: &Answer, _: &State) -> Vec<Thing> {
        let Answer::Created(items) = answer else { return Vec::new() };
        let created = self.volumes.iter().zip(items).filter(|(_, item)| item.id.is_some());
        created.map(|(volume, _)| (ThingKind::Volume, volume.name.clone(), ChangeKind::Created)).collect()
    }
}

fn cannot_be_created(volume: &Volume) -> String {
    format!("volume '{}' cannot be created", volume.name)
}

impl State {
    /// Whether all of them can be created, one after the other.
    fn check_all(&self, volumes: &[CreateVolume]) -> Result<(), Problem> {
        let mut names = BTreeSet::new();
        let (mut promise, mut growth) = (0_u128, Growth::new());
        for (i, volume) in volumes.iter().enumerate() {
            let checked = volume.validate_at(self.level()).and_then(|()| {
                if !names.insert(&volume.name) {
                    return Err(exists(format!("volume '{}' is named twice", volume.name)));
                }
                self.check_name_is_free(&volume.name)?;
                let new = self.new_volume(volume, None)?;
                promise = promise.saturating_add(new.promised());
                self.check_cluster_has_room(|| cannot_be_created(&new), i + 1, promise)?;
                self.check_part(&mut growth, new.owner(), self.growth_of(&new, None))
            });
            checked.map_err(|problem| {
                let detail = format!("nothing was created, because of item {i}: {}", problem.detail);
                Problem { detail, ..problem }
            })?;
        }
        Ok(())
    }

    /// The record of a new volume, with what its type, its project and its parent prescribe. All volumes of users begin
    /// here.
    pub(crate) fn new_volume(&self, request: &CreateVolume, parent: Option<&Volume>) -> Result<Volume, Problem> {
        let CreateVolume { name, size, options, .. } = request;
        let storage = self.storage_of_new(name, options, parent.map(|parent| parent.name.as_str()));
        let asked = (request.copies.unwrap_or_else(|| self.default_copies()), request.min_copies);
        let (copies, min_copies) = storage.copies.map_or(asked, |it| (it, self.min_copies_after(asked, it)));
        if request.copies.is_none() {
            validate_copies(name, copies, min_copies)?;
        }
        let class = storage.class_or(request.class);
        self.check_copies_of_new(name, copies, min_copies, class)?;
        let volume = Volume {
            class,
            geometry: parent.map(|parent| parent.geometry).unwrap_or_default(),
            key: self.new_key(name, options.encrypt || parent.is_some_and(|parent| parent.key.is_some()))?,
            qos: self.qos_of_new(name, options, parent)?,
            failover: self.new_failover(options.failover.as_deref())?,
            labels: options.labels.clone(),
            protected: options.protected,
            has_unique_identity: self.shows_identities(),
            ..Volume::new(name.clone(), *size, copies, min_copies)
        };
        if parent.is_none_or(|parent| parent.volume_type() != volume.volume_type()) {
            self.check_cold_of_new(&volume)?;
        }
        Ok(volume)
    }

    /// The record of an empty volume for which the cluster and its project have room.
    pub(crate) fn plan_volume(&self, request: &CreateVolume) -> Result<Volume, Problem> {
        self.check_name_is_free(&request.name)?;
        let volume = self.new_volume(request, None)?;
        self.check_cluster_has_room(|| cannot_be_created(&volume), 1, volume.promised())?;
        self.check_quota(&volume, None)?;
        Ok(volume)
    }

    fn add_volume(&mut self, request: &CreateVolume) -> Result<VolumeInfo, Problem> {
        let volume = self.plan_volume(request)?;
        let id = self.tables.last.next_volume();
        self.insert_volume(id, volume);
        self.volume_info(id)
    }

    pub(crate) fn check_name_is_free(&self, name: &str) -> Result<(), Problem> {
        match self.index.volume_by_name.contains_key(name) {
            true => Err(exists(format!("there is a volume named '{name}' already"))),
            false => Ok(()),
        }
    }

    /// Refuses `count` more volumes that together promise `promise` bytes. `refusal` begins the message.
    pub(crate) fn check_cluster_has_room(
        &self,
        refusal: impl Fn() -> String,
        count: usize,
        promise: u128,
    ) -> Result<(), Problem> {
        self.check_provision(&refusal, promise)?;
        if self.tables.volumes.len().saturating_add(count) > MAX_VOLUMES {
            return Err(no_space(format!(
                "{}: the cluster would exceed its limit of {MAX_VOLUMES} volumes",
                refusal()
            )));
        }
        Ok(())
    }

    /// The copies of a volume that names none. A dead or drained node counts until it is removed, so that an outage
    /// does not lower them.
    pub fn default_copies(&self) -> u8 {
        let stays = |node: &NodeId| self.node(*node).is_some_and(|node| !node.removed);
        let nodes: BTreeSet<NodeId> = self.tables.disks.values().map(|disk| disk.node).filter(stays).collect();
        if self.level() < RELEASE_0_5 { DEFAULT_COPIES } else { default_copies(nodes.len()) }
    }

    /// Dead nodes count, as long as the others can take writes: chunks begin with fewer copies, and get the rest when
    /// those nodes return or are replaced.
    pub(crate) fn check_copies_of_new(
        &self,
        name: &str,
        copies: u8,
        min_copies: u8,
        class: Option<DiskClass>,
    ) -> Result<(), Problem> {
        let disks = || self.tables.disks.values().filter(|disk| class.is_none_or(|class| class == disk.class));
        let dead_nodes = || {
            let mut dead: BTreeSet<NodeId> = disks().map(|disk| disk.node).collect();
            disks().filter(|disk| disk.state() != DiskState::Dead).for_each(|disk| _ = dead.remove(&disk.node));
            dead.into_iter().filter(|node| self.takes_volumes(*node)).count()
        };
        // One of two copies goes on alone.
        let for_writes = if levee_proto::api::is_pair(copies) { 1 } else { min_copies.into() };
        self.check_copies(name, copies, class).or_else(|refusal| {
            let live = self.nodes_in_service(class);
            let can_begin = self.level() >= RELEASE_0_5 && live >= for_writes && live + dead_nodes() >= copies.into();
            if can_begin { Ok(()) } else { Err(refusal) }
        })
    }

    fn nodes_in_service(&self, class: Option<DiskClass>) -> usize {
        let fits = |disk: &Disk| disk.state() == DiskState::InService && class.is_none_or(|class| class == disk.class);
        let serves = |id: &DiskId| self.tables.disks.get(id).is_some_and(fits);
        self.tables.nodes.values().filter(|n| n.disks.iter().any(serves)).count()
    }

    /// Refuses more copies than there are nodes for now.
    pub(crate) fn check_copies(&self, name: &str, copies: u8, class: Option<DiskClass>) -> Result<(), Problem> {
        let have = self.nodes_in_service(class);
        let need = usize::from(copies);
        if have >= need {
            return Ok(());
        }
        Err(no_space(format!(
            "volume '{name}' with {need} copies needs {need} nodes with {}disks in service, the cluster has {have}: \
                 add nodes, or ask for fewer copies",
            match class {
                None => "",
                Some(DiskClass::Ssd) => "SSD ",
                Some(DiskClass::Hdd) => "HDD ",
            }
        )))
    }
}

pub(crate) fn validate_size(name: &str, size: u64, level: u32) -> Result<(), Problem> {
    // Logs of Levee 0.1.0 may create larger volumes. Refusing one would shift the ids of all later volumes.
    let most = if level < crate::machine::CALLERS { MAX_EXISTING_VOLUME_SIZE } else { MAX_VOLUME_SIZE };
    let block = BLOCK_SIZE as u64;
    if size >= block && size.is_multiple_of(block) && size <= most {
        return Ok(());
    }
    Err(invalid(format!(
        "volume '{name}' cannot have {size} bytes: the size must be a multiple of {block}, at least {block} and at \
         most {}",
        show_size(most)
    )))
}

pub(crate) fn validate_copies(name: &str, copies: u8, min_copies: u8) -> Result<(), Problem> {
    if !(1..=MAX_COPIES).contains(&copies) {
        return Err(invalid(format!("volume '{name}' cannot have {copies} copies: 1 to {MAX_COPIES} are allowed")));
    }
    if !(1..=copies).contains(&min_copies) {
        return Err(invalid(format!(
            "volume '{name}' cannot have min_copies {min_copies}: 1 to its {copies} copies are allowed"
        )));
    }
    Ok(())
}
