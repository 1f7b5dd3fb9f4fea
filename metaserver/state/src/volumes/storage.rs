//! Sets the class and copies of volumes, directly or through their types.
//!
//! The record changes at once, and [`crate::placement::storage_changes`] adapts the chunks. Their write
//! quorums follow `min_copies`: see [`crate::placement::quorums`].
//!
//! Invariant: a volume has the class and copies that its type sets, unless it is kept only for its clones.

use crate::limits::{MAX_COPIES, MAX_MOVES_UNDER_WAY};
use crate::machine::{
    Change, Claim, RELEASE_0_5, STORAGE_CHANGES, State, StorageChange, Volume, conflict, invalid, may_begin,
    not_enabled_yet, promised, unavailable, validate_name,
};
use crate::placement::storage_changes::{Obstacle, StorageStatus};
use crate::volumes::cold::check_cold_against_type;
use levee_proto::VolumeId;
use levee_proto::api::*;
use serde::{Deserialize, Serialize};

/// Replaces the class and copies that a type sets, for all of its volumes or none. No quota prevents that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTypeStorage {
    pub name: String,
    pub storage: StorageSettings,
}

impl Change for SetTypeStorage {
    type Answer = ();
    const LEVEL: u32 = STORAGE_CHANGES;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("volume type", &self.name)?;
        validate_storage(self.storage)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let SetTypeStorage { ref name, storage } = *self;
        let old = state.volume_type(name)?;
        if old.storage == storage {
            return Ok(());
        }
        let new = VolumeType { storage, ..old };
        let typed = state.tables.volumes.iter().filter(|(_, v)| v.volume_type() == Some(name) && !v.history().deleted);
        let typed: Vec<VolumeId> = typed.map(|(id, _)| *id).collect();
        let mut growth = 0_u128;
        for volume in typed.iter().map(|id| &state.tables.volumes[id]) {
            growth = growth.saturating_add(state.check_storage(volume, storage, None)?);
            state.check_cold_class(volume, storage)?;
            check_cold_against_type(&volume.name, volume.own_cold_policy(), &new)?;
        }
        state.check_provision(|| format!("volume type '{name}' cannot have more copies"), growth)?;
        state.store_type_storage(name, storage);
        typed.into_iter().for_each(|id| _ = state.store_storage(id, storage, None));
        let settings = if storage.is_empty() { "no class or copies".into() } else { storage.to_string() };
        state.tell(EventKind::Cluster, "cluster", format!("volume type '{name}' sets {settings} now"));
        Ok(())
    }
}

/// The leader begins moves for a change of class or copies, and records the status of that change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepStorageChange {
    pub volume: VolumeId,
    pub moves: Vec<PlannedMove>,
    pub status: StorageStatus,
}

impl Change for StepStorageChange {
    type Answer = ();
    const LEVEL: u32 = STORAGE_CHANGES;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        if self.moves.len() <= MAX_MOVES_UNDER_WAY && self.moves.iter().all(|one| one.volume == self.volume) {
            return Ok(());
        }
        Err(invalid(format!("a step moves at most {MAX_MOVES_UNDER_WAY} copies of one volume")))
    }

    fn weight(&self) -> usize {
        self.moves.len() * 96
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let StepStorageChange { volume: id, ref moves, status } = *self;
        let outdated = || conflict("the volume or its copies have changed meanwhile");
        let volume = state.volume(id).filter(|volume| volume.storage_change.is_some()).ok_or_else(outdated)?;
        let is_possible = |(earlier, one): (usize, &PlannedMove)| {
            let chunk =
                volume.chunks.get(&one.index).filter(|chunk| chunk.replicas.len() == usize::from(volume.copies));
            chunk.is_some_and(|chunk| state.misplaced(volume, chunk).any(|place| place.replica == one.replica))
                && state.check_move(one).is_ok()
                && may_begin(one, state.moves_under_way().chain(&moves[..earlier]))
        };
        let is_premature = status == StorageStatus::Done && state.unsettled_chunks(id) > 0;
        if state.is_recovering() || is_premature || !moves.iter().enumerate().all(is_possible) {
            return Err(outdated());
        }
        let gateway = volume.attachment.as_ref().map(|attachment| attachment.node);
        state.tables.local_moves.extend(moves.iter().map(|one| (one.replica, *one)));
        if let Some(node) = gateway.filter(|_| !moves.is_empty()) {
            state.touch(node);
        }
        state.set_storage_status(id, status);
        Ok(())
    }
}

pub(crate) fn validate_storage(storage: StorageSettings) -> Result<(), Problem> {
    match storage.copies.filter(|copies| !(1..=MAX_COPIES).contains(copies)) {
        Some(copies) => Err(invalid(format!("copies must be 1 to {MAX_COPIES}, not {copies}"))),
        None => Ok(()),
    }
}

fn settings_of(volume: &Volume) -> StorageSettings {
    StorageSettings { class: Some(ClassChoice::of(volume.class)), copies: Some(volume.copies) }
}

impl State {
    /// The class and copies that the type of a new volume sets.
    pub fn storage_of_new(&self, name: &str, options: &VolumeOptions, parent: Option<&str>) -> StorageSettings {
        let parent = parent.and_then(|name| self.volume(*self.index.volume_by_name.get(name)?));
        let default = || self.tables.qos.projects.get(owner_of(name))?.default_type.as_deref();
        let volume_type = options.volume_type.as_deref().or(parent.and_then(Volume::volume_type)).or_else(default);
        self.tables.qos.storage_of(volume_type)
    }

    pub(crate) fn store_type_storage(&mut self, name: &str, storage: StorageSettings) {
        if storage.is_empty() {
            self.tables.qos.storage.remove(name);
        } else {
            self.tables.qos.storage.insert(name.into(), storage);
        }
    }

    /// Refuses settings that contradict the volume's type.
    pub(crate) fn check_against_type(&self, volume: &Volume, wanted: StorageSettings) -> Result<(), Problem> {
        let fixed = self.tables.qos.storage_of(volume.volume_type());
        match volume.volume_type().filter(|_| fixed.or(wanted) != wanted.or(fixed)) {
            None => Ok(()),
            Some(volume_type) => Err(conflict(format!(
                "volume '{}' has the type '{volume_type}', which sets {fixed}: use `levee volume retype` or \
                 `levee type set`",
                volume.name
            ))),
        }
    }

    /// Refuses settings that one volume cannot get, also for its project's quota and the overcommit limit.
    pub(crate) fn check_own_storage(
        &self,
        volume: &Volume,
        wanted: StorageSettings,
        min_copies: Option<u8>,
    ) -> Result<(), Problem> {
        let provisioned = self.check_storage(volume, wanted, min_copies)?;
        if provisioned > 0 {
            self.check_provision(|| format!("volume '{}' cannot have more copies", volume.name), provisioned)?;
            self.check_growth(volume.owner(), Claim { provisioned, ..Claim::default() })?;
        }
        Ok(())
    }

    /// The `min_copies` that a volume has with so many copies.
    fn min_copies_with(&self, volume: &Volume, copies: u8, wanted: Option<u8>) -> u8 {
        let inherited = inherited_min_copies((volume.copies, volume.min_copies), copies);
        wanted.unwrap_or(if self.records_quorums() { inherited.max(volume.min_copies) } else { volume.min_copies })
    }

    /// The `min_copies` of a new volume that takes after one with the copies and `min_copies` in `before`.
    pub(crate) fn min_copies_after(&self, before: (u8, u8), copies: u8) -> u8 {
        if self.level() >= RELEASE_0_5 { inherited_min_copies(before, copies) } else { before.1.min(copies) }
    }

    /// Returns by how much the settings raise the provisioned bytes.
    fn check_storage(&self, volume: &Volume, wanted: StorageSettings, min_copies: Option<u8>) -> Result<u128, Problem> {
        let (class, copies) = (wanted.class_or(volume.class), wanted.copies.unwrap_or(volume.copies));
        let min_copies = self.min_copies_with(volume, copies, min_copies);
        if (class, copies, min_copies) == (volume.class, volume.copies, volume.min_copies) {
            return Ok(0);
        }
        let name = volume.trashed.as_ref().map_or(&volume.name, |trashed| &trashed.name);
        if self.is_recovering() {
            return Err(unavailable("class and copies cannot change until all nodes have reported their disks"));
        }
        if volume.salvage_consent().is_some() {
            return Err(conflict(format!("volume '{name}' is being salvaged: wait until that has ended")));
        }
        if copies < min_copies {
            let place = if volume.trashed.is_some() { " in the trash" } else { "" };
            let remedy = if self.records_quorums() { ": give --min-copies too" } else { ", which cannot be changed" };
            return Err(invalid(format!(
                "volume '{name}'{place} cannot have fewer copies than its min_copies, {min_copies}{remedy}"
            )));
        }
        if copies != volume.copies {
            self.check_changeable(name, "copies", FEATURE_SET_COPIES)?;
        }
        if min_copies != volume.min_copies {
            self.check_changeable(name, "min_copies", FEATURE_WRITE_QUORUMS)?;
        }
        if copies > volume.copies || (class.is_some() && class != volume.class) {
            self.check_copies(name, copies, class)?;
        }
        Ok(if volume.is_hidden() { 0 } else { promised(volume.size, copies).saturating_sub(volume.promised()) })
    }

    fn check_changeable(&self, name: &str, setting: &str, feature: &str) -> Result<(), Problem> {
        match (self.features().contains(feature), self.all_nodes_have(feature)) {
            (true, _) => Ok(()),
            (false, true) => Err(not_enabled_yet(feature)),
            (false, false) => Err(conflict(format!(
                "the {setting} of volume '{name}' cannot change until all storage daemons have the feature \
                 {feature}: upgrade them; `levee version` lists them"
            ))),
        }
    }

    /// Applies checked settings to one volume, with an event.
    pub(crate) fn set_storage(&mut self, id: VolumeId, wanted: StorageSettings, min_copies: Option<u8>) {
        let before = self.tables.volumes[&id].min_copies;
        if self.store_storage(id, wanted, min_copies) {
            let volume = &self.tables.volumes[&id];
            let (name, settings, now) = (volume.name.clone(), settings_of(volume), volume.min_copies);
            let durability = if now == before { String::new() } else { format!(", with min-copies {now}") };
            self.tell(EventKind::Volume, name, format!("is set to {settings}{durability}"));
        }
    }

    /// Returns whether anything has changed. The readers and mirrors of the volume's snapshots follow it.
    fn store_storage(&mut self, id: VolumeId, wanted: StorageSettings, min_copies: Option<u8>) -> bool {
        let volume = &self.tables.volumes[&id];
        let min_copies = self.min_copies_with(volume, wanted.copies.unwrap_or(volume.copies), min_copies);
        if wanted.or(settings_of(volume)) == settings_of(volume) && min_copies == volume.min_copies {
            return false;
        }
        let snapshots = volume.history().snapshots.values();
        let followers = snapshots.flat_map(|snapshot| snapshot.reader.iter().chain(&snapshot.mirrors).copied());
        for id in followers.chain([id]).collect::<Vec<_>>() {
            self.update_volume(id, |volume| {
                if wanted.class_or(volume.class) != volume.class {
                    volume.cold.iter_mut().for_each(|cold| cold.class = None);
                }
                (volume.class, volume.copies) = (wanted.class_or(volume.class), wanted.copies.unwrap_or(volume.copies));
            });
            self.store_min_copies(id, min_copies);
            self.begin_storage_change(id);
            self.give_up_moves(|one| one.volume == id, "its volume's class or copies have changed");
        }
        true
    }

    /// The volume's chunks may differ from its record.
    pub(crate) fn begin_storage_change(&mut self, id: VolumeId) {
        let started_ms = self.clock_ms();
        self.update_volume(id, |volume| {
            let change = StorageChange { started_ms, paused: None };
            volume.storage_change = (!volume.chunks.is_empty()).then(|| Box::new(change));
        });
        self.versions_moved(id);
    }

    fn set_storage_status(&mut self, id: VolumeId, status: StorageStatus) {
        let Some(volume) = self.volume(id) else { return };
        let (name, settings) = ((!volume.is_hidden()).then(|| volume.name.clone()), settings_of(volume));
        let reason = if let StorageStatus::Paused(obstacle) = status { Some(explain(obstacle, volume)) } else { None };
        let Some(StorageChange { started_ms, paused }) = volume.storage_change.as_deref() else { return };
        let (was_paused, change) =
            (paused.is_some(), StorageChange { started_ms: *started_ms, paused: reason.clone() });
        self.update_volume(id, |volume| {
            volume.storage_change = (status != StorageStatus::Done).then(|| Box::new(change))
        });
        let (severity, text) = match reason {
            None if status == StorageStatus::Done => {
                self.versions_moved(id);
                (Severity::Info, format!("has {settings} in all chunks now"))
            }
            None if was_paused => (Severity::Info, format!("resumes its change to {settings}")),
            Some(why) if !was_paused => (Severity::Warning, format!("pauses its change to {settings}: {why}")),
            _ => return,
        };
        if let Some(name) = name {
            self.note(EventKind::Volume, severity, name, text);
        }
    }

    /// The most members that a chunk of the volume can have after a recovery. The lost part of the state may have
    /// raised its copies, unless gateways cannot follow that.
    pub(crate) fn most_recovered_members(&self, volume: &Volume) -> usize {
        let may_have_grown = self.level() >= STORAGE_CHANGES && self.all_nodes_have(FEATURE_SET_COPIES);
        usize::from(if may_have_grown { MAX_COPIES } else { volume.copies }) + 1
    }

    /// After a recovery has given a chunk this many members: a surplus of several is removed as in a change of copies.
    pub(crate) fn note_recovered_members(&mut self, id: VolumeId, members: usize) {
        let Some(volume) = self.volume(id) else { return };
        if members > usize::from(volume.copies) + 1 && volume.storage_change.is_none() {
            let text = format!("has more copies than the recovered state's {}: the others are removed", volume.copies);
            self.note(EventKind::Volume, Severity::Warning, volume.name.clone(), text);
            self.begin_storage_change(id);
        }
    }
}

fn explain(obstacle: Obstacle, volume: &Volume) -> String {
    let disks = volume.class.map_or("disks".into(), |class| format!("{} disks", class.name()));
    match obstacle {
        Obstacle::NoRoom => format!("too few nodes that are up have {disks} with room below the warning level"),
        Obstacle::Spread => {
            format!("the {disks} with room would put copies into fewer zones or racks, or exceed the scatter width")
        }
    }
}
