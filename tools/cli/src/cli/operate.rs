//! The grammar of `levee rebalance`, `levee maintenance` and `levee events`.

use crate::values;
use clap::{Args, Subcommand, ValueEnum};
use levee_proto::api::{EventKind, RebalanceGoal, RebalanceRequest, Severity};
use std::time::Duration;

#[derive(Subcommand)]
pub enum Rebalance {
    /// Show what a rebalance would move, and where to; nothing is changed
    #[command(after_help = "\
If the meta servers have a `--repair-rate`, the plan also estimates the duration.

Examples:
  levee rebalance plan
  levee rebalance plan --by load
  levee rebalance plan --tolerance 10 --max-bytes 500G")]
    Plan(Bounds),
    /// Move copies until the disks are balanced
    #[command(after_help = "\
Copies are created on the new disk first, a few at a time, within the `--repair-rate` of the meta servers. The \
rebalance runs in the background and survives a change of leader; `levee rebalance status` shows its progress.

Examples:
  levee rebalance run
  levee rebalance run --wait
  levee rebalance run --by load         spread busy chunks over the disks")]
    Run {
        #[command(flatten)]
        bounds: Bounds,
        /// Wait until it is done
        #[arg(long)]
        wait: bool,
        /// How long to wait
        #[arg(long, requires = "wait", value_name = "TIME", value_parser = values::duration, default_value = "24h")]
        timeout: Duration,
    },
    /// Show the progress of the last rebalance
    Status,
    /// Cancel a rebalance; copies already moved stay where they are
    Cancel,
}

#[derive(Args)]
pub struct Bounds {
    /// What to balance
    #[arg(long, value_name = "WHAT", default_value = "space")]
    by: By,
    /// How far above the mean a disk may stay, in percent [default: 3]
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(1..=100))]
    tolerance: Option<u8>,
    /// Move at most this much
    #[arg(long, value_name = "SIZE", value_parser = values::whole_blocks)]
    max_bytes: Option<u64>,
}

#[derive(Clone, Copy, ValueEnum)]
enum By {
    /// The used share of each disk
    Space,
    /// The load of guests on each disk
    Load,
}

impl Bounds {
    pub fn request(&self) -> RebalanceRequest {
        let goal = match self.by {
            By::Space => RebalanceGoal::Space,
            By::Load => RebalanceGoal::Load,
        };
        RebalanceRequest { goal, tolerance_percent: self.tolerance, max_bytes: self.max_bytes }
    }
}

#[derive(Subcommand)]
pub enum Maintenance {
    /// Suspend repair during planned work on hosts
    #[command(after_help = "\
During the window, unreachable disks are not declared dead; disks that report a failure still are. The window ends \
by itself.

Examples:
  levee maintenance start --for 2h --node host-3 --reason 'kernel update'
  levee maintenance start --for 30m     the whole cluster")]
    Start {
        /// Length of the maintenance window
        #[arg(long = "for", value_name = "PERIOD", value_parser = values::duration)]
        duration: Duration,
        /// Node to maintain [default: the whole cluster]
        #[arg(long, value_parser = values::name)]
        node: Option<String>,
        /// Reason, shown in lists and events
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// End a maintenance window
    Stop {
        /// Node of the window [default: the window of the whole cluster]
        #[arg(long, value_parser = values::name)]
        node: Option<String>,
    },
    /// Show open maintenance windows
    Status,
}

#[derive(Args)]
#[command(after_help = "Examples:
  levee events
  levee events --follow
  levee events --kind disk --kind node --severity warning --limit 500
  levee events --json                   one page: events, and the number to continue after (--after)")]
pub struct Events {
    /// Wait for further events, until Ctrl-C
    #[arg(long, short = 'w', visible_alias = "watch")]
    pub follow: bool,
    /// Only events after the one with this number
    #[arg(long, value_name = "NUMBER")]
    pub after: Option<u64>,
    /// Show at most the newest N events
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub limit: u16,
    /// Only events of this kind; may be repeated
    #[arg(long, value_parser = kind)]
    pub kind: Vec<EventKind>,
    /// Only events of at least this severity
    #[arg(long, value_parser = severity, default_value = "info")]
    pub severity: Severity,
}

fn kind(text: &str) -> Result<EventKind, String> {
    serde_json::from_value(text.into()).map_err(|_| {
        "use cluster, member, node, disk, volume, snapshot, repair, rebalance, maintenance, link or capacity"
            .to_string()
    })
}

fn severity(text: &str) -> Result<Severity, String> {
    serde_json::from_value(text.into()).map_err(|_| "use info, warning or error".to_string())
}
