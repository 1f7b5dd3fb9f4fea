//! The grammar of `levee support-bundle`.

use crate::init::CONFIG_DIR;
use crate::values;
use clap::Args;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args)]
#[command(after_help = "\
The archive has status, doctor, versions, lists, events, the daemons' metrics, and this host's configuration and \
logs: at most 4 MiB of each, and 64 MiB in all. What cannot be reached or read is left out, and index.txt says why. \
For the logs, run it as root, on each host that has a problem.

Files with credentials are not included, and tokens, keys and passwords are removed from all text. Names, labels and \
addresses remain. It has no data of volumes.

Examples:
  levee support-bundle
  levee support-bundle /tmp/host-1.tar.gz")]
pub struct SupportBundle {
    /// New file for the archive [default: levee-support-TIME.tar.gz]
    pub file: Option<PathBuf>,
    /// Directory with the configuration of this host
    #[arg(long, value_name = "DIR", default_value = CONFIG_DIR)]
    pub config: PathBuf,
    /// How long to wait for each command, and for all metrics
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s")]
    pub timeout: Duration,
}
