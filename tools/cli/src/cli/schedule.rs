//! The grammar of `levee schedule`.

use super::Listing;
use crate::values;
use clap::{Args, Subcommand};
use levee_proto::api::{Keep, MAX_KEPT};

#[derive(Subcommand)]
pub enum Schedule {
    /// Take snapshots on a schedule, back them up, and delete old ones
    #[command(after_help = "\
Snapshots are named after the schedule and their time, such as vm1@nightly-2026-12-24-0300. A snapshot is kept as long \
as any --keep option selects it; the schedule's other snapshots are deleted at its next run. After missed runs, \
the schedule runs once.

With --backup, one host backs the snapshots up into its repository: enable levee-backup.timer there, which runs \
`levee backup run --scheduled`. The --keep options apply to the backups as well.

With --freeze, each host takes the snapshots of its guests while their file systems are frozen: enable \
levee-freeze.timer on all of them. What is missing after two minutes is taken without freezing, and reported.

Examples:
  levee schedule create nightly vm1 vm2 --at '0 3 * * *' --keep-daily 7 --keep-weekly 4
  levee schedule create offsite '*' --at @daily --keep-daily 7 --backup
  levee schedule create often 'db-*' --at '*/10 * * * *' --keep-last 12 --keep-hourly 24")]
    Create {
        /// Name of the schedule
        #[arg(value_parser = values::volume)]
        name: String,
        /// Names of volumes; `db-*` matches all names with that prefix, including volumes created later
        #[arg(value_name = "VOLUME", required = true, requires = "Kept")]
        volumes: Vec<String>,
        /// Minute, hour, day of the month, month and day of the week, as in a crontab, or @hourly, @daily, @weekly,
        /// @monthly; UTC
        #[arg(long, value_name = "TIMES")]
        at: String,
        #[command(flatten)]
        keep: Kept,
        /// Also back up each snapshot
        #[arg(long)]
        backup: bool,
        /// Freeze the file systems of guests, through the QEMU guest agent
        #[arg(long)]
        freeze: bool,
    },
    /// List the schedules, their next run and their last result
    #[command(visible_alias = "ls")]
    List(Listing),
    /// Take the snapshots that are due for this host's guests, while they are frozen
    #[command(after_help = "\
levee-freeze.timer runs this every minute, as root. It serves the schedules that were created with --freeze.

Example:
  levee schedule freeze")]
    Freeze,
    /// Run a schedule now, without freezing
    Run {
        /// Name of the schedule
        #[arg(value_parser = values::volume)]
        name: String,
    },
    /// Delete a schedule; its snapshots and backups are kept
    Delete {
        /// Name of the schedule
        #[arg(value_parser = values::volume)]
        name: String,
    },
}

/// Retention rules.
#[derive(Args)]
#[group(multiple = true)]
pub struct Kept {
    /// Keep the newest N
    #[arg(long, value_name = "N", value_parser = count())]
    keep_last: Option<u32>,
    /// Keep one per hour for the last N hours; hours without any do not count
    #[arg(long, value_name = "N", value_parser = count())]
    keep_hourly: Option<u32>,
    /// Keep one per day for the last N days; days without any do not count
    #[arg(long, value_name = "N", value_parser = count())]
    keep_daily: Option<u32>,
    /// Keep one per week for the last N weeks; weeks without any do not count
    #[arg(long, value_name = "N", value_parser = count())]
    keep_weekly: Option<u32>,
}

fn count() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(MAX_KEPT))
}

impl Kept {
    pub fn rules(&self) -> Keep {
        let [last, hourly, daily, weekly] =
            [self.keep_last, self.keep_hourly, self.keep_daily, self.keep_weekly].map(Option::unwrap_or_default);
        Keep { last, hourly, daily, weekly }
    }
}
