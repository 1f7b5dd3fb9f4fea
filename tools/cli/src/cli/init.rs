//! The grammar of `levee init`.

use crate::init::{HostSpec, NodeSpec, PlaceSpec};
use crate::limits::MAX_DISK_SHARES;
use crate::values;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "\
Writes a directory for each host, to be copied to its /etc/levee, and STEPS.md with the steps to install the cluster. \
A host may be a meta server and a node at once. Only files in --out are written: disks are formatted when you follow \
the steps. They include the daemons' private keys and the admin token, so keep them secret.

Two storage hosts need a witness: a small third machine that is named only in --meta. Their volumes get two copies.

Each run makes a new cluster: `levee node add` adds a host to an existing one.

Examples:
  levee init --meta 10.0.0.1,10.0.0.2,10.0.0.3 --out cluster \\
    --node host-1=10.0.0.1:/dev/nvme1n1 --node host-2=10.0.0.2:/dev/nvme1n1,/dev/nvme2n1 \\
    --node host-3=10.0.0.3:/dev/nvme1n1
  levee init --meta 10.0.0.1,10.0.0.2,10.0.0.9 --out site \\
    --node host-1=10.0.0.1:/dev/nvme1n1 --node host-2=10.0.0.2:/dev/nvme1n1
  levee init check                      check this host, with its files in /etc/levee"
)]
pub struct Init {
    #[command(flatten)]
    pub plan: InitPlan,
    #[command(subcommand)]
    pub command: Option<InitCommand>,
}

#[derive(Args)]
pub struct InitPlan {
    /// Addresses or names of the hosts that run a meta server: 1, 3 or 5
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', required = true)]
    pub meta: Vec<HostSpec>,
    /// A storage node: its name, its address or host name, and its disks; repeat for each node. Append `,class=hdd` or
    /// `,class=ssd` to a disk to override the detected class
    #[arg(long, value_name = "NAME=HOST[:DISK,...]", required = true)]
    pub node: Vec<NodeSpec>,
    /// Zone of a node, such as its building or power supply; repeat for each
    #[arg(long, value_name = "NODE=ZONE")]
    pub zone: Vec<PlaceSpec>,
    /// Rack of a node; repeat for each
    #[arg(long, value_name = "NODE=RACK")]
    pub rack: Vec<PlaceSpec>,
    /// New directory for the files
    #[arg(long, value_name = "DIR", required = true)]
    pub out: Option<PathBuf>,
    /// Cores of each storage daemon [default: one for every 8 CPUs of this host, at most 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_DISK_SHARES)))]
    pub cores: Option<u16>,
    /// Size of disks that are files, such as 100G; not for block devices
    #[arg(long, value_name = "SIZE", value_parser = values::whole_blocks)]
    pub disk_size: Option<u64>,
    /// Configure an open cluster, which everybody who reaches its ports controls
    #[arg(long)]
    pub insecure: bool,
    /// Port of the meta servers' API; daemons use the port 10 above it
    #[arg(long, value_name = "P", default_value_t = 7400, value_parser = clap::value_parser!(u16).range(1024..))]
    pub meta_port: u16,
    /// Port of the storage daemons' admin endpoints; their cores use the following ports
    #[arg(long, value_name = "P", default_value_t = 7500, value_parser = clap::value_parser!(u16).range(1024..))]
    pub node_port: u16,
}

#[derive(Subcommand)]
pub enum InitCommand {
    /// Check whether this host is ready for its configuration; changes nothing
    #[command(after_help = "\
Reads levee-metad.toml and levee-stored.toml, whichever exist, and checks limits, kernel, io_uring, disks, ports, \
credentials, and whether the other hosts are reachable. Run it as root, so that it can read the disks.

Exit status: 0 ready, 1 something is missing.

Examples:
  levee init check
  levee init check --config cluster/host-1 --json")]
    Check(InitCheck),
}

#[derive(Args)]
pub struct InitCheck {
    /// Directory with the configuration of this host
    #[arg(long, value_name = "DIR", default_value = "/etc/levee")]
    pub config: PathBuf,
    /// How long another host may take to answer
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "3s")]
    pub timeout: Duration,
}
