//! The grammar of `levee cluster`.

use crate::values;
use clap::{Args, Subcommand, value_parser};
use levee_proto::api::{ChangeLimits, ChangePlacement, Limit, MAX_CHUNK_OVERCOMMIT, MAX_RESERVE_PERCENT};

#[derive(Subcommand)]
pub enum Cluster {
    /// Show or change overcommit and fullness limits
    #[command(after_help = "\
Without options, shows the limits and the space in use. Options that are not given are unchanged; existing volumes are \
kept, even beyond a new limit.

When disk usage reaches --warn, a warning appears in `levee status`, `levee doctor`, /metrics and the log. \
At --full, new volumes, clones, snapshots and larger sizes are rejected. Deleting, discarding, and writing to \
existing volumes still work.

Examples:
  levee cluster limits
  levee cluster limits --over-provision 3.0     provision up to three times the capacity in service
  levee cluster limits --over-provision none
  levee cluster limits --warn 70% --full 90%")]
    Limits(Limits),
    /// Show or change how copies of new chunks are placed
    #[command(after_help = "\
Without options, shows the placement policy. Options that are not given are unchanged; existing copies stay where they \
are.

Copies of a chunk are always on different nodes, and in different zones and racks where possible (`levee-stored run \
--zone --rack`).

Examples:
  levee cluster placement
  levee cluster placement --scatter-width 10    make simultaneous failures less likely to lose data
  levee cluster placement --reserve 10% --local-copy off
  levee cluster placement --auto-rebalance on")]
    Placement(Placement),
}

#[derive(Args)]
pub struct Placement {
    /// Number of other nodes with which a node may share chunks; 0: no limit
    #[arg(long, value_name = "NODES")]
    scatter_width: Option<u16>,
    /// Share of each disk that is reserved for repairs, such as 5%
    #[arg(long, value_name = "PERCENT", value_parser = reserve)]
    reserve: Option<u8>,
    /// Place one copy on the node that serves the volume: on or off
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    local_copy: Option<bool>,
    /// While it has free space, a disk accepts this many times the copies that would fit as whole chunks; 1 to 128
    #[arg(long, value_name = "FACTOR", value_parser = value_parser!(u8).range(1..=i64::from(MAX_CHUNK_OVERCOMMIT)))]
    chunk_overcommit: Option<u8>,
    /// Rebalance without a command when the disks of a class are unevenly used: on or off
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    auto_rebalance: Option<bool>,
}

impl Placement {
    /// What is to be changed; `None`: nothing.
    pub fn change(&self) -> Option<ChangePlacement> {
        let Placement { scatter_width, reserve, local_copy, chunk_overcommit, auto_rebalance } = *self;
        let change =
            ChangePlacement { scatter_width, reserve_percent: reserve, local_copy, chunk_overcommit, auto_rebalance };
        Some(change).filter(|change| *change != ChangePlacement::default())
    }
}

fn reserve(text: &str) -> Result<u8, String> {
    let percent: Option<u8> = text.strip_suffix('%').unwrap_or(text).trim().parse().ok();
    percent.filter(|p| *p <= MAX_RESERVE_PERCENT).ok_or_else(|| format!("use 0% to {MAX_RESERVE_PERCENT}%"))
}

fn on_or_off(text: &str) -> Result<bool, String> {
    match text {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err("use on or off".into()),
    }
}

#[derive(Args)]
pub struct Limits {
    /// Overcommit ratio: provisioned size times copies, as a multiple of the capacity in service; or none
    #[arg(long, value_name = "RATIO", value_parser = values::ratio)]
    over_provision: Option<Limit>,
    /// Disk usage at which the cluster warns, such as 80%; or none
    #[arg(long, value_name = "PERCENT", value_parser = values::percent)]
    warn: Option<Limit>,
    /// Disk usage at which the cluster rejects new volumes, clones and snapshots, such as 95%; or none
    #[arg(long, value_name = "PERCENT", value_parser = values::percent)]
    full: Option<Limit>,
}

impl Limits {
    /// What is to be changed; `None`: nothing.
    pub fn change(&self) -> Option<ChangeLimits> {
        let change = ChangeLimits { over_provision: self.over_provision, warn: self.warn, full: self.full };
        Some(change).filter(|change| *change != ChangeLimits::default())
    }
}
