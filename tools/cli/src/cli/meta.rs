//! The grammar of `levee meta`.

use super::{KeyFile, Listing, Repository};
use crate::values;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand)]
pub enum Meta {
    /// Show the meta servers: roles and problems
    #[command(visible_alias = "ls")]
    List(Listing),
    /// Print a token with which a meta server can join once
    #[command(after_help = "\
Example, on the host of the new meta server:
  levee meta token 4 | install -m 0600 -o levee-meta /dev/stdin /etc/levee/levee-metad.credentials")]
    Token {
        /// Its number
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        /// How long the token can be used, at most 7d [default: 1h]
        #[arg(long, value_name = "PERIOD", value_parser = values::seconds)]
        expires: Option<u64>,
    },
    /// Add a meta server and wait until it is a voter
    #[command(after_help = "\
Start the new meta server first, with an empty directory and a token from `levee meta token`:
  levee-metad --id 4 --listen 10.0.0.4:7400 --dir /var/lib/levee/meta --join https://10.0.0.1:7400 \\
    --credentials /etc/levee/levee-metad.credentials

It joins by itself. Use this command to wait for that, or to add it if its --join was wrong.

Example:
  levee meta add https://10.0.0.4:7400")]
    Add {
        /// Where it listens: https://HOST:PORT
        #[arg(value_parser = values::url)]
        url: String,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Remove a meta server; its process exits by itself
    #[command(after_help = "\
Refused if the remaining meta servers would have no reachable majority.

Example:
  levee meta remove 2")]
    Remove {
        /// Its number: `levee meta list` shows it
        id: u64,
        /// Proceed without a reachable majority
        #[arg(long)]
        force: bool,
    },
    /// Transfer leadership to another meta server
    #[command(after_help = "\
Changes wait for about two seconds; attached volumes are not affected.

Example:
  levee meta lead 2")]
    Lead {
        /// Its number: `levee meta list` shows it
        id: u64,
    },
    /// Re-add a meta server that lost its data directory, and wait until it is a voter
    #[command(after_help = "\
For a meta server whose disk or host was replaced. Start it with its old number, an empty directory and a token \
from `levee meta token` first.

Examples:
  levee meta replace 2
  levee meta replace 2 --url https://10.0.0.9:7400     at a new address")]
    Replace {
        /// Its number
        id: u64,
        /// Where it listens now [default: unchanged]
        #[arg(long, value_parser = values::url)]
        url: Option<String>,
        /// Proceed without a reachable majority
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Save the meta servers' state in a file or a repository, while they run
    #[command(after_help = "\
If all meta servers are lost, `levee-metad recover --from FILE` restores it. The file holds the private key of the \
CA: whoever can read it controls the cluster.

Examples:
  levee meta backup /mnt/safe/metadata.backup
  levee meta backup --repository s3://backups/meta --key-file meta.key")]
    Backup(MetaBackup),
    /// Copy a metadata backup from a repository to a file; this needs no cluster
    #[command(after_help = "\
Example:
  levee meta fetch-backup metadata.backup --repository s3://backups/meta --key-file meta.key")]
    FetchBackup(FetchMetaBackup),
    /// Stop warning about overdue metadata backups, until the next one is made
    #[command(after_help = "\
No backup is deleted.

Example:
  levee meta forget-backup")]
    ForgetBackup,
    /// After a recovery from a metadata backup, stop waiting for nodes that have not registered
    #[command(after_help = "\
Start all nodes with all their disks first. Data that only other nodes hold reads as zeros afterwards.

Example:
  levee meta confirm-nodes")]
    ConfirmNodes,
    /// List the volumes that are on disks, but newer than the recovered state
    #[command(after_help = "\
Disks record neither names nor sizes. Ids are in order of creation, and SIZE reaches to the end of the last chunk.

Example:
  levee meta unknown-volumes")]
    UnknownVolumes(Listing),
    /// Give an unknown volume a name, so that it can be used again
    #[command(after_help = "\
Give the size and the copies that it had, if you know them. Its snapshots are lost. If it was a clone, inherited \
blocks read as zeros; if it was encrypted, its data is unreadable.

Example:
  levee meta adopt-volume 17 vm1 --size 10G")]
    AdoptVolume(Adoption),
    /// Delete the copies of an unknown volume
    #[command(after_help = "\
The volume does not go to the trash.

Example:
  levee meta free-volume 17")]
    FreeVolume {
        /// Its id: `levee meta unknown-volumes` shows it
        id: u64,
    },
}

#[derive(Args)]
pub struct Adoption {
    /// Its id: `levee meta unknown-volumes` shows it
    pub id: u64,
    /// Its new name
    #[arg(value_parser = values::volume)]
    pub name: String,
    /// The size that it had [default: as listed]
    #[arg(long, value_parser = values::volume_size)]
    pub size: Option<u64>,
    /// The copies that it had [default: as listed]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub copies: Option<u8>,
    /// The copies that its writes waited for [default: 2, or 1 with a single copy]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub min_copies: Option<u8>,
}

#[derive(Args)]
pub struct FetchMetaBackup {
    /// The file, for `levee-metad recover --from`; it must not exist
    pub file: PathBuf,
    #[command(flatten)]
    pub repository: Repository,
    /// The cluster's id, if the repository has metadata backups of several
    #[arg(long, value_name = "UUID")]
    pub cluster_id: Option<uuid::Uuid>,
}

#[derive(Args)]
pub struct MetaBackup {
    /// The file; an earlier backup of this cluster is replaced
    #[arg(required_unless_present = "repository", conflicts_with = "repository")]
    pub file: Option<PathBuf>,
    /// Save it in this repository instead (see `levee backup init --help`)
    #[arg(long, value_name = "DIR|URL")]
    pub repository: Option<String>,
    #[command(flatten)]
    pub key: KeyFile,
    /// Accept a repository that is not encrypted, although its readers could control the cluster
    #[arg(long)]
    pub allow_unencrypted: bool,
}

#[derive(Args)]
pub struct Waiting {
    /// How long to wait until it is a voter
    #[arg(long, default_value = "10m", value_name = "TIME", value_parser = values::duration)]
    pub timeout: Duration,
}
