//! The grammar of `levee node` and `levee disk`.

use super::Listing;
use super::join::{AddNode, ReplaceNode};
use crate::values::{self, DiskName};
use clap::{Args, Subcommand, ValueEnum};
use levee_proto::api::{DiskClass, MAX_WEIGHT};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand)]
pub enum Node {
    /// List all nodes
    #[command(after_help = "Example:
  levee node list")]
    #[command(visible_alias = "ls")]
    List(Listing),
    /// Show a node: its disks, copies, volumes and problems
    #[command(after_help = "Example:
  levee node show host-3")]
    Show {
        /// Name or number of the node
        #[arg(value_parser = values::name)]
        name: String,
    },
    /// Add a host: write its files, say what to run there, and wait until it has joined
    Add(AddNode),
    /// Replace a node by a new host, or take its host back after a reinstallation
    Replace(ReplaceNode),
    /// Measure latency and bandwidth from one node to another, over TCP and RDMA
    #[command(after_help = "\
Each pair of IP addresses takes a few seconds, and briefly saturates a core of both nodes. The exit status is 1 if a \
transport fails; RDMA is tested only if FROM has a device.

Example:
  levee node test-link host-1 host-2")]
    TestLink {
        /// Name or number of the node that sends
        #[arg(value_parser = values::name)]
        from: String,
        /// Name or number of the node that receives
        #[arg(value_parser = values::name)]
        to: String,
    },
    /// Print a token with which a node can join once
    #[command(after_help = "\
It is for a node whose certificate is lost, expired or revoked; `levee node add` makes the token of a new node.

Example, on a host where you are logged in:
  levee node token host-4 | ssh host-4 install -m 0600 -o levee /dev/stdin /etc/levee/levee-stored.credentials")]
    Token {
        /// Name of the node
        #[arg(value_parser = values::name)]
        name: String,
        /// How long the token can be used, at most 7d [default: 1h]
        #[arg(long, value_name = "PERIOD", value_parser = values::seconds)]
        expires: Option<u64>,
    },
    /// Move all data off a node before removing it
    #[command(after_help = "\
Each copy is created on another node before the old one is deleted, so no volume is degraded. The node gets no new \
copies and no new volumes; volumes that it serves stay there until they are detached.

Examples:
  levee node drain host-3 --dry-run     show what would be moved, and where to
  levee node drain host-3 --reason 'new mainboard'
  levee node drain host-3 --wait        wait until it is empty; Ctrl-C does not stop the drain")]
    Drain(Drain),
    /// Return a node to service
    #[command(after_help = "Example:
  levee node undrain host-3")]
    Undrain {
        /// Name or number of the node
        #[arg(value_parser = values::name)]
        name: String,
    },
    /// Remove a node from the cluster
    #[command(after_help = "\
The node must be drained (`levee node drain`) and serve no volumes. Stop its daemon afterwards: it cannot rejoin with \
its present disks.

With --force, the copies on a node that is down are declared lost and re-replicated; the node is removed when that is \
done.

Examples:
  levee node remove host-3
  levee node remove host-3 --force      its host is lost")]
    Remove {
        /// Name or number of the node
        #[arg(value_parser = values::name)]
        name: String,
        /// Remove it even if it still holds data, or if volumes would stay degraded for lack of nodes
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args)]
pub struct Drain {
    /// Name or number of the node
    #[arg(value_parser = values::name)]
    pub name: String,
    /// Reason, shown in lists and events
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
    #[command(flatten)]
    pub how: How,
}

/// How something is drained.
#[derive(Args)]
pub struct How {
    /// Show what would be moved, where to, and whether it fits
    #[arg(long)]
    pub dry_run: bool,
    /// Drain it even if fewer nodes would remain than a volume has copies
    #[arg(long)]
    pub force: bool,
    /// Wait until it is empty
    #[arg(long, conflicts_with = "dry_run")]
    pub wait: bool,
    /// How long to wait
    #[arg(long, requires = "wait", value_name = "TIME", value_parser = values::duration, default_value = "24h")]
    pub timeout: Duration,
}

#[derive(Subcommand)]
pub enum Disk {
    /// List all disks
    #[command(after_help = "Example:
  levee disk list")]
    #[command(visible_alias = "ls")]
    List(Listing),
    /// Show a disk's state, model, serial number, latency and errors
    #[command(after_help = "\
The model, the serial number and the latency are those of the whole device, as its host's kernel reports them; for a \
disk in a file, those of the device below its file system.

Examples:
  levee disk show 3
  levee disk show host-3:/dev/nvme2n1")]
    Show(WhichDisk),
    /// Add a disk to a running node
    #[command(after_help = "\
The node's daemon opens the disk now and at every later start. `levee rebalance run` moves copies to it.

Format the disk on its host first, with `levee-stored format`. --format does that remotely, but only for paths that \
`allow-format` or `disk` in the node's levee-stored.toml names.

Examples:
  levee disk add host-3 /dev/nvme2n1
  levee disk add host-3 /dev/nvme2n1 --format          if `allow-format` names it; it must be empty
  levee disk add host-3 /srv/levee/disk-2 --format --size 100G")]
    Add(Add),
    /// Move all data off a disk before removing it
    #[command(after_help = "\
Each copy is created on another disk before the old one is deleted, so no volume is degraded. `levee disk list` shows \
how many are left.

Examples:
  levee disk drain 3
  levee disk drain 3 --dry-run
  levee disk drain 3 --reason 'SMART says it will fail' --wait")]
    Drain {
        #[command(flatten)]
        change: DiskChange,
        #[command(flatten)]
        how: How,
    },
    /// Return a disk to service
    #[command(after_help = "Example:
  levee disk undrain 3")]
    Undrain(DiskChange),
    /// Declare a disk dead: its data is re-replicated from the other copies
    #[command(after_help = "\
Disks that report a failure, and those of a node that stays unreachable, are declared dead automatically.

Example:
  levee disk fail 3")]
    Fail(DiskChange),
    /// Remove a disk from the cluster
    #[command(after_help = "\
The disk must be drained (`levee disk drain`). Its daemon releases it, if it is running. With --force, the copies on \
the disk are declared lost and re-replicated; the disk is removed when that is done.

Examples:
  levee disk remove 3
  levee disk remove 3 --force")]
    Remove {
        #[command(flatten)]
        which: WhichDisk,
        /// Remove it even if it still holds data, or if volumes would stay degraded for lack of nodes
        #[arg(long)]
        force: bool,
    },
    /// Replace a disk with a new one
    #[command(after_help = "\
Adds the new disk to the same node, drains the old one (or declares it dead, if it has failed), waits until it is \
empty, and removes it. If the command is interrupted, run it again to continue, or use `levee disk drain` and `levee \
disk remove`.

Examples:
  levee disk replace 3 /dev/nvme4n1                    after `levee-stored format` on its host
  levee disk replace 3 /dev/nvme4n1 --format           if the node's `allow-format` names it
  levee disk replace 3 /srv/levee/disk-9 --format --size 100G")]
    Replace {
        #[command(flatten)]
        which: WhichDisk,
        #[command(flatten)]
        new: NewDisk,
        /// How long to wait until the old disk is empty
        #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "24h")]
        timeout: Duration,
    },
    /// Set a disk's share of data: 100 is in proportion to its size, 0 is no new data
    #[command(after_help = "\
The weight applies to new copies; `levee rebalance run` moves existing ones.

Example:
  levee disk weight 3 50")]
    Weight {
        #[command(flatten)]
        which: WhichDisk,
        /// 0 to 1000
        #[arg(value_parser = clap::value_parser!(u32).range(..=i64::from(MAX_WEIGHT)))]
        weight: u32,
    },
}

#[derive(Args)]
pub struct Add {
    /// Name or number of the node
    #[arg(value_parser = values::name)]
    pub node: String,
    #[command(flatten)]
    pub disk: NewDisk,
}

#[derive(Args)]
pub struct NewDisk {
    /// File or block device on the node's host
    pub path: PathBuf,
    /// Format it as a Levee disk first; it must be empty, and named by the node's `allow-format`
    #[arg(long)]
    pub format: bool,
    /// Format it even if it holds data; that data is lost
    #[arg(long, requires = "format")]
    pub force: bool,
    /// Size of the file to create
    #[arg(long, requires = "format", value_name = "SIZE", value_parser = values::whole_blocks)]
    pub size: Option<u64>,
    /// Class of the disk [default: detected]
    #[arg(long)]
    pub class: Option<Class>,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Class {
    Ssd,
    Hdd,
}

impl From<Class> for DiskClass {
    fn from(class: Class) -> DiskClass {
        match class {
            Class::Ssd => DiskClass::Ssd,
            Class::Hdd => DiskClass::Hdd,
        }
    }
}

#[derive(Args)]
pub struct WhichDisk {
    /// The disk's number or path, as `levee disk list` shows them; NODE:PATH if several nodes have that path
    #[arg(value_name = "DISK", value_parser = values::disk)]
    pub disk: DiskName,
}

#[derive(Args)]
pub struct DiskChange {
    #[command(flatten)]
    pub which: WhichDisk,
    /// Reason, shown in lists and events
    #[arg(long, value_name = "TEXT")]
    pub reason: Option<String>,
}
