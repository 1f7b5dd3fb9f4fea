//! Going back to a snapshot.

use crate::machine::{Change, Operation, Snapshot, State, Volume, conflict};
use levee_proto::VolumeId;
use levee_proto::api::{EventKind, Problem, SnapshotName, VolumeInfo};
use levee_proto::view::View;
use serde::{Deserialize, Serialize};

/// The head becomes what the snapshot is. What was written since is dropped, but for what other snapshots see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback(pub SnapshotName);

impl Change for Rollback {
    type Answer = VolumeInfo;
    const LEVEL: u32 = 1;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let Rollback(name) = self;
        let id = state.user_volume_id(&name.volume)?;
        let (view, size) = state.plan_rollback(id, name, State::admit)?;
        state.drop_attachment(id);
        state.tell(EventKind::Volume, &name.volume, format!("was rolled back to {name}"));
        state.update_volume(id, |volume| volume.set_view(&view));
        state.cut_to(id, size);
        state.prune_due(id);
        state.filled(id);
        state.volume_info(id)
    }
}

impl State {
    /// Fails as a rollback would, once the volume's user has detached it.
    pub fn check_rollback(&self, name: &SnapshotName) -> Result<(), Problem> {
        let id = self.user_volume_id(&name.volume)?;
        // A transfer does not detach on request, as a guest's host does.
        if let Some(job) = self.job(id).filter(|_| self.tables.volumes[&id].user().is_some()) {
            return Err(conflict(format!("volume '{}' is in use by {}", name.volume, job.by)));
        }
        self.plan_rollback(id, name, State::admit_once_detached).map(drop)
    }

    /// The view and the size of the volume after the rollback.
    fn plan_rollback(
        &self,
        id: VolumeId,
        name: &SnapshotName,
        admit: fn(&State, VolumeId, Operation) -> Result<(), Problem>,
    ) -> Result<(View, u64), Problem> {
        self.check_version_is_known()?;
        admit(self, id, Operation::RollBack)?;
        let (version, snapshot) = self.snapshot(id, name)?;
        self.check_usable(name, snapshot)?;
        let (volume, size) = (&self.tables.volumes[&id], snapshot.size);
        if size < volume.size {
            admit(self, id, Operation::RollBackSmaller)?;
        }
        let view = self.view_after_rollback(volume, name, snapshot.view(version))?;
        self.check_beyond(id, name, volume.geometry.chunk_count(size))?;
        if size > volume.size {
            self.check_quota(&Volume { size, ..volume.clone() }, Some(id))?;
        }
        Ok((view, size))
    }

    /// Sets the size, and releases the chunks beyond it.
    pub(crate) fn cut_to(&mut self, id: VolumeId, size: u64) {
        let beyond = self.update_volume(id, |volume| {
            volume.size = size;
            volume.chunks.split_off(&volume.geometry.chunk_count(size))
        });
        beyond.inspect(|beyond| self.release(beyond.values()));
    }

    /// A snapshot that may need one of the volume's chunks from this position on.
    pub(crate) fn needs_chunks_from(&self, id: VolumeId, count: u32) -> Option<&Snapshot> {
        let volume = &self.tables.volumes[&id];
        volume.chunks.range(count..).next()?;
        volume.history().snapshots.values().find(|snapshot| volume.geometry.chunk_count(snapshot.size) > count)
    }

    /// Chunks beyond the end go away with a rollback, so nothing else may need them.
    fn check_beyond(&self, id: VolumeId, name: &SnapshotName, count: u32) -> Result<(), Problem> {
        match self.needs_chunks_from(id, count) {
            Some(other) => Err(conflict(format!(
                "volume '{}' cannot be rolled back to {name}, which is smaller than its snapshot '{}': delete that one \
                 first, or clone with `levee volume create NAME --from {name}`",
                name.volume, other.name
            ))),
            None => Ok(()),
        }
    }
}
