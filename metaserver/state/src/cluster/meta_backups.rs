//! The time of the last metadata backup.
//!
//! The client reports a backup once it is stored, because a download proves nothing. The time is the cluster's, so the
//! client's clock does not matter.

use crate::machine::{Change, META_BACKUPS, State};
use levee_proto::api::{MetaBackupStatus, Problem};
use serde::{Deserialize, Serialize};

/// Records that a metadata backup was just saved, or forgets the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordMetaBackup {
    pub is_saved: bool,
}

impl Change for RecordMetaBackup {
    type Answer = ();
    const LEVEL: u32 = META_BACKUPS;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.tables.meta_backup_ms = self.is_saved.then_some(state.clock_ms());
        Ok(())
    }
}

impl State {
    pub fn meta_backup_status(&self, now_ms: u64) -> MetaBackupStatus {
        MetaBackupStatus { age_seconds: self.tables.meta_backup_ms.map(|ms| now_ms.saturating_sub(ms) / 1000) }
    }
}
