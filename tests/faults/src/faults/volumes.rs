//! The volumes under verified load, each on a thread of its own.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use levee_harness::cluster::{Attached, Cluster};
use levee_harness::interrupt;
use levee_harness::load;
use levee_harness::rng::mix;
use levee_harness::torture::{self, Control, Report, Window};

use super::FaultOptions;

/// How often the load is looked at while waiting.
const GLANCE: Duration = Duration::from_millis(10);
const STREAM: &str = "stream";
const STREAM_SIZE: u64 = 16 << 20;

/// One volume with its load.
struct Load {
    name: String,
    attached: Attached,
    control: Arc<Control>,
    thread: JoinHandle<Result<Report>>,
}

/// All of them.
pub struct Loads {
    verified: Vec<Load>,
    /// The volume of the saturating load.
    stream: Attached,
}

impl Loads {
    /// Creates the volumes, serves each on another node, and puts them under load.
    pub fn start(options: &FaultOptions, cluster: &Cluster) -> Result<Loads> {
        let mut loads = Vec::new();
        for index in 0..options.volumes {
            let name = name_of(index);
            cluster.create_volume(&name, options.volume_size)?;
            let attached = cluster.attach_at(&name, &format!("node-{}", index % options.nodes + 1))?;
            let control = Arc::new(if options.is_cold(index) { Control::dense() } else { Control::default() });
            let (theirs, mine) = (control.clone(), torture_options(options, index, &attached));
            let thread = std::thread::spawn(move || torture::run(&mine, &theirs));
            loads.push(Load { name, attached, control, thread });
        }
        cluster.create_volume(STREAM, STREAM_SIZE)?;
        let stream = cluster.attach_at(STREAM, &format!("node-{}", options.volumes % options.nodes + 1))?;
        // Overwriting needs no space, so it goes on while disks are full.
        load::fill(&stream.socket, STREAM_SIZE)?;
        Ok(Loads { verified: loads, stream })
    }

    pub fn stream_socket(&self) -> PathBuf {
        self.stream.socket.clone()
    }

    pub fn set_quiet(&self, index: usize, is_quiet: bool) {
        self.verified[index].control.set_quiet(is_quiet);
    }

    /// Of all volumes.
    pub fn names(&self) -> Vec<String> {
        self.verified.iter().map(|load| load.name.clone()).chain([STREAM.into()]).collect()
    }

    /// Name of the node that serves each volume.
    pub fn gateways(&self) -> impl Iterator<Item = &str> {
        self.verified.iter().map(|load| load.attached.node.as_str())
    }

    /// Sleeps for `time`, or less if a load ends by itself or the run is interrupted.
    pub fn let_run(&self, time: Duration) -> Result<()> {
        let until = Instant::now() + time;
        loop {
            if let Some(ended) = self.verified.iter().find(|load| load.thread.is_finished()) {
                bail!("the load on volume {} gave up", ended.name)
            }
            interrupt::check()?;
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(());
            }
            std::thread::sleep(left.min(GLANCE));
        }
    }

    /// Waits until something completes on each volume. The loads' own stall limit bounds it.
    pub fn wait_for_progress(&self) -> Result<()> {
        let before: Vec<u64> = self.verified.iter().map(|load| load.control.completions()).collect();
        self.wait_until(|| self.verified.iter().zip(&before).all(|(load, count)| load.control.completions() > *count))
    }

    /// Waits until so many more requests have completed on each of these volumes.
    pub fn wait_for_requests(&self, indexes: &[usize], count: u64) -> Result<()> {
        let completed = |index: &usize| self.verified[*index].control.completions();
        let goals: Vec<u64> = indexes.iter().map(|index| completed(index) + count).collect();
        self.wait_until(|| indexes.iter().zip(&goals).all(|(index, goal)| completed(index) >= *goal))
    }

    /// Has every unit of every volume read back and compared.
    pub fn read_back(&self) -> Result<()> {
        let asked: Vec<u64> = self.verified.iter().map(|load| load.control.ask_for_check()).collect();
        self.wait_until(|| self.verified.iter().zip(&asked).all(|(load, number)| load.control.checks_done() >= *number))
    }

    fn wait_until(&self, done: impl Fn() -> bool) -> Result<()> {
        while !done() {
            self.let_run(GLANCE)?;
        }
        Ok(())
    }

    /// What each volume's guest saw since the last call.
    pub fn take_windows(&self) -> Vec<Window> {
        self.verified.iter().map(|load| load.control.take_window()).collect()
    }

    /// Has the loads end at once: they would wait for a cluster that does not answer.
    pub fn abandon(&self) {
        self.verified.iter().for_each(|load| load.control.abandon());
    }

    /// Ends the loads, each with a last read-back.
    pub fn finish(self) -> Result<Vec<Report>> {
        self.verified.iter().for_each(|load| load.control.stop());
        let join = |load: Load| match load.thread.join() {
            Ok(report) => report.with_context(|| format!("load on volume {}", load.name)),
            Err(_) => bail!("the thread of the load on volume {} panicked", load.name),
        };
        // All are joined before the first failure is told.
        let ended: Vec<_> = self.verified.into_iter().map(join).collect();
        ended.into_iter().collect()
    }
}

/// Attaches the volumes once more and reads back what the loads left.
pub fn read_back_again(options: &FaultOptions, cluster: &Cluster) -> Result<Vec<Report>> {
    (0..options.volumes).map(|index| read_back_at(options, cluster, index)).collect()
}

pub fn read_back_at(options: &FaultOptions, cluster: &Cluster, index: usize) -> Result<Report> {
    let name = name_of(index);
    ensure!(state_file(&options.place.dir, &name).exists(), "the load on volume {name} left no expected content");
    let attached = cluster.attach(&name)?;
    let read_back = torture::Options { time: Duration::ZERO, ..torture_options(options, index, &attached) };
    torture::run(&read_back, &Control::default())
}

pub fn name_of(index: usize) -> String {
    format!("vol-{}", index + 1)
}

/// Where the expected content of a volume is kept.
pub fn state_file(dir: &Path, volume: &str) -> PathBuf {
    dir.join(format!("{volume}.json"))
}

fn torture_options(options: &FaultOptions, index: usize, attached: &Attached) -> torture::Options {
    torture::Options {
        socket: attached.socket.clone(),
        time: Duration::MAX,
        seed: mix(options.seed.wrapping_add(index as u64)),
        depth: options.depth,
        queues: options.queues,
        size_limit: options.size_limit,
        // The second volume is written in pieces smaller than a block.
        unit: if index == 1 { 512 } else { 4096 },
        fresh: true,
        discard_may_keep: false,
        state: Some(state_file(&options.place.dir, &name_of(index))),
        stall_limit: options.stall_limit,
    }
}
