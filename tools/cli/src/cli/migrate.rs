//! The arguments of `levee volume migrate`.

use crate::values;
use clap::Args;
use std::time::Duration;

#[derive(Args, Debug)]
#[command(after_help = "\
The target opens a socket for the volume, and takes the volume over when the migrated guest runs there, or when a \
block device or NBD client on the target writes to it. Until then the source can continue.

Examples:
  levee volume migrate vm1 --to node-2
  levee volume migrate vm1 --cancel")]
pub struct Migrate {
    /// Name of the volume
    #[arg(value_parser = values::volume)]
    pub name: String,
    /// The target [default: the node on this host]
    #[arg(long, value_name = "NODE", group = "step")]
    pub to: Option<String>,
    /// Leave the volume on the source, unless the target has taken over
    #[arg(long, group = "step")]
    pub cancel: bool,
    /// Give the volume to the target now; the source must have stopped using it
    #[arg(long, group = "step")]
    pub finish: bool,
    /// How long to wait until the target is ready
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s")]
    pub timeout: Duration,
}
