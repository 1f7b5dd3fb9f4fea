//! `levee-torture`: verified random load on a vhost-user-blk socket.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Parser;
use levee_harness::options::seconds;
use levee_harness::torture::{Control, Options, run};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Run verified load on a vhost-user-blk socket; this OVERWRITES the volume
///
/// Reads, writes, discards and zeroes random blocks from the start of the volume. Every read is checked, and at the end
/// all data is read back. The load continues when the daemon is killed and restarted on the same socket. Prints one
/// JSON document. Exit status: 0 passed, 1 data was lost or wrong, or something failed or got stuck.
#[derive(Parser)]
#[command(name = "levee-torture", version)]
struct Args {
    #[command(flatten)]
    options: Options,
    /// Seconds to wait after each batch of requests, for a light load
    #[arg(long, value_parser = seconds, value_name = "SECONDS")]
    pause: Option<Duration>,
    /// Create this file once the load is running, and end the load early when it is deleted
    #[arg(long, value_name = "FILE")]
    while_file: Option<PathBuf>,
}

fn main() -> ExitCode {
    match torture(&Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(e) => {
            eprintln!("levee-torture: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn torture(args: &Args) -> Result<bool> {
    let control = args.pause.map(Control::paced).unwrap_or_default();
    let report = std::thread::scope(|scope| {
        let load = scope.spawn(|| run(&args.options, &control));
        let watched = args.while_file.as_ref().map_or(Ok(()), |file| {
            let watched = wait_for_deletion(file, &control, || load.is_finished());
            control.stop();
            watched
        });
        watched.and(load.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })?;
    println!("{}", serde_json::to_string_pretty(&report)?);
    Ok(report.ok())
}

/// Creates the file after the first completion. Returns when it is deleted, or when the run has ended by itself.
fn wait_for_deletion(file: &Path, control: &Control, has_ended: impl Fn() -> bool) -> Result<()> {
    let mut is_created = false;
    while !has_ended() && (!is_created || file.exists()) {
        if !is_created && control.completions() > 0 {
            std::fs::write(file, "").with_context(|| format!("cannot create {}", file.display()))?;
            is_created = true;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
