//! The grammar of `levee backup`.

use super::node::Class;
use super::{Kept, Listing, Marks, Place, TargetFile};
use crate::values;
use clap::{Args, Subcommand};
use levee_proto::api::SnapshotName;
use std::path::PathBuf;
use std::time::Duration;

/// Where backups are kept.
#[derive(Args)]
pub struct Repository {
    /// Repository of the backups: a directory, or a URL of an object store (see `levee backup init --help`)
    #[arg(long = "repository", env = "LEVEE_REPOSITORY", value_name = "DIR|URL")]
    pub location: String,
    #[command(flatten)]
    pub key: KeyFile,
}

/// The key of a repository that is encrypted.
#[derive(Args)]
pub struct KeyFile {
    /// Key file, if the backups are encrypted
    #[arg(long = "key-file", env = "LEVEE_REPOSITORY_KEY", value_name = "FILE")]
    pub path: Option<PathBuf>,
}

#[derive(Subcommand)]
pub enum Backup {
    /// Create a repository for backups, in an empty directory or under an unused prefix of an object store
    #[command(after_help = "\
Credentials come from the usual environment variables:
  s3://BUCKET/PREFIX        AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY,
                            AWS_CA_BUNDLE; or ~/.aws and AWS_PROFILE
  oss://BUCKET/PREFIX       OSS_ENDPOINT, ALIBABA_CLOUD_ACCESS_KEY_ID, ALIBABA_CLOUD_ACCESS_KEY_SECRET
  swift://CONTAINER/PREFIX  OS_STORAGE_URL, OS_AUTH_TOKEN (`swift auth` prints them), OS_CACERT
  sftp://USER@HOST/PATH     none: `ssh USER@HOST` must work without a password prompt

With --key-file, backups are encrypted before they leave this machine. The file is created if it is missing. Keep a \
copy of it elsewhere: without it, no backup can be read.

Examples:
  levee backup init /srv/backups
  levee backup init s3://backups/levee --key-file /etc/levee/backup.key
  export LEVEE_REPOSITORY=s3://backups/levee     for all other commands")]
    Init {
        #[arg(value_name = "DIR|URL")]
        location: String,
        #[command(flatten)]
        key: KeyFile,
    },
    /// Back up a snapshot
    #[command(after_help = "\
Only changes since the newest backup of the volume are read, as long as the snapshot of that backup exists. Data that \
the repository already holds, from any volume, is not stored again, so an interrupted backup resumes. The volume may \
be in use. This runs on a machine with a storage daemon.

Examples:
  levee snapshot create vm1@monday
  levee backup create vm1@monday --repository /srv/backups
  levee backup create vm1@monday --as-image golden")]
    Create {
        /// Volume and name of the snapshot
        #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
        name: SnapshotName,
        /// Store it as an image template, under the name IMAGE@image
        #[arg(long, value_name = "IMAGE", value_parser = values::volume)]
        as_image: Option<String>,
        /// Read and upload everything, relying on nothing that the repository holds
        #[arg(long)]
        full: bool,
        /// Read at most this much of the volume per second [default: as fast as possible]
        #[arg(long, value_name = "RATE", value_parser = values::rate)]
        rate: Option<u64>,
        #[command(flatten)]
        repository: Repository,
        #[command(flatten)]
        place: Place,
    },
    /// Take snapshots of volumes, back them up, and delete those that no --keep option selects; for timers
    #[command(after_help = "\
Other backups and snapshots are not deleted. The snapshot of each repository's newest backup is kept, so that the next \
one reads only the changes. `levee backup clean` frees space in the repository.

With --scheduled, it makes the backups that are due for schedules (`levee schedule create --backup`), and reports the \
result to the cluster. levee-backup.timer runs this every minute.

Examples:
  levee backup run vm1 vm2 --keep-daily 7 --keep-weekly 4
  levee backup run --scheduled")]
    Run {
        /// Names of volumes
        #[arg(value_name = "VOLUME", value_parser = values::volume)]
        #[arg(required_unless_present = "scheduled", requires = "Kept")]
        volumes: Vec<String>,
        /// Make the backups that are due for the cluster's schedules
        #[arg(long, conflicts_with_all = ["volumes", "Kept"])]
        scheduled: bool,
        #[command(flatten)]
        keep: Kept,
        /// Read at most this much of a volume per second [default: as fast as possible]
        #[arg(long, value_name = "RATE", value_parser = values::rate)]
        rate: Option<u64>,
        #[command(flatten)]
        repository: Repository,
        #[command(flatten)]
        place: Place,
    },
    /// List the backups of a repository
    #[command(after_help = "\
READ is the data read from the volume, ADDED the compressed data added to the repository.

Example:
  levee backup list --repository /srv/backups")]
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        repository: Repository,
        #[command(flatten)]
        how: Listing,
    },
    /// Restore a backup to a new or existing volume, in this cluster or another
    #[command(after_help = "\
The volume can be used when the command is done. This runs on a machine with a storage daemon.

With --lazy, the volume can be used at once: data is fetched when it is read, the rest in the background. The storage \
daemons then read the repository: it must be an object store for which they have credentials \
(/etc/levee/repository.env), or a directory shared by all hosts.

The volume gets the type and encryption of the original; --same-settings adds the rest. --all rebuilds a site: it \
creates missing projects and types too, and skips volumes that exist.

With --overwrite, the volume exists and is detached. It keeps its identity and settings, grows if the backup is \
larger, and its former content stays in a snapshot before-restore-TIME. After an interruption it cannot be attached \
until you repeat the command or roll back to that snapshot.

Exit status: 1 if anything is not restored, also with --partial.

Examples:
  levee backup restore vm1@monday vm2 --repository /srv/backups
  levee backup restore vm1@monday vm1 --overwrite
  levee backup restore vm1@monday vm2 --lazy --repository s3://backups/levee
  levee backup restore vm1@monday test-{} --lazy --count 100
  levee backup restore vm1@monday test --copies 1
  levee backup restore --all --lazy")]
    Restore(Box<Restore>),
    /// Write a backup to a raw or qcow2 file, a device or a pipe; this needs no cluster
    #[command(after_help = "\
All data is verified. If any is damaged, no file is created; a device or a pipe has received a part.

Examples:
  levee backup export vm1@monday vm1.qcow2 --repository /srv/backups
  levee backup export vm1@monday - --repository /srv/backups | zstd >vm1.raw.zst
  levee backup export vm1@monday vm1.raw --repository s3://backups/levee --key-file backup.key")]
    Export {
        /// Volume and name of the snapshot that was backed up
        #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
        name: SnapshotName,
        #[command(flatten)]
        target: TargetFile,
        #[command(flatten)]
        repository: Repository,
    },
    /// Restore a backup to an image in advance
    #[command(after_help = "\
The image can be cloned at once; with --wait, the command ends when all of its data is in the cluster. To copy an \
image from another cluster, run `levee backup create NAME@image` there and `levee backup preheat NAME@image` here. \
`levee image delete` frees the space. The storage daemons read the repository, as with `restore --lazy`.

Examples:
  levee backup preheat debian13@image --wait --repository s3://backups/levee
  levee volume create vm1 --from debian13
  levee backup preheat vm1@monday golden --copies 5")]
    Preheat(Preheat),
    /// Check backups for missing or damaged data
    #[command(after_help = "\
Damage is recorded in the repository, so that the next backup of each volume stores that data again.

Exit status: 0 all can be restored, 1 data is missing or damaged.

Examples:
  levee backup verify --repository /srv/backups     all of them
  levee backup verify vm1@monday")]
    Verify {
        /// Volume and name of the snapshot [default: all backups]
        #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
        names: Vec<SnapshotName>,
        #[command(flatten)]
        repository: Repository,
    },
    /// Delete backups; data that others share is kept
    #[command(after_help = "\
`levee backup clean` frees their space. If S3 Object Lock still protects one of them, none is deleted.

Example:
  levee backup delete vm1@monday vm1@tuesday --repository /srv/backups")]
    Delete {
        /// Volume and name of the snapshot
        #[arg(value_name = "VOLUME@NAME", required = true, value_parser = values::snapshot)]
        names: Vec<SnapshotName>,
        #[command(flatten)]
        repository: Repository,
    },
    /// Delete data that no backup references
    #[command(after_help = "\
A run marks unreferenced data. A later run deletes it, if the grace period has passed and it is still unreferenced. No \
backup can be made meanwhile.

Examples:
  levee backup clean --repository /srv/backups
  levee backup clean --grace 0s; levee backup clean --grace 0s     frees the space now")]
    Clean {
        /// Least time between marking data and deleting it
        #[arg(long, value_name = "PERIOD", value_parser = values::duration, default_value = "12h")]
        grace: Duration,
        /// Clean even if the repository lists no backups
        #[arg(long)]
        allow_empty: bool,
        /// Count backups as deleted whose files have disappeared
        #[arg(long)]
        allow_missing: bool,
        #[command(flatten)]
        repository: Repository,
    },
}

#[derive(Args)]
pub struct Preheat {
    /// Volume and name of the snapshot that was backed up
    #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
    pub name: SnapshotName,
    /// Name of the image [default: VOLUME if an image was backed up, else VOLUME-NAME]
    #[arg(value_parser = values::volume)]
    pub image: Option<String>,
    /// Copies of every block: more can serve more readers [default: 3, or 2 with two storage nodes]
    #[arg(long, visible_alias = "replicas", value_parser = clap::value_parser!(u8).range(1..=5))]
    pub copies: Option<u8>,
    /// Wait until all data is in the cluster
    #[arg(long)]
    pub wait: bool,
    /// How long to wait
    #[arg(long, requires = "wait", value_name = "TIME", value_parser = values::duration, default_value = "24h")]
    pub timeout: Duration,
    #[command(flatten)]
    pub repository: Repository,
}

#[derive(Args)]
pub struct Restore {
    /// Volume and name of the snapshot that was backed up
    #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot, required_unless_present = "all")]
    pub name: Option<SnapshotName>,
    /// Name of the volume
    #[arg(value_parser = values::family_name, required_unless_present = "all")]
    pub volume: Option<String>,
    /// Replace the content of an existing volume, after taking a snapshot of it
    #[arg(long, conflicts_with_all = [
        "all", "same_settings", "size", "copies", "min_copies", "lazy", "count", "class", "encrypt", "volume_type",
        "failover", "Marks",
    ])]
    pub overwrite: bool,
    /// Restore the newest backup of every volume and image, under its name and with its settings
    #[arg(long, conflicts_with_all = ["name", "volume", "count", "size"])]
    pub all: bool,
    /// Take copies, class, labels, protection, failover and limits from the backup, unless an option sets them
    #[arg(long)]
    pub same_settings: bool,
    /// Restore what is left of a damaged backup, and list the ranges that are zeros instead
    #[arg(long, conflicts_with = "lazy")]
    pub partial: bool,
    /// Size of the volume [default: that of the backup, which is also the least]
    #[arg(long, value_name = "SIZE", value_parser = values::whole_blocks)]
    pub size: Option<u64>,
    /// Copies of every block [default: 3, or 2 with two storage nodes]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub copies: Option<u8>,
    /// Copies that must be durable before a write is acknowledged [default: 2, or 1 with a single copy]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub min_copies: Option<u8>,
    /// Return at once: the volume is restored while it is in use
    #[arg(long)]
    pub lazy: bool,
    /// Number of volumes, for which the backup is fetched once; `{}` in the name stands for the number
    #[arg(long, requires = "lazy")]
    pub count: Option<u32>,
    /// First number
    #[arg(long, value_name = "NUMBER", default_value_t = 1, requires = "count")]
    pub first: u32,
    /// Place data only on disks of this class [default: all disks]
    #[arg(long, conflicts_with = "lazy")]
    pub class: Option<Class>,
    /// Encrypt the volume; it always is if the original was
    #[arg(long)]
    pub encrypt: bool,
    /// Volume type [default: that of the original if this cluster has it, else the project's default]
    #[arg(long = "type", value_name = "TYPE", value_parser = values::name)]
    pub volume_type: Option<String>,
    /// Who takes over when its node is down: any, none, or nodes, zones and racks, separated by commas [default: none]
    #[arg(long, value_name = "any|GROUP|none")]
    pub failover: Option<String>,
    #[command(flatten)]
    pub marks: Marks,
    #[command(flatten)]
    pub repository: Repository,
    #[command(flatten)]
    pub place: Place,
}
