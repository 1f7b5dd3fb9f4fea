//! Going back to a snapshot.

use crate::machine::{Change, Snapshot, State, Volume, conflict};
use levee_proto::VolumeId;
use levee_proto::api::{EventKind, Problem, SnapshotName, VolumeInfo};
use serde::{Deserialize, Serialize};

/// The head becomes what the snapshot is. What was written since is dropped, but for what other snapshots see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback(pub SnapshotName);

impl Change for Rollback {
    type Answer = VolumeInfo;
    const LEVEL: u32 = 1;

    fn volume(&self) -> Option<&str> {
        Some(&self.0.volume)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let Rollback(name) = self;
        let id = state.user_volume_id(&name.volume)?;
        state.check_version_is_known()?;
        state.tables.volumes[&id].check_unprotected("rolled back")?;
        state.check_detached(id, "rolled back")?;
        let (version, snapshot) = state.snapshot(id, name)?;
        let size = snapshot.size;
        state.check_usable(name, snapshot)?;
        let volume = &state.tables.volumes[&id];
        if volume.history().flatten {
            return Err(conflict(format!(
                "volume '{}' is being flattened: roll it back when that is done",
                name.volume
            )));
        }
        let view = state.view_after_rollback(volume, name, snapshot.view(version))?;
        let count = volume.geometry.chunk_count(size);
        state.check_beyond(id, name, count)?;
        if size > volume.size {
            state.check_quota(&Volume { size, ..volume.clone() }, Some(id))?;
        }
        state.drop_attachment(id);
        state.tell(EventKind::Volume, &name.volume, format!("was rolled back to {name}"));
        let Some(volume) = state.tables.volumes.get_mut(&id) else { return state.volume_info(id) };
        state.index.provisioned -= volume.promised();
        (volume.version, volume.size) = (view.version, size);
        state.index.provisioned += volume.promised();
        volume.history_mut().hidden = view.hidden.to_vec();
        let beyond = volume.chunks.split_off(&count);
        state.release(beyond.values());
        state.prune_due(id);
        state.filled(id);
        state.volume_info(id)
    }
}

impl State {
    /// Chunks beyond the end go away with a rollback, so nothing else may need them.
    fn check_beyond(&self, id: VolumeId, name: &SnapshotName, count: u32) -> Result<(), Problem> {
        let volume = &self.tables.volumes[&id];
        let larger = |s: &&Snapshot| volume.geometry.chunk_count(s.size) > count;
        let other = volume.history().snapshots.values().find(larger);
        match (volume.chunks.range(count..).next(), other) {
            (Some(_), Some(other)) => Err(conflict(format!(
                "volume '{}' cannot be rolled back to {name}, which is smaller than its snapshot '{}': delete that one \
                 first, or clone with `levee volume create NAME --from {name}`",
                name.volume, other.name
            ))),
            _ => Ok(()),
        }
    }
}
