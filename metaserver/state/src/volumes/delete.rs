//! Deleting volumes for good. What users delete goes through [`crate::volumes::trash`] first.

use crate::limits::{MAX_FAMILY_PER_COMMAND, MAX_REFUSALS, VOLUME_WEIGHT};
use crate::machine::{
    Answer, Change, Operation, State, TENANTS, Thing, Volume, conflict, hidden_name, invalid, named, volume_thing,
};
use crate::volumes::clones::validate_family;
use levee_proto::VolumeId;
use levee_proto::api::{
    DeleteVolumes, DeletedVolumes, EventKind, Family, Problem, RefusedVolume, SnapshotState, project_of,
};
use serde::{Deserialize, Serialize};

/// The volume is gone at once; its replicas wait on their disks' delete lists. What clones need stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteVolume {
    pub name: String,
}

impl Change for DeleteVolume {
    type Answer = ();
    const LEVEL: u32 = 1;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.delete_one(&self.name)?;
        state.tell(EventKind::Volume, &self.name, "was deleted");
        Ok(())
    }
}

/// At most [`MAX_FAMILY_PER_COMMAND`] at a time, each by itself.
impl Change for DeleteVolumes {
    type Answer = DeletedVolumes;
    const LEVEL: u32 = 1;

    /// Older members would refuse all of the names.
    fn level(&self) -> u32 {
        if self.volumes.iter().any(|family| project_of(&family.name).is_some()) { TENANTS } else { Self::LEVEL }
    }

    fn validate(&self) -> Result<(), Problem> {
        let count = members(self);
        if count == 0 || count > u64::from(MAX_FAMILY_PER_COMMAND) {
            return Err(invalid(format!("{count} volumes in one command: 1 to {MAX_FAMILY_PER_COMMAND} are allowed")));
        }
        self.volumes.iter().try_for_each(validate_family)
    }

    /// The work counts, not the bytes.
    fn weight(&self) -> usize {
        VOLUME_WEIGHT.saturating_mul(members(self) as usize)
    }

    fn apply(&self, state: &mut State) -> Result<DeletedVolumes, Problem> {
        Ok(state.delete_each(self, State::delete_one))
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        self.volumes.iter().flat_map(Family::names).map(|name| volume_thing(&name, state)).collect()
    }
}

/// How many volumes are named.
fn members(r: &DeleteVolumes) -> u64 {
    r.volumes.iter().map(|family| u64::from(family.len())).sum()
}

impl State {
    pub(crate) fn delete_each(
        &mut self,
        request: &DeleteVolumes,
        delete: fn(&mut State, &str) -> Result<(), Problem>,
    ) -> DeletedVolumes {
        let mut deleted = DeletedVolumes::default();
        let mut last = String::new();
        for name in request.volumes.iter().flat_map(Family::names) {
            match delete(self, &name) {
                Ok(()) => {
                    deleted.deleted += 1;
                    last = name;
                }
                Err(Problem { kind, detail, .. }) => {
                    deleted.refusals += 1;
                    if deleted.refused.len() < MAX_REFUSALS {
                        deleted.refused.push(RefusedVolume { volume: name, kind, detail });
                    }
                }
            }
        }
        match deleted.deleted {
            0 => {}
            1 => self.tell(EventKind::Volume, last, "was deleted"),
            more => self.tell(EventKind::Volume, last, format!("was deleted, with {} others", more - 1)),
        }
        deleted
    }

    pub(crate) fn delete_one(&mut self, name: &str) -> Result<(), Problem> {
        self.destroy(self.deletable(name)?);
        Ok(())
    }

    /// The volume of that name, if it may be deleted.
    pub(crate) fn deletable(&self, name: &str) -> Result<VolumeId, Problem> {
        let id = self.user_volume_id(name)?;
        self.check_deletable(id, Operation::Delete).map(|()| id)
    }

    pub(crate) fn check_deletable(&self, id: VolumeId, operation: Operation) -> Result<(), Problem> {
        self.admit(id, operation)?;
        let (volume, name) = (&self.tables.volumes[&id], &self.tables.volumes[&id].name);
        let kept = || volume.history().snapshots.values().filter(|s| s.state != SnapshotState::Deleting && !s.is_point);
        if let (Some(which), Some(last)) = (named(kept()), kept().next_back()) {
            return Err(conflict(format!(
                "volume '{name}' has {which}: delete that first, with `levee snapshot delete {name}@{}`",
                last.name
            )));
        }
        Ok(())
    }

    pub(crate) fn destroy(&mut self, id: VolumeId) {
        self.drop_attachment(id);
        if history_is_needed(&self.tables.volumes[&id]) {
            self.hide_volume(id);
        } else {
            let parent = self.remove_volume(id);
            self.leave_parent(parent);
        }
    }

    /// Its snapshots are deleted, too, but have clones: only what these need is kept, under a name that users cannot
    /// give.
    fn hide_volume(&mut self, id: VolumeId) {
        self.update_volume(id, |volume| {
            volume.name = hidden_name(id);
            let newest = volume.history().snapshots.last_key_value().map(|(version, s)| s.view(*version));
            // The head is to keep nothing of its own.
            if let Some(view) = newest.and_then(|view| view.rolled_back(volume.version)) {
                volume.set_view(&view);
            }
            let history = volume.history_mut();
            (history.deleted, history.flatten) = (true, false);
        });
        self.tables.jobs.remove(&id);
        self.prune_due(id);
    }
}

fn history_is_needed(volume: &Volume) -> bool {
    !volume.history().snapshots.is_empty()
}
