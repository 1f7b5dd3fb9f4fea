//! `levee-faults`: does faults to a cluster under verified load.

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use levee_faults::faults::{FaultOptions, run};
use levee_harness::interrupt;

/// Start a cluster, put volumes under verified load, and inject one or two random faults in each round
///
/// After most rounds, the cluster must recover by itself, all copies are compared, and all data is read back. At the
/// end, the whole cluster is restarted, and all data is read back again. Prints progress and a table on stderr, one
/// JSON document on stdout. Exit status: 0 passed, 1 data was lost or wrong, or something failed or got stuck.
#[derive(Parser)]
#[command(name = "levee-faults", version)]
struct Args {
    #[command(flatten)]
    options: FaultOptions,
}

fn main() -> ExitCode {
    match faults(&Args::parse().options) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("levee-faults: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn faults(options: &FaultOptions) -> Result<bool> {
    interrupt::install()?;
    let report = run(options)?;
    eprintln!("\n{}", report.show());
    println!("{}", serde_json::to_string_pretty(&report)?);
    Ok(report.ok)
}
