//! Measures an existing cluster with a scratch volume, which is deleted afterwards, also after a failure or a signal.
//!
//! No other volume is touched: the name is random, and creating a volume never replaces one.

mod jobs;
mod space;

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use levee_harness::cluster::Attached;
use levee_harness::command::program;
use levee_harness::interrupt;
use levee_harness::options::say;
use levee_proto::api::{DiskInfo, VolumeInfo};
use levee_proto::units::parse_size;
use serde::Serialize;

use jobs::{Engine, Measured};

/// One request of the largest job for each slot of its queue.
const MIN_SIZE: u64 = 8 << 20;

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Run this on a host with a storage daemon. It finds the cluster and the token as `levee` does.

Examples:
  levee-bench cluster
  levee-bench cluster --size 100G --time 60 -- --encrypt --class ssd")]
pub struct ScratchOptions {
    /// Size of the scratch volume, which is written once before the measurements
    #[arg(long, default_value = "1G", value_parser = size, value_name = "SIZE")]
    pub size: u64,
    /// Seconds of each job
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..), value_name = "SECONDS")]
    pub time: u32,
    /// Node that serves the volume [default: the one on this host]
    #[arg(long)]
    pub node: Option<String>,
    /// Directory of a local cluster started by `levee up`
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// A fio with the libblkio engine [default: the one in PATH if it has that, else the built-in load generator]
    #[arg(long, value_name = "PROGRAM")]
    pub fio: Option<PathBuf>,
    /// Print one JSON document
    #[arg(long)]
    pub json: bool,
    /// Further options of `levee volume create`
    #[arg(last = true, value_name = "VOLUME_OPTION")]
    pub volume_options: Vec<String>,
}

fn size(text: &str) -> Result<u64, String> {
    let size = parse_size(text)?;
    if size >= MIN_SIZE && size.is_multiple_of(1 << 20) {
        Ok(size)
    } else {
        Err(format!("the size must be whole MiB, at least {}", MIN_SIZE >> 20))
    }
}

#[derive(Serialize)]
pub struct Report {
    generator: String,
    node: String,
    jobs: Vec<Measured>,
}

impl Report {
    pub fn table(&self) -> String {
        let line = |Measured { job, iops, mib_per_s, p50_us, p99_us }: &Measured| {
            format!("{job:<16}{iops:>10.0}{mib_per_s:>10.1}{p50_us:>10.0}{p99_us:>10.0}\n")
        };
        let lines: String = self.jobs.iter().map(line).collect();
        format!("{} on {}\n{:<16}      IOPS     MiB/s    p50 us    p99 us\n{lines}", self.generator, self.node, "job")
    }
}

pub fn run(options: &ScratchOptions) -> Result<Report> {
    interrupt::install()?;
    let engine = Engine::choose(options.fio.as_deref())?;
    let name = format!("levee-bench-{}", &uuid::Uuid::new_v4().simple().to_string()[..12]);
    let size = options.size.to_string();
    let extra = options.volume_options.iter().map(String::as_str);
    ensure!(!extra.clone().any(|option| option.starts_with("--count")), "--count would create more than one volume");
    let create: Vec<_> = ["volume", "create", &name, "--size", &size].into_iter().chain(extra).collect();
    let volume: VolumeInfo = serde_json::from_slice(&levee(options, &create)?)
        .with_context(|| format!("`levee {}` printed no volume", create.join(" ")))?;
    say(&format!("created the scratch volume {name}"));
    let report = check_space(options, &volume).and_then(|()| measure(options, &engine, &name));
    // If one of these fails, the deletion says why.
    let _ = levee(options, &["volume", "detach", &name, "--force"]);
    if volume.protected {
        let _ = levee(options, &["volume", "unprotect", &name]);
    }
    match levee(options, &["volume", "delete", "--purge", &name]) {
        Ok(_) => report,
        Err(e) => {
            say(&report.map_or_else(|e| format!("{e:#}"), |report| report.table()));
            Err(e.context(format!("the scratch volume is left: run `levee volume delete --purge {name}`")))
        }
    }
}

fn check_space(options: &ScratchOptions, volume: &VolumeInfo) -> Result<()> {
    let printed = match levee(options, &["disk", "list"]) {
        Err(e) if e.is::<Forbidden>() => {
            say("this token may not list the disks, so their free space is not checked");
            return Ok(());
        }
        printed => printed?,
    };
    let disks: Vec<DiskInfo> = serde_json::from_slice(&printed).context("the list of disks is not understood")?;
    space::check(&disks, volume.size, volume.copies, volume.class)
}

fn measure(options: &ScratchOptions, engine: &Engine, name: &str) -> Result<Report> {
    let place = options.node.as_deref().map_or(vec!["--here"], |node| vec!["--node", node]);
    let printed = levee(options, &[&["volume", "attach", name][..], &place].concat())?;
    let Attached { node, socket, .. } = serde_json::from_slice(&printed).context("the attachment is not understood")?;
    ensure!(socket.exists(), "{} is not on this host: run this on the host of {node}", socket.display());
    let jobs = engine.run(&socket, options.size, options.time);
    interrupt::check()?;
    Ok(Report { generator: engine.name(), node, jobs: jobs? })
}

#[derive(Debug)]
struct Forbidden(String);

impl std::fmt::Display for Forbidden {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns what it prints.
fn levee(options: &ScratchOptions, arguments: &[&str]) -> Result<Vec<u8>> {
    let mut command = Command::new(program("levee").unwrap_or_else(|_| "levee".into()));
    command.args(["--json", "--yes"]).args(options.dir.iter().flat_map(|dir| ["--dir".into(), dir.clone()]));
    // In a process group of its own, Ctrl-C cannot leave it open whether the volume exists.
    let output = command.args(arguments).process_group(0).stdin(Stdio::null()).output().context("cannot run levee")?;
    let said = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        return Ok(output.stdout);
    }
    let message = format!("`levee {}` failed: {}", arguments.join(" "), said.trim());
    let document: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    if document["error"]["kind"] == "forbidden" {
        bail!(Forbidden(message));
    }
    bail!(message)
}
