//! What the test programs and benchmarks have in common on their command lines.
//!
//! Each run is described by one struct of options, which is also what its program reads from the command line.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use levee_proto::units::parse_size;

/// Where a run has its cluster. Programs that may run at the same time have other defaults.
#[derive(Clone, Debug, Args)]
pub struct Place {
    /// Directory for the files and the cluster; deleted after success
    #[arg(long, default_value = "target/bench")]
    pub dir: PathBuf,
    /// First port of the cluster's daemons; the others follow
    #[arg(long, default_value_t = 18900, value_name = "PORT")]
    pub base_port: u16,
}

/// Seconds, with a fraction or without.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().map_err(|_| format!("'{text}' is no number of seconds"))?;
    Duration::try_from_secs_f64(seconds).map_err(|e| e.to_string())
}

/// A size in memory.
pub fn length(text: &str) -> Result<usize, String> {
    usize::try_from(parse_size(text)?).map_err(|_| format!("'{text}' is too large"))
}

/// Tells whoever waits for a run what it does now.
pub fn say(line: &str) {
    // A closed pipe or terminal must not keep a run from cleaning up.
    let _ = writeln!(std::io::stderr(), "{line}");
}
