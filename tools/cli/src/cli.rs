//! The command line's grammar and its help.

mod backup;
mod cluster;
mod cold;
mod csi;
mod failover;
mod fleet;
mod groups;
#[cfg(test)]
mod guide_tests;
mod image;
mod init;
mod iscsi;
mod join;
mod key;
mod libvirt;
mod listing;
mod map;
mod meta;
mod migrate;
mod mount;
mod nbd;
mod node;
mod operate;
mod project;
mod qos;
mod replication;
mod schedule;
mod security;
mod snapshot;
mod storage;
mod support;
mod top;
mod transfer;
mod trash;
mod volume;

pub use backup::{Backup, KeyFile, Preheat, Repository, Restore};
pub use cluster::Cluster;
pub use cold::{ColdOptions, PackVolume, TypeCold, VolumeCold};
pub use csi::{Csi, CsiMode};
pub use fleet::{Fleet, FleetCommand, Move};
pub use groups::with_groups;
pub use image::{Image, ImageImport, ImportOci, NewImage};
pub use init::{Init, InitCheck, InitCommand, InitPlan};
pub use iscsi::{Allow, Disallow, Target};
pub use join::{Join, ReplaceNode};
pub use key::{Encrypt, Key};
pub use libvirt::LibvirtHook;
#[cfg(test)]
pub use listing::Filter;
pub use listing::{Format, Listing, Order};
pub use map::{Map, Unmap};
pub use meta::{Adoption, FetchMetaBackup, Meta, MetaBackup};
pub use migrate::Migrate;
pub use mount::{DockerPlugin, ImageMount, Mount, Unmount};
pub use nbd::Nbd;
pub use node::{Disk, Drain, How, NewDisk, Node, WhichDisk};
pub use operate::{Events, Maintenance, Rebalance};
pub use project::Project;
pub use qos::{Qos, Type};
pub use replication::{GroupSettings, Replication, Replicator};
pub use schedule::{Kept, Schedule};
pub use security::{Ca, Pace, Security, Token};
pub use snapshot::{Freeze, Snapshot};
pub use storage::{SetType, SetVolume};
pub use support::SupportBundle;
pub use top::Top;
pub use transfer::{FileFormat, Place, SourceFile, TargetFile, VolumeExport, VolumeImport};
pub use trash::{Marks, Trash};
pub use volume::{Create, Measure, Volume};

use crate::limits::{MAX_CORES, MAX_DISKS_PER_NODE, MAX_NODES};
use crate::local::Network;
use crate::values;
use clap::{Args, Parser, Subcommand};
use levee_options::pages::Shell;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Parser)]
#[command(
    name = "levee",
    version,
    about = "Elastic block storage for virtual machines",
    long_about = "Elastic block storage for virtual machines: volumes are replicated across the disks of many servers.",
    after_help = "Examples:
  levee up --detach                     start a cluster on this machine
  levee volume create vm1 --size 10G    create a volume
  levee volume attach vm1               serve it to virtual machines on a node
  levee qemu vm1                        show the QEMU command that uses it

Exit status: 0 done, 1 failed, 2 wrong usage."
)]
pub struct Cli {
    #[command(flatten)]
    pub global: Global,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Args, Clone)]
#[command(next_help_heading = "Global options")]
pub struct Global {
    /// The cluster's meta servers [default: $LEVEE_CLUSTER, else the cluster in --dir, else that of `levee login`, else
    /// the configuration in /etc/levee, else http://127.0.0.1:7400]
    #[arg(long, global = true, value_name = "URL[,URL...]", value_delimiter = ',', value_parser = values::url)]
    pub cluster: Vec<String>,
    /// Directory of a local cluster started by `levee up` [default: ./levee-data]
    #[arg(long, global = true)]
    pub dir: Option<PathBuf>,
    /// File with the token to use unless $LEVEE_TOKEN is set [default: $LEVEE_TOKEN_FILE, else admin.token in --dir,
    /// else the token of `levee login`]
    #[arg(long, global = true, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// The cluster's CA certificates in PEM format [default: $LEVEE_CA_FILE, else the CA that the token names]
    #[arg(long, global = true, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Work within this project, whose names then need no PROJECT: before them [default: $LEVEE_PROJECT, else that of
    /// the token]
    #[arg(long, global = true, value_parser = values::project)]
    pub project: Option<String>,
    /// Output format [default: table]
    #[arg(long, short, global = true, value_enum, value_name = "FORMAT")]
    output: Option<Format>,
    /// Print one JSON document: the same as `-o json`
    #[arg(long, global = true, conflicts_with = "output")]
    json: bool,
    /// Print names only: the same as `-o name`
    #[arg(long, short, global = true, conflicts_with_all = ["output", "json"])]
    quiet: bool,
    /// Do not ask before destructive actions; needed in scripts
    #[arg(long, short, global = true, env = "LEVEE_YES", hide_env_values = true, value_parser = switch)]
    pub yes: bool,
}

/// An unknown word is an error, so that a typo confirms nothing.
fn switch(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" => Ok(true),
        "" | "0" | "false" | "no" => Ok(false),
        _ => Err("set LEVEE_YES to 1 or 0".into()),
    }
}

impl Global {
    pub fn format(&self) -> Format {
        match (self.json, self.quiet) {
            (true, _) => Format::Json,
            (_, true) => Format::Name,
            _ => self.output.unwrap_or(Format::Table),
        }
    }
}

#[derive(Subcommand)]
pub enum Command {
    /// Start a cluster on this machine, or restart its stopped daemons
    Up(Up),
    /// Stop the cluster on this machine; its data is kept
    Down(Down),
    /// Write the configuration of a cluster of several hosts, or check whether a host is ready
    Init(Box<Init>),
    /// Show the state of the cluster
    #[command(after_help = "Examples:
  levee status
  levee --cluster https://10.0.0.1:7400,https://10.0.0.2:7400 status
  levee status --json")]
    Status,
    /// Show every problem and what to do about it
    #[command(after_help = "\
Exit status: 0 no problems, 1 there are problems.

Examples:
  levee doctor
  levee doctor --json")]
    Doctor,
    /// Write the cluster's state and this host's logs to one file, without secrets
    SupportBundle(SupportBundle),
    /// Show the busiest volumes, chunks, disks and nodes
    Top(Top),
    /// Create, show, attach and check volumes
    #[command(subcommand)]
    Volume(Volume),
    /// List and purge deleted volumes, and set how long they are kept
    #[command(subcommand)]
    Trash(Trash),
    /// Take, list and delete snapshots of volumes, and roll back to them
    #[command(subcommand)]
    Snapshot(Snapshot),
    /// Take and delete snapshots on a schedule
    #[command(subcommand)]
    Schedule(Schedule),
    /// Manage volume types: named I/O limits, disk class, copies and cold policy
    #[command(subcommand)]
    Type(Type),
    /// Limit the I/O of a volume or a project
    #[command(subcommand)]
    Qos(Qos),
    /// Import and export images, from which volumes are cloned
    #[command(subcommand)]
    Image(Image),
    /// Back up snapshots to a directory or an object store, and restore them
    #[command(subcommand)]
    Backup(Backup),
    /// Replicate volumes to a second cluster, and switch between the sites
    #[command(subcommand)]
    Replication(Replication),
    /// Search, create and move volumes across several clusters
    Fleet(Fleet),
    /// Manage projects and their quotas, and export their usage
    #[command(subcommand)]
    Project(Project),
    /// Show and change capacity limits and placement policy
    #[command(subcommand)]
    Cluster(Cluster),
    /// Manage the meta servers
    #[command(subcommand)]
    Meta(Meta),
    /// List, add, drain, replace and remove storage nodes
    #[command(subcommand)]
    Node(Node),
    /// List, add, drain, replace and remove disks
    #[command(subcommand)]
    Disk(Disk),
    /// Balance data across disks
    #[command(subcommand)]
    Rebalance(Rebalance),
    /// Suspend repair during planned work on hosts
    #[command(subcommand)]
    Maintenance(Maintenance),
    /// Show the event log
    Events(Events),
    /// Check a token, and remember it and its cluster for later commands
    #[command(after_help = "\
Reads the token from standard input or --token-file, and saves it in ~/.config/levee/login.json (or below \
$XDG_CONFIG_HOME), which only you can read.

Examples:
  levee login --cluster https://10.0.0.1:7400,https://10.0.0.2:7400
  levee login --token-file cluster/admin.token
  levee login --ca-file ca.pem < oidc.token")]
    Login,
    /// Forget the token of `levee login`
    #[command(after_help = "Example:\n  levee logout")]
    Logout,
    /// Show your name and role
    #[command(after_help = "Example:\n  levee whoami")]
    Whoami,
    /// Create, list and revoke the tokens of people and programs
    #[command(subcommand)]
    Token(Token),
    /// Secure an open cluster, rotate its certificate authority, and revoke certificates
    #[command(subcommand)]
    Security(Security),
    /// Create, rotate and delete the keys of encrypted volumes
    #[command(subcommand)]
    Key(Key),
    /// Show who changed what, or tried to
    #[command(after_help = "Examples:
  levee audit
  levee audit --after 1200 --json >> audit.jsonl    export one JSON document per line")]
    Audit {
        /// Show only the records after the one with this number
        #[arg(long, value_name = "SEQ")]
        after: Option<u64>,
    },
    /// Print or run a QEMU command line for a volume, or print XML for libvirt
    Qemu(Qemu),
    /// Attach, migrate and detach the volumes of a guest; libvirt runs this
    LibvirtHook(LibvirtHook),
    /// Make a volume or a snapshot a block device of this host
    Map(Map),
    /// Remove a block device that `levee map` has made
    Unmap(Unmap),
    /// List the volumes that are block devices of this host
    #[command(after_help = "Examples:\n  levee mapped\n  levee mapped --json")]
    Mapped,
    /// Mount the file system of a volume on this host; a blank volume is formatted first
    Mount(Mount),
    /// Undo `levee mount` or `levee image mount`
    #[command(alias = "umount")]
    Unmount(Unmount),
    /// Provide volumes to the Docker daemon of this host
    DockerPlugin(DockerPlugin),
    /// Run the CSI driver, which provides volumes to Kubernetes
    Csi(Csi),
    /// Serve volumes and snapshots to NBD clients
    Nbd(Nbd),
    /// Serve volumes to iSCSI initiators
    Target(Target),
    /// Send and receive the replication groups of this cluster
    Replicator(Replicator),
    /// Show the versions of this program and of the cluster's daemons
    #[command(after_help = "Example:
  levee version")]
    Version,
    /// Print a shell completion script
    #[command(after_help = "\
The Debian package installs the one for bash.

Examples:
  levee completion zsh > ~/.zfunc/_levee
  levee completion fish > ~/.config/fish/completions/levee.fish")]
    Completion {
        #[arg(value_enum)]
        shell: Shell,
    },
}

#[derive(Args)]
#[command(after_help = "\
A second `levee up` in the same directory starts the daemons that are not running, and keeps ports, disks and data; a \
larger --nodes adds nodes.

A new cluster is secured: commands find its token in DIR/admin.token, and its CA certificate in DIR/ca.pem.

Meta server I listens on port BASE+I-1, and for daemons 10 above that. Node J has its admin endpoint on port \
BASE+100+10*(J-1), and its cores on the ports after that.

Examples:
  levee up                              three nodes and a meta server; Ctrl-C stops them
  levee up --detach --dir /srv/levee    the same in the background; `levee down` stops them
  levee up --metas 3 --nodes 2          two storage hosts and a witness
  levee up --metas 3 --nodes 5 --disks-per-node 2 --disk-size 100G
  levee up --detach node-2              start just that daemon again")]
pub struct Up {
    /// Start only these daemons, such as meta-1 or node-2 [default: all that are not running]
    #[arg(value_name = "NAME", value_parser = values::name)]
    pub names: Vec<String>,
    /// Storage nodes [default: 3]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_NODES)))]
    pub nodes: Option<u16>,
    /// Meta servers: 1, 3 or 5 [default: 1]
    #[arg(long, value_parser = ["1", "3", "5"])]
    pub metas: Option<String>,
    /// First port [default: 7400]
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(u16).range(1024..))]
    pub base_port: Option<u16>,
    /// Disks of each node: files in its directory [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_DISKS_PER_NODE)))]
    pub disks_per_node: Option<u16>,
    /// Size of each disk [default: 16G]
    #[arg(long, value_name = "SIZE", value_parser = values::whole_blocks)]
    pub disk_size: Option<u64>,
    /// Cores of each node [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_CORES)))]
    pub cores: Option<u16>,
    /// How long a node may be unreachable before its data is re-replicated; running meta servers keep their value until
    /// they are restarted [default: 10m]
    #[arg(long, value_name = "PERIOD", value_parser = values::seconds)]
    pub repair_after: Option<u64>,
    /// Create an open cluster, which everybody who reaches its ports controls
    #[arg(long)]
    pub insecure: bool,
    /// Authenticate data between nodes without encrypting it; applies to nodes that are started from now on
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(conflicts_with = "insecure")]
    pub trusted_network: Option<bool>,
    /// A device, file or directory outside --dir that `levee disk add --format` may format; may be repeated, and
    /// applies to nodes that are started from now on
    #[arg(long, value_name = "PATH")]
    pub allow_format: Vec<PathBuf>,
    /// The user that QEMU runs as, such as libvirt-qemu, who gets the volumes' sockets; needs root, and applies to
    /// nodes that are started from now on
    #[arg(long, value_name = "USER", value_parser = values::owner)]
    pub socket_owner: Option<String>,
    /// Leave the cluster running in the background
    #[arg(long)]
    pub detach: bool,
    /// Start the daemons at this address instead of the loopback; or each in a network namespace `PREFIX-DAEMON` that
    /// is there, with address A.B.C.J for node-J and A.B.C.200+I for meta-I. For tests.
    #[arg(long, hide = true, value_name = "ADDRESS|PREFIX=A.B.C", value_parser = values::network)]
    pub network: Option<Network>,
    /// How long the daemons may take to be ready
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "60s")]
    pub timeout: Duration,
}

#[derive(Args)]
#[command(after_help = "Examples:
  levee down                            stop everything in ./levee-data
  levee down node-2                     stop one daemon; `levee up` starts it again
  levee down node-2 --kill              kill it, as if it crashed
  levee down --dir /srv/levee --destroy delete the cluster and everything stored in it")]
pub struct Down {
    /// Stop only these daemons, such as meta-1 or node-2 [default: all]
    #[arg(value_name = "NAME", value_parser = values::name)]
    pub names: Vec<String>,
    /// How long a daemon may take to stop before it is killed
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "20s")]
    pub timeout: Duration,
    /// Kill the daemons at once
    #[arg(long)]
    pub kill: bool,
    /// Delete the cluster's data as well
    #[arg(long, conflicts_with = "names")]
    pub destroy: bool,
}

#[derive(Args)]
#[command(after_help = "Examples:
  levee qemu vm1
  levee qemu vm1@monday                 a disk that the guest can only read
  levee qemu vm1 --memory 4G --cpus 4 -- -nographic
  levee qemu vm1 --run -- -drive file=boot.qcow2,if=virtio -nographic
  levee qemu vm1 --libvirt > vm1.xml    for `virsh define`
  levee qemu data --libvirt-disk vdb    for `virsh attach-device`
  levee qemu quorum --initiator iqn.2026-01.com.example:guest-1 --secret-file guest-1.secret")]
pub struct Qemu {
    /// Volume to use, or VOLUME@NAME of a snapshot; it must be attached on this machine
    #[arg(value_parser = values::attachable)]
    pub volume: String,
    /// Start QEMU
    #[arg(long)]
    pub run: bool,
    /// Print a libvirt domain that boots from the volume
    #[arg(long, conflicts_with_all = ["run", "args"])]
    pub libvirt: bool,
    /// Print only libvirt's element for a disk with this name, such as vdb, or sdb with --initiator
    #[arg(long, value_name = "TARGET", value_parser = values::guest_disk)]
    #[arg(conflicts_with_all = ["run", "args", "libvirt", "memory"])]
    pub libvirt_disk: Option<String>,
    /// Use the volume over iSCSI as this initiator, as a SCSI disk with reservations; it need not be attached
    #[arg(long, value_name = "NAME", value_parser = levee_proto::api::initiator_name, conflicts_with = "queues")]
    pub initiator: Option<String>,
    /// The file with the initiator's secret, as `levee volume allow --save-secret` writes it
    #[arg(long, value_name = "FILE", requires = "initiator", conflicts_with_all = ["libvirt", "libvirt_disk"])]
    pub secret_file: Option<PathBuf>,
    /// Log in at this address, such as a floating one [default: one of the cluster's targets]
    #[arg(long, value_name = "IP:PORT", value_parser = levee_options::socket_address, requires = "initiator")]
    pub portal: Option<std::net::SocketAddr>,
    /// The guest's memory
    #[arg(long, value_name = "SIZE", value_parser = values::whole_blocks, default_value = "1G")]
    pub memory: u64,
    /// The guest's processors
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=256))]
    pub cpus: u16,
    /// Queues of the disk [default: one per processor, at most 4]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=64))]
    pub queues: Option<u16>,
    /// The QEMU program
    #[arg(long, value_name = "PROGRAM", default_value = "qemu-system-x86_64")]
    pub qemu: PathBuf,
    /// Further arguments for QEMU
    #[arg(last = true, value_name = "QEMU ARGS")]
    pub args: Vec<OsString>,
}
