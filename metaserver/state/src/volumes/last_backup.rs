//! The last complete backup of each volume, as reported by the command that made it.
//!
//! The record is for display only. It belongs to the volume, not to its name, and outlives the snapshot.

use crate::machine::{BACKUP_STATUS, Change, OnVolume, State, conflict, no_volume, validate_name};
use levee_proto::api::{LastBackup, Problem, RecordBackup, SnapshotName, SnapshotState, VolumeInfo};

impl Change for OnVolume<RecordBackup> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = BACKUP_STATUS;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("snapshot", &self.request.snapshot)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let id = state.user_volume_id(&self.name)?;
        let name = SnapshotName { volume: self.name.clone(), snapshot: self.request.snapshot.clone() };
        let snapshot = state.snapshot_named(&name)?;
        if snapshot.uuid != Some(self.request.uuid) || snapshot.state == SnapshotState::Pending {
            return Err(conflict(format!("{name} is not the snapshot that was backed up: back it up again")));
        }
        let volume = state.volume(id).ok_or_else(|| no_volume(id))?;
        // Versions give the order of snapshots even if a clock was wrong.
        if volume.last_backup.as_ref().is_none_or(|last| last.version <= snapshot.version) {
            let last = LastBackup { snapshot: snapshot.name, version: snapshot.version, taken_ms: snapshot.created_ms };
            state.update_volume(id, |volume| volume.last_backup = Some(Box::new(last)));
        }
        state.volume_info(id)
    }
}
