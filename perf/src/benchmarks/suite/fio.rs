//! The raw disk: fio with io_uring and O_DIRECT on a file that was written before.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use levee_harness::load::Pattern;
use levee_harness::load::latency::PERCENTILES;
use levee_proto::BLOCK_SIZE;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeVal;
use serde_json::Value;

use super::WORKING_SET;
use crate::results::{Measured, Workload};

/// The most data in one append of Levee's log, bytes.
const MAX_BATCH_DATA: usize = 1 << 20;

/// A write is done when it is: in the device's cache, or on the medium.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    Cached,
    Dsync,
    /// On the medium, with so many writers at once. Each of them writes one copy of everything.
    Copies(u32),
}

impl Durability {
    fn copies(self) -> u32 {
        if let Durability::Copies(copies) = self { copies } else { 1 }
    }
}

pub fn check() -> Result<()> {
    let found = Command::new("fio").arg("--version").stdout(Stdio::null()).status();
    ensure!(found.is_ok_and(|s| s.success()), "fio does not run: install it, or run `make deps`");
    Ok(())
}

/// Measures one point. `startup` is fio's own processor time apart from its requests.
pub fn measure(
    file: &Path,
    workload: &Workload,
    durability: Durability,
    time: Duration,
    startup: Duration,
) -> Result<Measured> {
    let (answer, cpu) = fio(&[&[filename(file)][..], &runtime(time)].concat(), workload, durability)?;
    figures(&answer, cpu.saturating_sub(startup), 1.0 / f64::from(durability.copies()))
}

/// Measures so many logs in new files. Each appends all writes in flight behind one header block, durably, and waits
/// for nothing else.
pub fn measure_logs(dir: &Path, workload: &Workload, logs: u32, time: Duration, startup: Duration) -> Result<Measured> {
    let writes = batch_writes(workload);
    let batch = Workload::new(Pattern::Write, BLOCK_SIZE + writes * workload.block, 1);
    let files = [format!("--directory={}", dir.display()), "--fallocate=native".into(), "--unlink=1".into()];
    let (answer, cpu) = fio(&[&files[..], &runtime(time)].concat(), &batch, Durability::Copies(logs))?;
    figures(&answer, cpu.saturating_sub(startup), writes as f64 / f64::from(logs))
}

fn batch_writes(workload: &Workload) -> usize {
    (workload.depth * workload.queues * workload.setup.volumes()).min(MAX_BATCH_DATA / workload.block).max(1)
}

fn filename(file: &Path) -> String {
    format!("--filename={}", file.display())
}

fn runtime(time: Duration) -> [String; 2] {
    ["--time_based=1".into(), format!("--runtime={}ms", time.as_millis().max(1))]
}

/// Each of fio's requests counts as `weight` requests of the workload.
fn figures(answer: &Value, cpu: Duration, weight: f64) -> Result<Measured> {
    let job = answer.pointer("/jobs/0/mixed").context("fio reported no job")?;
    let number = |pointer: &str| {
        job.pointer(pointer).and_then(Value::as_f64).with_context(|| format!("fio reported no {pointer}"))
    };
    let percentile = |p: f64| Ok::<_, anyhow::Error>(number(&format!("/lat_ns/percentile/{p:.6}"))? / 1000.0);
    let ios = number("/total_ios")? * weight;
    ensure!(ios > 0.0, "fio did nothing");
    Ok(Measured {
        ios: ios as u64,
        iops: number("/iops")? * weight,
        p50_us: percentile(50.0)?,
        p99_us: percentile(99.0)?,
        p999_us: percentile(99.9)?,
        cpu_us_per_io: cpu.as_secs_f64() * 1e6 / ios,
        distribution_us: PERCENTILES.iter().map(|p| Ok((*p, percentile(*p)?))).collect::<Result<_>>()?,
        daemons: Vec::new(),
        invalid: None,
    })
}

/// Processor time that fio takes to start, report and end.
pub fn startup_cost(file: &Path) -> Result<Duration> {
    let options = [filename(file), "--number_ios=1".into()];
    let (_, cpu) = fio(&options, &Workload::new(Pattern::Randread, BLOCK_SIZE, 1), Durability::Cached)?;
    Ok(cpu)
}

/// `options` name the files and the end of the run, and override the defaults.
fn fio(options: &[String], workload: &Workload, durability: Durability) -> Result<(Value, Duration)> {
    let before = children_cpu()?;
    let percentiles = PERCENTILES.map(|p| p.to_string()).join(":");
    let pattern = if workload.pattern == Pattern::Mixed { Pattern::Randrw } else { workload.pattern };
    let jobs = durability.copies() as usize * workload.queues * workload.setup.volumes();
    let mut command = Command::new("fio");
    command
        .args(["--name=point", "--ioengine=io_uring", "--direct=1", "--invalidate=0", "--norandommap=1"])
        .args(["--randrepeat=0", "--fallocate=none", "--output-format=json"])
        .args(["--lat_percentiles=1", "--clat_percentiles=0", "--group_reporting=1", "--unified_rw_reporting=1"])
        .arg(format!("--percentile_list={percentiles}"))
        .arg(format!("--size={WORKING_SET}"))
        .arg(format!("--rw={}", pattern.name()))
        .arg(format!("--rwmixread={}", workload.pattern.read_percent()))
        .arg(format!("--numjobs={jobs}"))
        .arg(format!("--bs={}", workload.block))
        .arg(format!("--iodepth={}", workload.depth))
        .args(options)
        .stdin(Stdio::null());
    if durability != Durability::Cached {
        command.arg("--sync=dsync");
    }
    let output = command.output().context("cannot run fio")?;
    if !output.status.success() {
        bail!("fio failed ({}): {}", output.status, String::from_utf8_lossy(&output.stderr).trim());
    }
    let cpu = children_cpu()?.saturating_sub(before);
    // Notes of fio may stand before the document.
    let start = output.stdout.iter().position(|b| *b == b'{').context("fio printed no JSON document")?;
    let answer = serde_json::from_slice(&output.stdout[start..]).context("fio's JSON document is not understood")?;
    Ok((answer, cpu))
}

/// Processor time of all children that have ended, with their kernel workers.
fn children_cpu() -> Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).context("cannot read the children's resource usage")?;
    let duration = |t: TimeVal| Duration::from_micros((t.tv_sec() as u64) * 1_000_000 + t.tv_usec() as u64);
    Ok(duration(usage.user_time()) + duration(usage.system_time()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_has_all_writes_in_flight_up_to_its_limit() {
        let writes = |block, depth| batch_writes(&Workload::new(Pattern::Write, block, depth).with_queues(2));
        assert_eq!([writes(4 << 10, 32), writes(128 << 10, 8), writes(2 << 20, 8)], [64, 8, 1]);
    }
}
