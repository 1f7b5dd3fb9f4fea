//! Runs the jobs of `perf/fio/` on a vhost-user socket: with fio's libblkio engine, or with the built-in generator.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use levee_harness::interrupt;
use levee_harness::load::Pattern::{self, Mixed, Randread, Randwrite, Read, Write};
use levee_harness::load::{self, LoadOptions, Until};
use levee_harness::options::say;
use serde::Serialize;
use serde_json::Value;

const FILL: &str = include_str!("../../../fio/fill.fio");
const FILES: [&str; 3] = [
    include_str!("../../../fio/random.fio"),
    include_str!("../../../fio/sequential.fio"),
    include_str!("../../../fio/mixed.fio"),
];
/// The jobs of those files: name, pattern, KiB and depth.
const JOBS: [(&str, Pattern, usize, usize); 7] = [
    ("randwrite-qd1", Randwrite, 4, 1),
    ("randwrite-qd32", Randwrite, 4, 32),
    ("randread-qd1", Randread, 4, 1),
    ("randread-qd32", Randread, 4, 32),
    ("write", Write, 128, 8),
    ("read", Read, 128, 8),
    ("mixed-70-30", Mixed, 4, 32),
];
/// How often a running job looks for a signal.
const SIGNAL_POLL: Duration = Duration::from_millis(50);

#[derive(Serialize)]
pub struct Measured {
    pub job: String,
    pub iops: f64,
    pub mib_per_s: f64,
    pub p50_us: f64,
    pub p99_us: f64,
}

pub enum Engine {
    Fio { program: PathBuf, version: String },
    BuiltIn,
}

impl Engine {
    pub fn choose(named: Option<&Path>) -> Result<Engine> {
        let program = named.unwrap_or(Path::new("fio"));
        let printed = |option| {
            let output = Command::new(program).arg(option).stdin(Stdio::null()).output();
            output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_string()).unwrap_or_default()
        };
        if printed("--enghelp").lines().any(|engine| engine.trim() == "libblkio") {
            return Ok(Engine::Fio { program: program.into(), version: printed("--version") });
        }
        ensure!(named.is_none(), "{} is not a fio with the libblkio engine", program.display());
        say("found no fio with the libblkio engine: using the built-in load generator");
        Ok(Engine::BuiltIn)
    }

    pub fn name(&self) -> String {
        match self {
            Engine::Fio { version, .. } => version.clone(),
            Engine::BuiltIn => "levee-bench".into(),
        }
    }

    /// Fills the volume, and runs each job.
    pub fn run(&self, socket: &Path, size: u64, seconds: u32) -> Result<Vec<Measured>> {
        say(&format!("filling it, and running {} jobs of {seconds} s", JOBS.len()));
        let Engine::Fio { program, .. } = self else { return built_in(socket, size, seconds) };
        // fio 3.39 crashes if a job of this engine follows another one.
        let run = |job: &str| {
            let file = FILES.into_iter().chain([FILL]).find(|file| file.contains(&format!("\n[{job}]\n")));
            fio(program, socket, &for_socket(file.expect("a file has each job"), size, seconds), job)
        };
        run("fill")?;
        JOBS.into_iter().map(|(job, ..)| run(job)).collect()
    }
}

fn built_in(socket: &Path, size: u64, seconds: u32) -> Result<Vec<Measured>> {
    let run = |pattern, kib: usize, depth, until| {
        let (block, area) = (kib << 10, Some(size));
        load::run(&LoadOptions { block, area, seed: None, ..LoadOptions::new(socket, pattern, depth, until) })
    };
    run(Write, 1024, 8, Until::Covered)?;
    let measure = |(job, pattern, kib, depth): (&str, _, _, _)| {
        let report = run(pattern, kib, depth, Until::Elapsed(Duration::from_secs(seconds.into())))?;
        let (p50_us, p99_us) = (report.latency_us.p50, report.latency_us.p99);
        Ok(Measured { job: job.into(), iops: report.iops, mib_per_s: report.mib_per_s, p50_us, p99_us })
    };
    JOBS.into_iter().map(measure).collect()
}

/// A job file for a guest's disk, changed for the socket in `$LEVEE_SOCKET`.
fn for_socket(file: &str, size: u64, seconds: u32) -> String {
    let line = |line: &str| match line.split_once('=').map(|(key, _)| key) {
        Some("filename") => "libblkio_driver=virtio-blk-vhost-user\nlibblkio_path=${LEVEE_SOCKET}\n".into(),
        Some("ioengine") => String::new(),
        Some("size") => format!("size={size}\n"),
        Some("runtime") => format!("runtime={seconds}\n"),
        Some("ramp_time") => format!("ramp_time={}\n", seconds / 5),
        // The engine's own options are known only after it is named.
        _ if line == "[global]" => "[global]\nioengine=libblkio\nthread=1\nunified_rw_reporting=1\n".into(),
        _ => format!("{line}\n"),
    };
    file.lines().map(line).collect()
}

fn fio(program: &Path, socket: &Path, jobs: &str, job: &str) -> Result<Measured> {
    interrupt::check()?;
    let mut command = Command::new(program);
    command.args(["--output-format=json", "--section", job, "-"]).env("LEVEE_SOCKET", socket);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("cannot run fio")?;
    child.stdin.take().context("fio has no input")?.write_all(jobs.as_bytes()).context("fio takes no jobs")?;
    let stdout = child.stdout.take().context("fio has no output")?;
    let reader = std::thread::spawn(move || std::io::read_to_string(stdout));
    while !reader.is_finished() {
        if interrupt::check().is_err() {
            child.kill()?;
        }
        std::thread::sleep(SIGNAL_POLL);
    }
    let (status, printed) = (child.wait()?, reader.join().ok().context("cannot read fio's output")??);
    // Notes of fio may stand before the document.
    let (notes, document) = printed.split_at(printed.find('{').unwrap_or(printed.len()));
    ensure!(status.success(), "fio failed ({status}): {}", notes.trim());
    let document: Value = serde_json::from_str(document).context("fio's JSON document is not understood")?;
    figures(&document["jobs"][0])
}

fn figures(job: &Value) -> Result<Measured> {
    let number = |path: &str| {
        job["mixed"].pointer(path).and_then(Value::as_f64).with_context(|| format!("fio reported no {path}"))
    };
    Ok(Measured {
        job: job["jobname"].as_str().context("fio reported a job without a name")?.into(),
        iops: number("/iops")?,
        mib_per_s: number("/bw_bytes")? / f64::from(1 << 20),
        p50_us: number("/clat_ns/percentile/50.000000")? / 1000.0,
        p99_us: number("/clat_ns/percentile/99.000000")? / 1000.0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_built_in_jobs_are_those_of_the_files() {
        let mut found = Vec::new();
        for file in FILES {
            let mut sections = file.split("\n[").skip(1);
            let global = sections.next().unwrap();
            for section in sections {
                let value = |key| section.lines().chain(global.lines()).find_map(|it| it.strip_prefix(key)).unwrap();
                let name = section.split(']').next().unwrap();
                found.push(format!("{name} {} {} {}", value("rw="), value("bs="), value("iodepth=")));
            }
        }
        let rw = |pattern: Pattern| if pattern == Mixed { "randrw" } else { pattern.name() };
        assert_eq!(found, JOBS.map(|(name, pattern, kib, depth)| format!("{name} {} {kib}K {depth}", rw(pattern))));
    }

    #[test]
    fn jobs_for_a_socket_name_no_disk() {
        for file in FILES.into_iter().chain([FILL]) {
            let jobs = for_socket(file, 1 << 30, 5);
            let settings: Vec<_> = jobs.lines().filter(|line| !line.starts_with(';')).collect();
            assert_eq!(settings[..2], ["[global]", "ioengine=libblkio"]);
            assert!(settings.contains(&"size=1073741824") && settings.contains(&"libblkio_path=${LEVEE_SOCKET}"));
            assert!(!settings.iter().any(|line| line.contains("DISK") || line.contains("libaio")));
        }
    }
}
