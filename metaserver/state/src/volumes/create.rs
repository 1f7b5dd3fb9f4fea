//! Creating volumes, one or many.

use crate::limits::{MAX_BATCH_VOLUMES, MAX_COPIES, MAX_VOLUMES, VOLUME_WEIGHT};
use crate::machine::{
    Answer, Change, Disk, Growth, LABEL_WEIGHT, MOBILITY, State, TENANTS, Thing, Volume, exists, invalid, no_space,
    promised, validate_failover, validate_full_name, validate_labels,
};
use crate::volumes::storage::copies_of_new;
use levee_proto::api::*;
use levee_proto::units::{MAX_EXISTING_VOLUME_SIZE, MAX_VOLUME_SIZE, show_size};
use levee_proto::{BLOCK_SIZE, DiskId};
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
        validate_copies(&self.name, self.copies, self.min_copies)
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

impl State {
    /// Whether all of them can be created, one after the other.
    fn check_all(&self, volumes: &[CreateVolume]) -> Result<(), Problem> {
        let mut names = BTreeSet::new();
        let mut promise = 0_u128;
        let mut growth = Growth::new();
        for (i, volume) in volumes.iter().enumerate() {
            let (valid, volume) = (volume.validate_at(self.level()), &self.with_type_storage(volume));
            let checked = valid.and_then(|()| {
                promise = promise.saturating_add(promised(volume.size, volume.copies));
                if !names.insert(volume.name.clone()) {
                    return Err(exists(format!("volume '{}' is named twice", volume.name)));
                }
                self.check_creation(volume, i, promise)?;
                let new = self.new_volume(volume)?;
                self.check_part(&mut growth, new.owner(), self.growth_of(&new, None))
            });
            checked.map_err(|problem| {
                let detail = format!("nothing was created, because of item {i}: {}", problem.detail);
                Problem { detail, ..problem }
            })?;
        }
        Ok(())
    }

    /// The request with the class and copies that the volume's type sets.
    fn with_type_storage(&self, request: &CreateVolume) -> CreateVolume {
        let storage = self.storage_of_new(&request.name, &request.options, None);
        let (copies, min_copies) = copies_of_new(storage, request.copies, request.min_copies);
        CreateVolume { copies, min_copies, class: storage.class_or(request.class), ..request.clone() }
    }

    /// The record of a volume that is about to be created.
    pub(crate) fn new_volume(&self, request: &CreateVolume) -> Result<Volume, Problem> {
        let CreateVolume { name, size, copies, min_copies, class, .. } = request;
        let key = self.new_key(name, request.options.encrypt)?;
        let qos = self.qos_of_new(name, &request.options, None)?;
        let failover = self.new_failover(request.options.failover.as_deref())?;
        let volume =
            Volume { class: *class, qos, key, failover, ..Volume::new(name.clone(), *size, *copies, *min_copies) };
        self.check_cold_of_new(&volume)?;
        Ok(volume)
    }

    fn add_volume(&mut self, request: &CreateVolume) -> Result<VolumeInfo, Problem> {
        let request = &self.with_type_storage(request);
        let CreateVolume { name, size, copies, .. } = request;
        let promise = promised(*size, *copies);
        self.check_creation(request, 0, promise)?;
        let volume = self.new_volume(request)?;
        self.check_quota(&volume, None)?;
        let id = self.tables.last.next_volume();
        let (labels, protected) = (request.options.labels.clone(), request.options.protected);
        self.insert_volume(id, Volume { labels, protected, ..volume });
        self.volume_info(id)
    }

    /// Refuses a volume that cannot be created; `more` others come before it, and together they promise `promise`
    /// bytes.
    pub(crate) fn check_creation(&self, request: &CreateVolume, more: usize, promise: u128) -> Result<(), Problem> {
        let name = &request.name;
        if self.index.volume_by_name.contains_key(name) {
            return Err(exists(format!("there is a volume named '{name}' already")));
        }
        self.check_copies(name, request.copies, request.class)?;
        self.check_provision(|| format!("volume '{name}' cannot be created"), promise)?;
        if self.tables.volumes.len().saturating_add(more) >= MAX_VOLUMES {
            return Err(no_space(format!(
                "volume '{name}' cannot be created: the cluster has reached its limit of {MAX_VOLUMES} volumes"
            )));
        }
        Ok(())
    }

    /// A volume that could never be written is refused at once.
    pub(crate) fn check_copies(&self, name: &str, copies: u8, class: Option<DiskClass>) -> Result<(), Problem> {
        let fits = |disk: &Disk| disk.state() == DiskState::InService && class.is_none_or(|class| class == disk.class);
        let serves = |id: &DiskId| self.tables.disks.get(id).is_some_and(fits);
        let have = self.tables.nodes.values().filter(|n| n.disks.iter().any(serves)).count();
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
