//! Pins cores to CPUs, and places their memory.
//!
//! Linux allocates a page on the NUMA node of the thread that first writes to it. So a core that is pinned before it
//! recovers its shards needs no memory policy. Only the arenas need care: the first io_uring to register them would
//! fault in all of them.

use anyhow::{Context, Result, anyhow, ensure};
use levee_buffer::{prefault_arena, use_arena};
use nix::errno::Errno;
use nix::sched::{CpuSet, sched_setaffinity};
use nix::unistd::Pid;
use std::ops::RangeInclusive;

/// Parses one item of `--cpus`: a number or a range.
pub fn parse_range(text: &str) -> Result<RangeInclusive<usize>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(_), Ok(last)) if last >= CpuSet::count() => Err(format!("the maximum is {}", CpuSet::count() - 1)),
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err("write a CPU number such as 2, or an ascending range such as 4-7".into()),
    }
}

/// The CPU of each core; empty if cores are not pinned.
pub fn assign(ranges: &[RangeInclusive<usize>], cores: usize) -> Result<Vec<usize>> {
    let cpus: Vec<usize> = ranges.iter().cloned().flatten().collect();
    ensure!(
        cpus.is_empty() || cpus.len() == cores,
        "--cpus needs one CPU for each address of --data: it has {}, and --data has {cores}",
        cpus.len()
    );
    for (core, cpu) in cpus.iter().enumerate() {
        ensure!(!cpus[..core].contains(cpu), "--cpus names CPU {cpu} twice: each core needs its own");
    }
    Ok(cpus)
}

/// Faults in each core's arena from its CPU. This also proves that the CPUs are usable, which the affinity of the
/// process cannot: it omits isolated CPUs.
pub fn place_arenas(cpus: &[usize]) -> Result<()> {
    let place = || cpus.iter().enumerate().try_for_each(|(core, cpu)| pin(*cpu).map(|()| prefault_arena(core)));
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, place).context("cannot start a thread")?;
        thread.join().expect("a panic aborts the process")
    })
}

/// Gives the calling thread a core's arena and CPU. Its watchdog must be running already, to stay unpinned.
pub fn enter_core(core: usize, cpu: Option<usize>) {
    if let Some(Err(e)) = cpu.map(pin) {
        tracing::error!("{e}");
        std::process::exit(1);
    }
    use_arena(core);
}

/// Pins the calling thread. Threads that it starts afterwards inherit the CPU.
fn pin(cpu: usize) -> Result<()> {
    let mut set = CpuSet::new();
    set.set(cpu).and_then(|()| sched_setaffinity(Pid::from_raw(0), &set)).map_err(|e| match e {
        Errno::EINVAL => anyhow!("--cpus: CPU {cpu} does not exist, is offline, or is outside the daemon's cpuset"),
        Errno::EPERM => {
            anyhow!("--cpus: pinning is not permitted; the service needs SystemCallFilter=sched_setaffinity")
        }
        _ => anyhow!("--cpus: cannot use CPU {cpu}: {e}"),
    })
}
