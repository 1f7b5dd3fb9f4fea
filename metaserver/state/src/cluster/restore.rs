//! Adapting the state of a metadata backup before a new group starts with it. The result is that group's first
//! snapshot, so this is not a logged command.

use crate::machine::{Frozen, State};
use levee_proto::VolumeId;

impl State {
    /// Forgets the directories of the lost members, and restarts the retention period of the trash.
    pub fn into_restored(mut self, created_ms: u64, now_ms: u64) -> Frozen {
        // A backup is recorded only after it was made, so it does not contain its own record.
        self.tables.meta_backup_ms = Some(created_ms.min(now_ms));
        self.tables.members.clear();
        self.tables.recovery.from_backup = true;
        // A volume may have been undeleted since the backup, and would otherwise be purged at once.
        let trash: Vec<VolumeId> = self.index.trash.iter().map(|(_, id)| *id).collect();
        for id in trash {
            if let Some(trashed) = self.tables.volumes.get_mut(&id).and_then(|volume| volume.trashed.as_mut()) {
                trashed.since_ms = trashed.since_ms.max(now_ms);
            }
        }
        self.freeze()
    }
}
