//! The grammar of `levee type` and `levee qos`.

use super::Listing;
use super::cold::{ColdOptions, TypeCold};
use super::storage::{SetType, Storage};
use crate::values;
use clap::{Args, Subcommand};
use levee_proto::api::{Burst, IoPolicy, IoRates};
use levee_proto::units::parse_seconds;

#[derive(Subcommand)]
pub enum Type {
    /// Create a volume type
    #[command(after_help = "Examples:
  levee type create gold --iops-per-gib 50 --iops 20000 --bandwidth 500M --weight 200
  levee type create basic --iops 500 --burst-percent 600 --burst-time 30m
  levee type create archive --class hdd --copies 2
  levee type create tiered --class ssd --code 4+2 --cold-class hdd")]
    Create {
        /// Name of the type
        #[arg(value_parser = values::name)]
        name: String,
        #[command(flatten)]
        policy: Policy,
        #[command(flatten)]
        storage: Storage,
        #[command(flatten)]
        cold: ColdOptions,
    },
    /// Show or set how the cold data of a type's volumes is compressed and erasure-coded
    Cold(TypeCold),
    /// Change the disk class or the copies of a type and its volumes
    Set(SetType),
    /// Replace all I/O limits of a type; its volumes follow at once
    #[command(after_help = "Example:\n  levee type update basic --iops 1000 --write-bandwidth 50M")]
    Update {
        /// Name of the type
        #[arg(value_parser = values::name)]
        name: String,
        #[command(flatten)]
        policy: Policy,
    },
    /// List the volume types
    #[command(visible_alias = "ls", after_help = "Example:\n  levee type list")]
    List(Listing),
    /// Delete a type that nothing uses
    #[command(after_help = "Example:\n  levee type delete basic")]
    Delete {
        /// Name of the type
        #[arg(value_parser = values::name)]
        name: String,
    },
}

#[derive(Subcommand)]
pub enum Qos {
    /// Replace a volume's own limits, which hold in addition to those of its type
    #[command(after_help = "Examples:
  levee qos set vm1 --iops 2000 --write-bandwidth 100M
  levee volume show vm1                 show the limits, and how long they have delayed requests")]
    Set {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
        #[command(flatten)]
        policy: Policy,
    },
    /// Remove a volume's own limits; those of its type and its project remain
    #[command(after_help = "Example:\n  levee qos clear vm1")]
    Clear {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
    },
    /// Replace the limits on all volumes of a project together, and its default type
    #[command(after_help = "Example:\n  levee qos set-project shop --iops 50000 --bandwidth 1G --default-type basic")]
    SetProject {
        /// Name of the project
        #[arg(value_parser = values::project)]
        name: String,
        #[command(flatten)]
        rates: Rates,
        /// Type of the volumes that are created without one from now on
        #[arg(long, value_name = "TYPE", value_parser = values::name)]
        default_type: Option<String>,
    },
    /// Show the limits and the default type of a project
    #[command(after_help = "Example:\n  levee qos show-project shop")]
    ShowProject {
        /// Name of the project
        #[arg(value_parser = values::project)]
        name: String,
    },
    /// Remove the limits and the default type of a project
    #[command(after_help = "Example:\n  levee qos clear-project shop")]
    ClearProject {
        /// Name of the project
        #[arg(value_parser = values::project)]
        name: String,
    },
}

#[derive(Args)]
pub struct Rates {
    /// Requests per second, reads and writes together
    #[arg(long, value_name = "N")]
    iops: Option<u64>,
    /// Reads per second
    #[arg(long, value_name = "N")]
    read_iops: Option<u64>,
    /// Writes and discards per second
    #[arg(long, value_name = "N")]
    write_iops: Option<u64>,
    /// Bytes per second, reads and writes together, such as 200M
    #[arg(long, value_name = "RATE", value_parser = values::rate)]
    bandwidth: Option<u64>,
    /// Bytes read per second
    #[arg(long, value_name = "RATE", value_parser = values::rate)]
    read_bandwidth: Option<u64>,
    /// Bytes written per second
    #[arg(long, value_name = "RATE", value_parser = values::rate)]
    write_bandwidth: Option<u64>,
    /// Allow bursts at this percentage of each limit, with credit that is earned below the limit
    #[arg(long, value_name = "N")]
    burst_percent: Option<u32>,
    /// How long full credit lasts
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, default_value = "60s", requires = "burst_percent")]
    burst_time: u64,
}

impl Rates {
    pub fn limits(&self) -> IoRates {
        let Rates { iops, read_iops, write_iops, bandwidth, read_bandwidth, write_bandwidth, .. } = *self;
        IoRates { iops, read_iops, write_iops, bandwidth, read_bandwidth, write_bandwidth }
    }

    pub fn burst(&self) -> Option<Burst> {
        Some(Burst { percent: self.burst_percent?, seconds: self.burst_time.try_into().unwrap_or(u32::MAX) })
    }
}

#[derive(Args)]
pub struct Policy {
    #[command(flatten)]
    rates: Rates,
    /// Requests per second for each GiB of the volume's size, up to --iops
    #[arg(long, value_name = "N")]
    iops_per_gib: Option<u64>,
    /// Bytes per second for each GiB of the volume's size, up to --bandwidth
    #[arg(long, value_name = "RATE", value_parser = values::rate)]
    bandwidth_per_gib: Option<u64>,
    /// The volume's part when volumes compete for a core or a project's limit, 1 to 1000 [default: 100]
    #[arg(long, value_name = "N")]
    weight: Option<u32>,
}

impl Policy {
    pub fn request(&self) -> IoPolicy {
        let Policy { ref rates, iops_per_gib, bandwidth_per_gib, weight } = *self;
        IoPolicy { limits: rates.limits(), iops_per_gib, bandwidth_per_gib, burst: rates.burst(), weight }
    }
}
