//! The grammar of `levee replication` and `levee replicator`.

use super::Listing;
use super::transfer::Place;
use crate::values;
use clap::{Args, Subcommand, ValueEnum};
use levee_proto::api::{MAX_INTERVAL_S, MIN_INTERVAL_S, MIN_REPLICATION_RATE, PromotedContent};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand)]
pub enum Replication {
    /// Replicate volumes to another cluster, consistently with each other
    #[command(after_help = "\
`levee replicator` must run at both sites. The other site creates the group, and volumes with the same names.

Examples:
  levee replication create db db-data db-wal --peer site-b.example:7470
  levee replication create web web-1 --peer site-b.example:7470 --interval 5m --rate 20M")]
    Create {
        #[command(flatten)]
        group: Group,
        /// 1 to 64 volumes
        #[arg(value_name = "VOLUME", required = true, value_parser = values::volume)]
        volumes: Vec<String>,
        /// A replicator of the other site; may be repeated
        #[arg(long, value_name = "HOST:PORT", required = true, value_parser = values::peer)]
        peer: Vec<String>,
        #[command(flatten)]
        settings: GroupSettings,
    },
    /// List the groups, their roles and their lag
    #[command(visible_alias = "ls")]
    List(Listing),
    /// Show a group
    Show {
        #[command(flatten)]
        group: Group,
        /// Also count the space that only its recovery points take
        #[arg(long)]
        usage: bool,
    },
    /// Change the peers or the settings of a group
    Set {
        #[command(flatten)]
        group: Group,
        /// A replicator of the other site; may be repeated, and replaces all earlier ones
        #[arg(long, value_name = "HOST:PORT", value_parser = values::peer)]
        peer: Vec<String>,
        #[command(flatten)]
        settings: GroupSettings,
    },
    /// Add volumes to a group, at the primary site
    Add(Members),
    /// Remove volumes from a group, at the primary site; they remain at both sites as ordinary volumes
    Remove(Members),
    /// Delete a group at this site; its volumes become ordinary ones
    #[command(after_help = "Examples:
  levee replication delete db                    at the primary site
  levee replication delete db --delete-volumes   then at the standby site")]
    Delete {
        #[command(flatten)]
        group: Group,
        /// Move the volumes to the trash; refused at the primary site
        #[arg(long)]
        delete_volumes: bool,
    },
    /// Start a cycle now, and wait until the standby has all earlier writes
    Sync(Waiting),
    /// Compare the data of both sites by checksums, while replication continues
    #[command(
        after_help = "Run it at the primary. It fails if anything differs.\n\nExample:\n  levee replication verify db"
    )]
    Verify(Waiting),
    /// Compare volumes by checksums, and overwrite what differs at the standby
    #[command(after_help = "Run it at the primary.\n\nExample:\n  levee replication resync db db-data")]
    Resync(Members),
    /// Use existing volumes of this site as the standbys, so that only differences are sent
    #[command(after_help = "\
Run it at the standby, after the group has got volumes with these names at the primary. They must be detached, and \
their present data is kept in snapshots.

Example:
  levee replication adopt db db-data")]
    Adopt(Members),
    /// Begin a planned switch: refuse attachments, and wait until the standby has everything
    #[command(after_help = "\
The volumes must be detached. Afterwards, run `levee replication promote` at the other site.

Example:
  levee replication demote db")]
    Demote(Waiting),
    /// Make this site the primary
    #[command(after_help = "Examples:
  levee replication promote db           after `levee replication demote db` at the other site
  levee replication promote db --force   the other site is lost")]
    Promote {
        #[command(flatten)]
        group: Group,
        /// Use the newest recovery point, without the other site's later writes
        #[arg(long)]
        force: bool,
        /// What a standby shows if a salvage or a recovery has put its recovery points in doubt
        #[arg(long, value_enum, requires = "force")]
        content: Option<Content>,
    },
    /// Make one of two primaries, or a suspended site, the standby; its data is kept in snapshots
    #[command(after_help = "The volumes must be detached.\n\nExample:\n  levee replication rejoin db")]
    Rejoin {
        #[command(flatten)]
        group: Group,
        /// How long to wait until this site has heard of the other one's promotion
        #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s")]
        timeout: Duration,
    },
    /// Clone the newest recovery point for a drill, while replication continues
    #[command(after_help = "Example:\n  levee replication test db    creates db-data-drill and db-wal-drill")]
    Test {
        #[command(flatten)]
        group: Group,
        /// The clones are named VOLUME-SUFFIX
        #[arg(long, default_value = "drill", value_parser = values::name)]
        suffix: String,
    },
    /// Create the certificates with which a site's replicators authenticate
    #[command(after_help = "\
The first run creates a CA in DIR. Copy DIR/SITE to that site's replicator hosts, and keep DIR/ca-key.pem offline.

Example:
  levee replication certificates pki site-a site-a.example 10.0.0.1")]
    Certificates {
        /// Directory of the CA
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// Name of the directory for the site's files
        #[arg(value_parser = values::name)]
        site: String,
        /// Names and IP addresses by which other sites reach it
        #[arg(value_name = "ADDRESS", required = true)]
        addresses: Vec<String>,
    },
}

#[derive(Args)]
pub struct Group {
    /// Name of the replication group
    #[arg(value_name = "GROUP", value_parser = values::name)]
    pub name: String,
}

#[derive(Args)]
pub struct Members {
    #[command(flatten)]
    pub group: Group,
    #[arg(value_name = "VOLUME", required = true, value_parser = values::volume, help = "Names of volumes")]
    pub volumes: Vec<String>,
}

#[derive(Args)]
pub struct Waiting {
    #[command(flatten)]
    pub group: Group,
    /// How long to wait; replication continues after that
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "1h")]
    pub timeout: Duration,
}

#[derive(Args)]
pub struct GroupSettings {
    /// Time between recovery points, 5s to 1d [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    interval: Option<Duration>,
    /// Bytes per second before compression, at least 64K; 0: no limit [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = rate)]
    pub rate: Option<u64>,
    /// Copies of the volumes that the standby creates [default: as here]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=5))]
    pub standby_copies: Option<u8>,
}

impl GroupSettings {
    pub fn interval_seconds(&self) -> Result<Option<u64>, String> {
        match self.interval.map(|interval| interval.as_secs()) {
            None | Some(MIN_INTERVAL_S..=MAX_INTERVAL_S) => Ok(self.interval.map(|interval| interval.as_secs())),
            Some(_) => Err("--interval must be 5s to 1d".into()),
        }
    }
}

pub fn rate(text: &str) -> Result<u64, String> {
    match if text.trim() == "0" { 0 } else { values::rate(text)? } {
        1..MIN_REPLICATION_RATE => Err("use at least 64K, or 0 for no limit".into()),
        rate => Ok(rate),
    }
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Content {
    /// The newest recovery point that the cluster still has
    Point,
    /// What the volumes hold now, which may be part of a transfer
    Current,
}

impl From<Content> for PromotedContent {
    fn from(content: Content) -> PromotedContent {
        match content {
            Content::Point => PromotedContent::Point,
            Content::Current => PromotedContent::Current,
        }
    }
}

#[derive(Args)]
#[command(after_help = "\
Runs until it is interrupted, on a host with a storage daemon, with a token of the role operator. It serves all \
replication groups of its cluster, in both directions. A site may run one on each of several hosts.

Example:
  levee replicator --listen 0.0.0.0:7470 --advertise site-a.example:7470 --tls-certificates /etc/levee/replication")]
pub struct Replicator {
    /// Where to accept the replicators of other sites
    #[arg(long, value_name = "IP:PORT", value_parser = levee_options::socket_address)]
    pub listen: SocketAddr,
    /// Where other sites reach a replicator of this one; may be repeated [default: --listen]
    #[arg(long, value_name = "HOST:PORT", value_parser = values::peer)]
    pub advertise: Vec<String>,
    /// Directory with the site's files from `levee replication certificates`
    #[arg(long, value_name = "DIR", default_value = "/etc/levee/replication")]
    pub tls_certificates: PathBuf,
    #[command(flatten)]
    pub place: Place,
}
