//! Adapting the state of a metadata backup before a new group starts with it. The result is that group's first
//! snapshot, so this is not a logged command.

use crate::machine::{Frozen, State};

impl State {
    /// Forgets the directories of the lost members, and restarts the retention period of the trash.
    pub fn into_restored(mut self, created_ms: u64, now_ms: u64) -> Frozen {
        // A backup is recorded only after it was made, so it does not contain its own record.
        self.tables.meta_backup_ms = Some(created_ms.min(now_ms));
        self.tables.members.clear();
        self.tables.recovery.from_backup = true;
        // A volume may have been undeleted since the backup, and would otherwise be purged at once.
        for (_, id) in self.index.trash.iter().take_while(|(ms, _)| *ms < now_ms).copied().collect::<Vec<_>>() {
            self.update_volume(id, |volume| volume.trashed.as_mut().map(|trashed| trashed.since_ms = now_ms));
        }
        self.freeze()
    }
}
