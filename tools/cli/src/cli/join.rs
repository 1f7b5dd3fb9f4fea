//! The grammar of `levee node add` and `levee node replace`.

use crate::init::NodeSpec;
use crate::limits::MAX_DISK_SHARES;
use crate::values;
use clap::Args;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args)]
#[command(after_help = "\
Run it where you are logged in as an admin. It writes a directory with the host's configuration, a join token that \
lasts a day, and the script join.sh. On the new host, that script formats the disks that are blank, checks the host, \
installs the files and starts the daemon. Further options of the daemon can be set in the directory before it is copied.

Once the node is up, the files are deleted. If the command is interrupted, run it again: it keeps the files and the \
token.

Examples:
  levee node add host-4=10.0.0.4:/dev/nvme1n1,/dev/nvme2n1 --rebalance
  levee node add host-4=10.0.0.4:/dev/nvme1n1 --zone room-2 --no-wait     only write the files
  levee node add compute-1=10.0.0.21                                      a node without disks")]
pub struct AddNode {
    #[command(flatten)]
    pub join: Join,
}

#[derive(Args)]
#[command(after_help = "\
The new host joins as with `levee node add`, by default with the zone, rack and cores of the old one. Then the old \
disks are drained, or declared dead if their host is gone. They are removed only when all their copies are replaced; \
keep them until then. If the command is interrupted, run it again to continue.

With a new name, the old node is removed, so its volumes have to be migrated or attached elsewhere.

With the old name, the node must be down. Its old certificate is revoked, and it serves its volumes again once it has \
joined. Disks that still hold its data are not formatted: they catch up.

Examples:
  levee node replace host-1 host-5=10.0.0.5:/dev/nvme1n1
  levee node replace host-1 host-1=10.0.0.1:/dev/nvme1n1      the host was reinstalled")]
pub struct ReplaceNode {
    /// Name or number of the node to replace
    #[arg(value_parser = values::name)]
    pub old: String,
    #[command(flatten)]
    pub join: Join,
}

#[derive(Args)]
pub struct Join {
    /// The new node: its name, its address or host name, and its disks. Append `,class=hdd` or `,class=ssd` to a disk
    /// to override the detected class
    #[arg(value_name = "NAME=HOST[:DISK,...]")]
    pub node: NodeSpec,
    /// Its zone, such as its building or power supply
    #[arg(long, value_parser = values::name)]
    pub zone: Option<String>,
    /// Its rack
    #[arg(long, value_parser = values::name)]
    pub rack: Option<String>,
    /// Cores of its daemon [default: one for every 8 CPUs of this host, at most 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_DISK_SHARES)))]
    pub cores: Option<u16>,
    /// Size of disks that are files, such as 100G; not for block devices
    #[arg(long, value_name = "SIZE", value_parser = values::whole_blocks)]
    pub disk_size: Option<u64>,
    /// Port of its admin endpoint; its cores use the following ports
    #[arg(long, value_name = "P", default_value_t = 7500, value_parser = clap::value_parser!(u16).range(1024..))]
    pub node_port: u16,
    /// Directory for its files [default: ./join-NAME]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Start a rebalance at the end
    #[arg(long)]
    pub rebalance: bool,
    /// Only write the files; run the command again without this option to finish
    #[arg(long)]
    pub no_wait: bool,
    /// How long to wait for each step
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "24h")]
    pub timeout: Duration,
}
