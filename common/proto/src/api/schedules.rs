//! Snapshots that the cluster takes by itself, and deletes again.
//!
//! | method and path | request | answer |
//! | --- | --- | --- |
//! | `POST /v1/schedules` | [`Schedule`] | [`ScheduleInfo`] (201) |
//! | `GET /v1/schedules` | | [`Page`](super::Page)`<`[`ScheduleInfo`]`>` |
//! | `DELETE /v1/schedules/{name}` | | 204 |
//! | `POST /v1/schedules/{name}/run` | | [`ScheduleInfo`] |
//! | `POST /v1/schedules/{name}/backups` | [`BackupReport`] | [`ScheduleInfo`] |
//! | `POST /v1/volumes/{name}/backups` | [`RecordBackup`] | [`VolumeInfo`](super::VolumeInfo) |

use super::scope::plain_name;
use super::{MAX_NAME, project_of};
use crate::ids::Version;
use crate::units::utc;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

/// Most schedules of a cluster.
pub const MAX_SCHEDULES: usize = 1000;
/// Most volumes, or beginnings of names, in one schedule.
pub const MAX_SCHEDULE_VOLUMES: usize = 1000;
/// Most snapshots that a rule keeps of each volume.
pub const MAX_KEPT: u32 = 500;
/// Longest name of a schedule: its snapshots' names are longer.
pub const MAX_SCHEDULE_NAME: usize = MAX_NAME - 1 - STAMP.len();
/// How often a host that makes the backups of a schedule reports that it is still at work, milliseconds.
pub const BACKUP_REPORT_MS: u64 = 5 * 60_000;
/// Prefix of the label keys that mark a snapshot as the base of the next backup. Schedules never delete such snapshots.
pub const BACKUP_BASE_LABEL: &str = "backup-base.";
/// How long a run of a schedule with `freeze` waits for the hosts to take its snapshots, milliseconds.
pub const FREEZE_WAIT_MS: u64 = 2 * 60_000;
/// Key of the label of a scheduled snapshot whose file systems were frozen.
pub const FROZEN_LABEL: &str = "levee.frozen";

/// The form of the times in names.
const STAMP: &str = "0000-00-00-0000";

/// When snapshots of volumes are taken, and which of them are kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Schedule {
    pub name: String,
    /// Names of volumes. `db-*` matches all names with that prefix, including volumes created later.
    pub volumes: Vec<String>,
    /// Minute, hour, day of the month, month and day of the week, as cron has them, or `@hourly`, `@daily`, `@weekly`,
    /// `@monthly`; UTC.
    pub at: String,
    pub keep: Keep,
    /// Whether its snapshots are backed up, by the host that runs `levee backup run --scheduled`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backup: bool,
    /// Whether hosts that run `levee schedule freeze` take the snapshots of their guests, while these are frozen. The
    /// cluster takes the others two minutes later.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub freeze: bool,
}

impl Schedule {
    /// Whether it takes snapshots of the volume. A prefix matches only within its own project.
    pub fn covers(&self, volume: &str) -> bool {
        self.volumes.iter().any(|entry| project_of(entry) == project_of(volume) && Self::entry_matches(entry, volume))
    }

    /// Whether an entry of `volumes`, a name or `PREFIX*`, matches the name of a volume.
    pub fn entry_matches(entry: &str, volume: &str) -> bool {
        entry.strip_suffix('*').map_or(entry == volume, |prefix| volume.starts_with(prefix))
    }
}

/// What a host reports about the backups of one run of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackupReport {
    /// The run, exactly as `last_run_at` of the schedule names it.
    #[serde(rename = "run_at", with = "super::rfc3339")]
    #[schema(value_type = String)]
    pub run_ms: u64,
    /// Whether all of its snapshots are backed up.
    pub complete: bool,
    /// Why they are not. Without it, the host is still at work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Reports that a repository has a complete backup of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecordBackup {
    /// The snapshot's name, without its volume.
    pub snapshot: String,
    /// The snapshot's UUID, because its name may have passed to another one during the backup.
    pub uuid: Uuid,
}

/// The newest snapshot of a volume that was backed up completely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LastBackup {
    /// The snapshot's name at the time of the backup.
    pub snapshot: String,
    pub version: Version,
    /// When the snapshot was taken.
    #[serde(rename = "taken_at", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub taken_ms: u64,
}

/// Retention rules; a snapshot is kept if any rule selects it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Keep {
    /// Keep this many of the newest snapshots.
    pub last: u32,
    /// Keep the newest snapshot of each of this many hours; hours without snapshots do not count.
    pub hourly: u32,
    /// The same for days.
    pub daily: u32,
    /// The same for weeks, which begin on Monday.
    pub weekly: u32,
}

/// A schedule and the result of its last run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleInfo {
    #[serde(flatten)]
    pub schedule: Schedule,
    /// When it last ran.
    #[serde(default, rename = "last_run_at", with = "super::rfc3339::option")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub last_ms: Option<u64>,
    /// When it runs next.
    #[serde(default, rename = "next_run_at", with = "super::rfc3339::option")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub next_ms: Option<u64>,
    /// What went wrong the last time.
    #[serde(default)]
    pub problem: Option<String>,
    /// The newest run whose snapshots are backed up.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        rename = "backed_up_at",
        with = "super::rfc3339::option"
    )]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub backed_up_ms: Option<u64>,
    /// Why the snapshots of a later run are not backed up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_problem: Option<String>,
    /// Describes a run that is due and has not happened, or backups that are incomplete long after their run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overdue: Option<String>,
    /// Volumes that took over a name which this schedule covered before a rename, and that no schedule protects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uncovered: Vec<String>,
    /// The run whose snapshots the hosts should take now.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        rename = "freeze_due_at",
        with = "super::rfc3339::option"
    )]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub freeze_due_ms: Option<u64>,
}

impl ScheduleInfo {
    /// The last run, if its snapshots are still to be backed up.
    pub fn backups_due(&self) -> Option<u64> {
        self.last_ms.filter(|_| self.schedule.backup && self.backed_up_ms < self.last_ms)
    }
}

/// The name of what is taken for `name` at a time, milliseconds since 1970: `nightly-2026-12-24-0300`.
pub fn stamped(name: &str, at_ms: u64) -> String {
    let time = utc(at_ms);
    let stamp = time.chars().take(16).filter(|c| *c != ':').map(|c| if c == ' ' { '-' } else { c });
    format!("{}-{}", plain_name(name), stamp.collect::<String>())
}

/// Whether something was named by [`stamped`] for `name`.
pub fn is_stamped(text: &str, name: &str) -> bool {
    let stamp = text.strip_prefix(plain_name(name)).and_then(|rest| rest.strip_prefix('-')).unwrap_or_default();
    let fits = |(c, form): (char, char)| if form == '0' { c.is_ascii_digit() } else { c == form };
    stamp.len() == STAMP.len() && stamp.chars().zip(STAMP.chars()).all(fits)
}

/// The time in a name that [`stamped`] has made, milliseconds since 1970.
pub fn stamp_ms(text: &str) -> Option<u64> {
    let stamp = text.get(text.len().checked_sub(STAMP.len())?..)?;
    super::rfc3339::parse_ms(&format!("{}T{}:{}:00.000Z", stamp.get(..10)?, stamp.get(11..13)?, stamp.get(13..)?))
}

impl Keep {
    /// Tells of snapshots that were taken at these times, milliseconds since 1970, the newest first, which are kept.
    pub fn choose(&self, times: &[u64]) -> Vec<bool> {
        const HOUR: u64 = 3_600_000;
        const DAY: u64 = 24 * HOUR;
        // 1970 began on a Thursday.
        const TO_MONDAY: u64 = 3 * DAY;
        let mut kept: Vec<bool> = (0..times.len()).map(|age| age < self.last as usize).collect();
        for (count, length, shift) in [(self.hourly, HOUR, 0), (self.daily, DAY, 0), (self.weekly, 7 * DAY, TO_MONDAY)]
        {
            let (mut left, mut before) = (count, None);
            for (time, kept) in times.iter().zip(&mut kept) {
                let period = Some((time + shift) / length);
                if left > 0 && std::mem::replace(&mut before, period) != period {
                    *kept = true;
                    left -= 1;
                }
            }
        }
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_are_known_by_their_names() {
        let name = stamped("nightly", 1_735_689_540_000);
        assert_eq!(name, "nightly-2024-12-31-2359");
        assert!(is_stamped(&name, "nightly"));
        assert_eq!([&name, "nightly-2024-13-31-2359", "é"].map(stamp_ms), [Some(1_735_689_540_000), None, None]);
        for other in
            ["nightly", "nightly-", "nightly-2024-12-31-235", "nightly-2024-12-31-23x9", "night-2024-12-31-2359"]
        {
            assert!(!is_stamped(other, "nightly"), "{other}");
        }
    }

    #[test]
    fn each_rule_keeps_the_newest_of_its_periods() {
        let hours = |hours: &[u64]| hours.iter().map(|h| h * 3_600_000).collect::<Vec<_>>();
        let kept = |keep: Keep, times: &[u64]| {
            keep.choose(&hours(times)).iter().zip(times).filter(|(kept, _)| **kept).map(|(_, t)| *t).collect::<Vec<_>>()
        };
        // 96 hours after the first of January 1970 it was Monday.
        let times = [100, 99, 97, 96, 95, 94, 72, 71, 24, 1];
        assert_eq!(kept(Keep { last: 2, ..Keep::default() }, &times), [100, 99]);
        assert_eq!(kept(Keep { daily: 3, ..Keep::default() }, &times), [100, 95, 71]);
        assert_eq!(kept(Keep { weekly: 5, ..Keep::default() }, &times), [100, 95]);
        assert_eq!(kept(Keep { hourly: 1, daily: 2, weekly: 2, last: 0 }, &times), [100, 95]);
        assert_eq!(kept(Keep { hourly: 500, ..Keep::default() }, &times), times);
        assert_eq!(kept(Keep::default(), &times), [0; 0]);
    }
}
