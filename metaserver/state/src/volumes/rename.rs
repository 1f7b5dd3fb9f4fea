//! Renaming volumes and snapshots.
//!
//! Clones and backups refer to ids and versions, and schedules are changed along with the name. Everything else that
//! knows a name has to end first: a guest reconnects to a socket that is named after its volume, and commands that
//! import, export or wait for a snapshot ask for it by name.

use crate::limits::{MAX_FORMER_NAMES, MAX_SHORT_SCHEDULE};
use crate::machine::{
    Answer, BACKUP_STATUS, Change, LONG_SCHEDULES, OnSnapshot, OnVolume, Operation, Parent, Scheduled, Snapshot, State,
    TENANTS, Thing, Volume, check_not_point, conflict, exists, invalid, snapshot_thing, validate_full_name,
    validate_name, volume_thing,
};
use levee_proto::VolumeId;
use levee_proto::api::*;
use std::collections::BTreeSet;

impl Change for OnVolume<Rename> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        validate_full_name("volume", &self.request.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let old = &self.name;
        let id = state.user_volume_id(old)?;
        let volume = &state.tables.volumes[&id];
        let new = state.free_name(volume, &self.request.name)?;
        state.admit(id, Operation::Rename)?;
        volume.history().snapshots.values().try_for_each(|snapshot| state.check_idle(old, snapshot))?;
        let room = if state.level() >= LONG_SCHEDULES { MAX_SCHEDULE_VOLUMES } else { MAX_SHORT_SCHEDULE };
        let lists = state.schedules().map(|scheduled| renamed_in(&scheduled.schedule, old, &new, room));
        let lists = lists.collect::<Result<Vec<_>, _>>()?;
        let has_status = state.level() >= BACKUP_STATUS;
        for (scheduled, volumes) in state.tables.schedules.values_mut().zip(lists) {
            let was_covered = scheduled.schedule.covers(old);
            scheduled.schedule.volumes = volumes;
            if was_covered && has_status {
                add_former_name(scheduled, old, |name| state.index.volume_by_name.contains_key(name));
            }
        }
        state.tell(EventKind::Volume, &new, format!("was renamed from '{old}'"));
        state.set_name(id, new);
        state.volume_info(id)
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        let Answer::Volume(VolumeInfo { id, name, .. }) = answer else { return Vec::new() };
        let mut things = vec![volume_thing(&self.name, state), (ThingKind::Volume, name.clone(), ChangeKind::Created)];
        for snapshot in state.volume(*id).iter().flat_map(|volume| volume.history().snapshots.values()) {
            let of = |volume: &String| SnapshotName { volume: volume.clone(), snapshot: snapshot.name.clone() };
            things.extend(snapshot_things(&of(&self.name), &of(name), state));
        }
        things
    }
}

/// A deleted snapshot that is kept for its clones can be renamed too, which frees its name.
impl Change for OnSnapshot<Rename> {
    type Answer = Vec<SnapshotInfo>;
    const LEVEL: u32 = TENANTS;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("snapshot", &self.request.name)
    }

    fn apply(&self, state: &mut State) -> Result<Vec<SnapshotInfo>, Problem> {
        let (old, new) = (&self.name, self.new_name());
        let volume = state.user_volume_id(&old.volume)?;
        let (version, snapshot) = state.snapshot(volume, old)?;
        check_not_point(old, snapshot)?;
        if snapshot.image.is_some() {
            return Err(conflict(format!("{old} is an image: rename it with `levee volume rename {}`", old.volume)));
        }
        if state.snapshot(volume, &new).is_ok() {
            return Err(exists(format!("there is a snapshot {new} already: choose another name")));
        }
        state.check_idle(&old.volume, snapshot)?;
        state.check_unscheduled(old, &new)?;
        state.update_snapshot(Parent { volume, version }, |snapshot| snapshot.name.clone_from(&new.snapshot));
        state.tell(EventKind::Snapshot, new.to_string(), format!("was renamed from {old}"));
        Ok(vec![state.snapshot_named(&new)?])
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        snapshot_things(&self.name, &self.new_name(), state).into()
    }
}

impl OnSnapshot<Rename> {
    fn new_name(&self) -> SnapshotName {
        SnapshotName { volume: self.name.volume.clone(), snapshot: self.request.name.clone() }
    }
}

fn snapshot_things(old: &SnapshotName, new: &SnapshotName, state: &State) -> [Thing; 2] {
    [snapshot_thing(old, state), (ThingKind::Snapshot, new.to_string(), ChangeKind::Created)]
}

/// The volumes of a schedule after a rename, which must not silently end a volume's snapshots and backups.
fn renamed_in(schedule: &Schedule, old: &str, new: &str, room: usize) -> Result<Vec<String>, Problem> {
    let mut volumes = schedule.volumes.clone();
    volumes.retain(|entry| entry != old);
    if schedule.covers(old) && !schedule.covers(new) {
        volumes.push(new.into());
    }
    if volumes.len() > room {
        return Err(conflict(format!(
            "schedule '{}' covers volume '{old}', and has no room for another name: split the schedule first",
            schedule.name
        )));
    }
    Ok(volumes)
}

/// Records a name unless the schedule still covers it. A full list drops its oldest name, preferably an unused one.
fn add_former_name(scheduled: &mut Scheduled, old: &str, is_used: impl Fn(&str) -> bool) {
    let names = &mut scheduled.former_names;
    if names.len() >= MAX_FORMER_NAMES {
        names.remove(names.iter().position(|name| !is_used(name)).unwrap_or(0));
    }
    names.push(old.into());
    let mut seen = BTreeSet::new();
    names.retain(|name| !scheduled.schedule.covers(name) && seen.insert(name.clone()));
}

impl State {
    /// The volumes that have taken over a former name of the schedule, and that no other schedule protects as well.
    pub fn uncovered_volumes(&self, scheduled: &Scheduled) -> Vec<String> {
        let is_substitute = |other: &&Scheduled| other.schedule.backup || !scheduled.schedule.backup;
        let is_covered = |name| self.schedules().filter(is_substitute).any(|other| other.schedule.covers(name));
        let used = scheduled.former_names.iter().filter(|name| self.user_volume_id(name).is_ok());
        used.filter(|name| !is_covered(name.as_str())).cloned().collect()
    }

    /// The full form of a new name for the volume, if it is in the volume's project and not taken.
    pub(crate) fn free_name(&self, volume: &Volume, wanted: &str) -> Result<String, Problem> {
        let own = volume.owner();
        let name = Scope(Some(own)).full_name(wanted);
        if owner_of(&name) != own {
            return Err(invalid(format!("a volume cannot leave its project '{own}': give a name without a project")));
        }
        // With its project, it may be too long.
        validate_full_name("volume", &name)?;
        if self.index.volume_by_name.contains_key(&name) {
            return Err(exists(format!("there is a volume named '{name}' already: choose another name")));
        }
        Ok(name)
    }

    /// A repair that is under way goes on with a new gateway, because gateways name their volume in every call.
    pub(crate) fn set_name(&mut self, id: VolumeId, name: String) {
        self.update_volume(id, |volume| volume.name = name);
        self.reattach(id);
    }

    /// Refuses a snapshot that somebody reads or waits for.
    fn check_idle(&self, volume: &str, snapshot: &Snapshot) -> Result<(), Problem> {
        let name = SnapshotName { volume: volume.into(), snapshot: snapshot.name.clone() };
        match snapshot.state {
            SnapshotState::Pending => self.check_usable(&name, snapshot),
            _ => self.check_unread(&name, snapshot),
        }
    }

    /// Schedules recognize their snapshots by name.
    fn check_unscheduled(&self, old: &SnapshotName, new: &SnapshotName) -> Result<(), Problem> {
        for scheduled in self.schedules().filter(|scheduled| scheduled.schedule.covers(&old.volume)) {
            let name = &scheduled.schedule.name;
            if is_stamped(&new.snapshot, name) {
                return Err(conflict(format!("schedule '{name}' would delete {new} as its own: choose another name")));
            }
            if scheduled.backups_due.is_some() && old.snapshot == stamped(name, scheduled.done_ms) {
                return Err(conflict(format!("schedule '{name}' has not backed {old} up yet: rename it afterwards")));
            }
        }
        Ok(())
    }
}
