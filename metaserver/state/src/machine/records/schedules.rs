//! Snapshots that are taken by themselves.

use levee_proto::api::{BACKUP_REPORT_MS, Schedule};
use levee_proto::units::show_time;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Backups that are due count as failed when no host has reported on them for so long, milliseconds.
const BACKUP_PATIENCE_MS: u64 = 3 * BACKUP_REPORT_MS;

/// Backups that have been due for this long are overdue, milliseconds.
const BACKUPS_OVERDUE_MS: u64 = 12 * 3_600_000;

/// By name.
pub(crate) type Schedules = BTreeMap<String, Scheduled>;

/// A schedule, and how far it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scheduled {
    pub schedule: Schedule,
    /// What was due up to then was done, or belongs to the time before it was created. Milliseconds since 1970.
    pub done_ms: u64,
    /// Whether it has run.
    #[serde(default)]
    pub has_run: bool,
    /// What went wrong the last time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The newest run whose snapshots are backed up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backed_up_ms: Option<u64>,
    /// Present while the snapshots of the last run are still to be backed up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups_due: Option<BackupsDue>,
    /// Names that it stopped covering because their volumes were renamed, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_names: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupsDue {
    /// When they became due, or a host last reported on them.
    pub heard_ms: u64,
    /// Why the last attempt failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Since when backups have been due without any run being completed. Absent below level 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
}

impl Scheduled {
    /// Since when backups have been due, if that is too long. A host may report progress for ever and never finish.
    pub fn backups_overdue_since(&self, now_ms: u64) -> Option<u64> {
        let since_ms = self.backups_due.as_ref()?.since_ms.unwrap_or(self.done_ms);
        (now_ms.saturating_sub(since_ms) > BACKUPS_OVERDUE_MS).then_some(since_ms)
    }

    /// Why backups that are due are not made.
    pub fn backup_problem(&self, now_ms: u64) -> Option<String> {
        let due = self.backups_due.as_ref()?;
        if now_ms.saturating_sub(due.heard_ms) > BACKUP_PATIENCE_MS {
            return Some(format!(
                "no host has worked on its backups for over {}",
                show_time(BACKUP_PATIENCE_MS / 1000)
            ));
        }
        due.problem.clone()
    }
}
