//! `levee volume`.

use super::node::Class;
use super::{Listing, VolumeExport, VolumeImport};
use crate::values;
use clap::{Args, Subcommand};
use levee_proto::api::{MAX_FAMILY, SnapshotName, VolumeOptions};
use std::time::Duration;

#[derive(Subcommand)]
pub enum Volume {
    /// Create a volume, or clones of a snapshot
    Create(Create),
    /// List all volumes
    #[command(after_help = "\
USED is the data of the volume and its snapshots, per copy, without what a clone reads from its parent; in a large \
cluster it can be a few minutes old. With --json it is `space.stored`, while `used` is the size of the allocated \
chunks. COPIES is the number of copies, and how many of them a write waits for. USED BY is the guest's name.

Examples:
  levee volume list
  levee volume list --filter state=serving --filter volume='db-*' --sort-by -size
  levee volume list --filter node=host-3 -o name        what host-3 serves
  levee volume list --json")]
    #[command(visible_alias = "ls")]
    List(Listing),
    /// Show a volume or a snapshot, and the space it uses
    #[command(after_help = "\
Space is counted in blocks of 4 KiB; the counts are exact while nothing is written:
  written     blocks that hold data; blocks never written, or discarded, do not count
  exclusive   written blocks that no snapshot of the volume and no ancestor shares
  shared      the other written blocks
  stored      blocks with data in the volume's own chunks, including those that only its snapshots use
  on disks    stored, times copies; packed data counts with the size of its fragments

--latency also shows the mean latency of the guest's requests over the last seconds, broken down into:
  ring        taking the request from the guest's queue
  queue       waiting for the volume's turn on its core, or for an I/O limit
  copy        copying the data of a write from the guest, and computing its checksums
  order       waiting for requests to the same blocks, or for new chunks
  quorum      waiting until enough copies are reachable and have space
  link        the way to the last copy that is needed, and back
  remote      waiting at that copy's node, mostly for its previous write
  disk        waiting for that copy's disk
  completion  completing the request, and copying the data of a read of several blocks to the guest

Examples:
  levee volume show vm1
  levee volume show vm1 --measure       count the space of a detached volume
  levee volume show vm1 --latency
  levee volume show vm1@monday")]
    Show {
        /// Name of the volume, or VOLUME@NAME of a snapshot
        #[arg(value_parser = values::attachable)]
        name: String,
        #[command(flatten)]
        measure: Measure,
        /// Show a breakdown of its latency
        #[arg(long)]
        latency: bool,
    },
    /// Change the disk class or the copies of a volume, also while it is in use
    Set(super::storage::SetVolume),
    /// Show or set how a volume's cold data is compressed and erasure-coded
    Cold(super::cold::VolumeCold),
    /// Pack all chunks of a volume now, without waiting until they are cold
    Pack(super::cold::PackVolume),
    /// Change the type of a volume, also while it is in use
    #[command(after_help = "\
The volume gets the limits of the type, and its class and copies if it sets them.

Example:
  levee volume retype vm1 gold")]
    Retype {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
        /// Name of the type, as in `levee type list`
        #[arg(value_name = "TYPE", value_parser = values::name)]
        volume_type: String,
    },
    /// Show the slowest requests of a volume's guest, and what they waited for
    #[command(after_help = "\
Shows at most 32 requests, from the last 30 to 60 minutes. LONGEST PARTS names three of the parts that \
`levee volume show --help` explains; LAST COPY is the disk whose acknowledgement a write waited for last.

Examples:
  levee volume slow vm1
  levee volume slow vm1 --over 100ms")]
    Slow {
        /// Name of the volume, or VOLUME@NAME of a snapshot
        #[arg(value_parser = values::attachable)]
        name: String,
        /// Leave out faster requests
        #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "0s")]
        over: Duration,
    },
    /// Move volumes to the trash; they must be detached, and have no snapshots
    #[command(after_help = "\
The name is free at once. `levee volume undelete` brings a volume back until it is purged from the trash: after 24 \
hours by default, or earlier if its project needs the space.

With several names or --count, each volume is deleted on its own; the exit status is 1 if any could not be deleted.

Examples:
  levee volume delete vm1
  levee volume delete vm1 vm2
  levee volume delete scratch --purge           free its space now
  levee volume delete desk --count 1000         desk-1 to desk-1000")]
    Delete {
        /// Names of the volumes
        #[arg(value_name = "NAME", required = true, value_parser = values::family_name)]
        names: Vec<String>,
        /// Delete NAME-1 to NAME-N; `{}` in NAME stands for the number
        #[arg(long, value_name = "N", value_parser = count())]
        count: Option<u32>,
        /// First number
        #[arg(long, value_name = "NUMBER", default_value_t = 1, requires = "count")]
        first: u32,
        /// Skip the trash: the data is deleted at once, and for good
        #[arg(long)]
        purge: bool,
    },
    /// Bring a deleted volume back from the trash
    #[command(after_help = "Examples:
  levee volume undelete vm1
  levee volume undelete vm1 --as vm1-old        if its name is in use again
  levee volume undelete vm1 --id 17             an earlier volume of that name")]
    Undelete {
        /// Name that the volume had
        #[arg(value_parser = values::volume)]
        name: String,
        /// Its id in `levee trash list` [default: the one that was deleted last]
        #[arg(long)]
        id: Option<u64>,
        /// Give it this name instead
        #[arg(long = "as", value_name = "NAME", value_parser = values::volume)]
        new_name: Option<String>,
    },
    /// Delete volumes in the trash for good, and free their space
    #[command(after_help = "Examples:
  levee volume purge vm1 vm2
  levee volume purge vm1 --id 17")]
    Purge {
        /// Names that the volumes had
        #[arg(value_name = "NAME", required = true, value_parser = values::volume)]
        names: Vec<String>,
        /// Only the one with this id in `levee trash list` [default: all that had the name]
        #[arg(long)]
        id: Option<u64>,
    },
    /// Choose which nodes take over a volume when its node is down
    Failover(super::failover::Failover),
    /// Let an iSCSI initiator use a volume
    Allow(super::iscsi::Allow),
    /// Remove an iSCSI initiator of a volume
    Disallow(super::iscsi::Disallow),
    /// Let up to 16 iSCSI initiators use a volume at the same time
    #[command(after_help = "\
This is for clustered software. An ordinary file system that is mounted twice is destroyed.

Example:
  levee volume share quorum")]
    Share(super::iscsi::Sharing),
    /// Limit a volume to one iSCSI initiator again
    #[command(after_help = "Example:\n  levee volume unshare quorum")]
    Unshare(super::iscsi::Sharing),
    /// Protect a volume or an image from deletion
    #[command(after_help = "\
A protected volume cannot be deleted, shrunk, rolled back, or overwritten by an import. Its guest can still write to it.

Example:
  levee volume protect vm1")]
    Protect {
        /// Name of the volume or image
        #[arg(value_parser = values::volume)]
        name: String,
    },
    /// Allow the deletion of a protected volume or image
    #[command(after_help = "Example:\n  levee volume unprotect vm1")]
    Unprotect {
        /// Name of the volume or image
        #[arg(value_parser = values::volume)]
        name: String,
    },
    /// Rename a volume or an image; it and its snapshots must be detached
    #[command(after_help = "\
Its snapshots, clones and schedules follow. The path of its socket changes, so update the guest's configuration.

Example:
  levee volume rename vm1 web-1")]
    Rename {
        /// Name of the volume or image
        #[arg(value_parser = values::volume)]
        name: String,
        /// New name, in the same project
        #[arg(value_parser = values::volume)]
        new_name: String,
    },
    /// Set or remove labels of a volume
    #[command(after_help = "Examples:
  levee volume label vm1 team=db tier=gold
  levee volume label vm1 tier-          remove a label
  levee volume list --filter labels=team=db")]
    Label {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
        /// KEY=VALUE sets a label, KEY- removes it
        #[arg(value_name = "LABEL", required = true, value_parser = values::label)]
        labels: Vec<(String, Option<String>)>,
    },
    /// Grow or shrink a volume; growing works while it is in use
    #[command(after_help = "Examples:
  levee volume resize vm1 --size 20G
  levee volume resize vm1 --size +5G
  levee volume resize vm1 --size 5G --allow-shrink      only if the end was never written")]
    Resize {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
        /// New size, such as 10G, or how much larger, such as +10G: a multiple of 4 KiB
        #[arg(long, value_name = "[+]SIZE", value_parser = values::new_size, allow_hyphen_values = true)]
        size: values::NewSize,
        /// Allow a smaller size; the volume must be detached, and the part that is cut off unused
        #[arg(long)]
        allow_shrink: bool,
    },
    /// Make a clone independent of its parent snapshot
    #[command(after_help = "\
Copies all data that the clone shares with the snapshot into the clone. The clone may be in use, but must not have \
snapshots.

Example:
  levee volume flatten vm2")]
    Flatten {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
        /// How long to wait until it is done
        #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "1h")]
        timeout: Duration,
    },
    /// Reset the fencing epoch of a volume whose copies reject every gateway
    #[command(after_help = "\
Use it if the daemons keep logging `epoch N is below M` with a huge M. The volume must be detached. Gateways that \
were fenced before stay fenced, and no data is changed.

Example:
  levee volume detach vm1 && levee volume recover-epochs vm1 && levee volume attach vm1")]
    RecoverEpochs {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
    },
    /// Put a volume back into use without the data that was lost with the meta servers
    #[command(after_help = "\
After `levee-metad recover`, a volume is blocked if its disks show a change that the meta servers have lost and cannot \
repeat; `levee doctor` names it, and says which data is affected. Chunks that the meta servers no longer know read as \
zeros, as older data or, in a clone, as its parent snapshot.

Example:
  levee volume accept-loss vm1")]
    AcceptLoss {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
    },
    /// Bring a volume back from too few copies, or from damaged ones, accepting the loss of what they lack
    #[command(after_help = "\
Use it when `levee doctor` advises it. The volume and its clones must be detached, and lost disks must have been \
declared dead. Without --yes it says what would be lost, and in which volumes. It waits until the volume can be \
served. Afterwards, check the file systems in those volumes.

Example:
  levee node remove host-1 --force && levee node remove host-2 --force && levee volume salvage vm1")]
    Salvage {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
    },
    /// Serve a volume on a node, and wait until it is ready for a virtual machine
    #[command(after_help = "\
A snapshot is attached as VOLUME@NAME, read-only, whether its volume is in use or not. It cannot be deleted while it \
is attached.

Without --node, a volume that is attached stays where it is. If all nodes run on this host, as with `levee up`, the \
meta server spreads volumes over them.

With --node, a volume is taken from a node that is down. A guest that still runs there loses it for good.

Examples:
  levee volume attach vm1
  levee volume attach vm1 --node node-2 --timeout 1m
  levee volume attach vm1@monday        a read-only disk
  levee volume attach vm1 --json        prints volume, node, epoch, socket (a path) and read_only")]
    Attach {
        /// Name of the volume, or VOLUME@NAME of a snapshot
        #[arg(value_parser = values::attachable)]
        name: String,
        /// Node that serves it [default: that of this host if it can, else the meta server picks one]
        #[arg(long, value_parser = values::name)]
        node: Option<String>,
        /// Serve it on the node of this host, or fail
        #[arg(long, conflicts_with = "node")]
        here: bool,
        /// How long to wait until it is served
        #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s")]
        timeout: Duration,
    },
    /// Stop serving a volume, or a snapshot; refused while a guest is connected
    #[command(after_help = "Examples:
  levee volume detach vm1
  levee volume detach vm1@monday")]
    Detach {
        /// Name of the volume, or VOLUME@NAME of a snapshot
        #[arg(value_parser = values::attachable)]
        name: String,
        /// Detach even if a guest is connected
        #[arg(long)]
        force: bool,
    },
    /// Prepare, cancel or finish the live migration of an attached volume to another node
    Migrate(super::migrate::Migrate),
    /// Import a disk image into a new or a detached volume
    Import(VolumeImport),
    /// Export a volume or a snapshot to a disk image; a volume must be detached
    Export(VolumeExport),
    /// Compare all copies of a volume, block by block
    #[command(after_help = "\
A detached volume is attached during the check.

Examples:
  levee volume verify vm1
  levee volume verify vm1 --json        exit status 1 if copies differ")]
    Verify {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        name: String,
        /// How long to wait until the volume is served
        #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s")]
        timeout: Duration,
    },
}

#[derive(Args)]
#[command(after_help = "\
With --from, the volumes are clones of a snapshot or an image: no data is copied, and --size, --copies and \
--min-copies default to those of the snapshot. With --count, the volumes are NAME-1 to NAME-N; `{}` in NAME stands for \
the number.

Examples:
  levee volume create vm1 --size 10G
  levee volume create scratch --size 512M --copies 2 --min-copies 1
  levee volume create db --size 100G --label team=db --protect
  levee volume create payroll --size 10G --encrypt
  levee volume create vm2 --from vm1@monday
  levee volume create vm3 --from debian-12 --size 20G
  levee volume create vm4 --from vm1@monday --repository s3://backups/levee
  levee volume create desk --from golden@v3 --count 1000        desk-1 to desk-1000
  levee volume create 'vm-{}-root' --from golden@v3 --count 10 --first 11")]
pub struct Create {
    /// Name of the volume
    #[arg(value_parser = values::family_name)]
    pub name: String,
    /// Size, such as 10G or 512M: a multiple of 4 KiB
    #[arg(long, value_name = "SIZE", value_parser = values::volume_size)]
    #[arg(required_unless_present = "from", allow_hyphen_values = true)]
    pub size: Option<u64>,
    /// Copies of every block [default: 3, or 2 with two storage nodes]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub copies: Option<u8>,
    /// Copies that must be durable before a write is acknowledged [default: 2, or 1 with a single copy]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub min_copies: Option<u8>,
    /// Place data only on disks of this class [default: all disks]
    #[arg(long, conflicts_with = "from")]
    pub class: Option<Class>,
    /// Encrypt all that is written to it; clones of encrypted snapshots always are
    #[arg(long)]
    pub encrypt: bool,
    /// Volume type, which sets I/O limits [default: that of a clone's parent, else the project's default]
    #[arg(long = "type", value_name = "TYPE", value_parser = values::name)]
    pub volume_type: Option<String>,
    /// Snapshot or image to clone
    #[arg(long, value_name = "VOLUME@NAME|IMAGE", value_parser = values::origin)]
    pub from: Option<SnapshotName>,
    /// Repository in which --from names a backup; the volume can be used while it is restored
    #[arg(long, value_name = "DIR|URL", requires = "from")]
    pub repository: Option<String>,
    #[command(flatten)]
    pub key: super::KeyFile,
    /// Number of volumes
    #[arg(long, value_name = "N", requires = "from", value_parser = count())]
    pub count: Option<u32>,
    /// First number
    #[arg(long, value_name = "NUMBER", default_value_t = 1, requires = "count")]
    pub first: u32,
    /// Who takes over when its node is down: any, none, or nodes, zones and racks, separated by commas [default: none]
    #[arg(long, value_name = "any|GROUP|none")]
    pub failover: Option<String>,
    #[command(flatten)]
    pub marks: super::Marks,
}

impl Create {
    pub fn options(&self) -> VolumeOptions {
        VolumeOptions {
            encrypt: self.encrypt,
            volume_type: self.volume_type.clone(),
            labels: self.marks.labels(),
            protected: self.marks.protect,
            failover: self.failover.clone(),
        }
    }
}

#[derive(Args)]
pub struct Measure {
    /// Attach a detached volume to count the space in use
    #[arg(long)]
    measure: bool,
    /// How long to wait until it is served
    #[arg(long, requires = "measure", value_name = "TIME", value_parser = values::duration, default_value = "30s")]
    timeout: Duration,
}

impl Measure {
    /// How long a volume that is attached for it is waited for; `None`: it is not to be attached.
    pub fn wait(&self) -> Option<Duration> {
        self.measure.then_some(self.timeout)
    }
}

fn count() -> clap::builder::RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(MAX_FAMILY))
}
