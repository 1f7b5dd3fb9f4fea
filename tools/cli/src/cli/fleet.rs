//! The grammar of `levee fleet`.

use super::listing::Listing;
use super::replication::rate;
use super::volume::Create;
use crate::values;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args)]
#[command(after_help = "\
The file has a table for each cluster:

  [[cluster]]
  name = \"east\"
  meta = [\"https://10.0.0.1:7400\"]
  token-file = \"east.token\"
  replicators = [\"10.0.0.1:7470\"]
  labels = { region = \"eu\" }")]
pub struct Fleet {
    /// The list of clusters
    #[arg(long, global = true, value_name = "FILE", env = "LEVEE_FLEET", default_value = "/etc/levee/fleet.toml")]
    pub file: PathBuf,
    #[command(subcommand)]
    pub command: FleetCommand,
}

#[derive(Subcommand)]
pub enum FleetCommand {
    /// Show the health and the space of every cluster
    #[command(
        after_help = "Exit status: 0 all clusters have responded, 1 otherwise.\n\nExample:\n  levee fleet status"
    )]
    Status(Listing),
    /// Find volumes in all clusters
    #[command(
        after_help = "Exit status: 0 all clusters have responded, 1 otherwise.\n\nExample:\n  levee fleet find 'db-*'"
    )]
    Find {
        /// Name of a volume; a `*` at its end matches any text
        pattern: String,
        #[command(flatten)]
        how: Listing,
    },
    /// Create a volume in the healthy cluster that is least provisioned; a clone stays with its parent
    #[command(after_help = "Example:\n  levee fleet create vm1 --size 100G --where region=eu")]
    Create {
        #[command(flatten)]
        volume: Box<Create>,
        /// Consider only clusters with this label; may be repeated
        #[arg(long = "where", value_name = "KEY=VALUE", value_parser = label)]
        labels: Vec<(String, String)>,
    },
    /// Move a volume to another cluster; it is copied while its guest runs
    #[command(after_help = "\
When the copy has caught up, the command waits until the volume is detached, switches to the other cluster, and puts \
the source into the trash. If it is interrupted, run it again. Both clusters need `levee replicator`.

Examples:
  levee fleet move vm1 --to west
  levee fleet move vm1 --to west --detach --attach node-4
  levee fleet move vm1 --to west --abort")]
    Move(Move),
}

#[derive(Args)]
pub struct Move {
    /// Name of the volume
    #[arg(value_parser = values::volume)]
    pub name: String,
    /// The cluster to move it to
    #[arg(long, value_name = "CLUSTER", value_parser = values::name)]
    pub to: String,
    /// Detach the volume when the copy has caught up, even from a guest that runs
    #[arg(long)]
    pub detach: bool,
    /// Attach it to this node of the new cluster afterwards
    #[arg(long, value_name = "NODE", value_parser = values::name)]
    pub attach: Option<String>,
    /// Bytes per second of the copy; 0: no limit [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = rate)]
    pub rate: Option<u64>,
    /// How long to wait for each step; the copy continues after that
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "1d")]
    pub timeout: Duration,
    /// End an unfinished move, and delete the copy
    #[arg(long, conflicts_with_all = ["detach", "attach", "rate"])]
    pub abort: bool,
}

fn label(text: &str) -> Result<(String, String), String> {
    match values::label(text)? {
        (key, Some(value)) => Ok((key, value)),
        (_, None) => Err("use KEY=VALUE".into()),
    }
}
