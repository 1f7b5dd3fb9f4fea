//! A Levee cluster in one of the suite's setups.
//!
//! A cluster that has evicted a copy writes fewer copies, and later resynchronizes. A run with an eviction is therefore
//! invalid, and the next run of any system waits for the resynchronization.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use levee_harness::cluster::{Attached, Cluster, Environment};
use levee_harness::interrupt;
use levee_harness::load::{Pattern, Until};
use levee_proto::BLOCK_SIZE;

use super::served::Served;
use super::{WORKING_SET, timeline};
use crate::results::{Measured, Setup, Timeline, Workload};
use crate::tmpfs::{MEMORY_DISKS, TmpfsDir};

const GATEWAY: &str = "node-1";
/// The share of each disk that [`Setup::Full`] fills.
const FULL: f64 = 0.85;
const RESYNC_TIMEOUT: Duration = Duration::from_secs(120);
const RESYNC_POLL: Duration = Duration::from_millis(100);

pub struct Levee {
    cluster: Cluster,
    volumes: Vec<Attached>,
    served: Served,
    /// Dropped after the cluster.
    _tmpfs: Option<TmpfsDir>,
}

/// The output of `levee --version`.
pub fn version(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", program.display()))?;
    ensure!(output.status.success(), "{} --version failed", program.display());
    Ok(String::from_utf8_lossy(&output.stdout).trim().into())
}

fn up_options(setup: Setup) -> &'static [&'static str] {
    match setup {
        Setup::Standard | Setup::ManyVolumes | Setup::Fragmented => &[],
        Setup::Diskless => &["--nodes", "4"],
        Setup::TwoCores => &["--cores", "2"],
        Setup::Full => &["--disk-size", "4G"],
        Setup::Memory | Setup::Unwritten => &["--nodes", "1", "--disk-size", "4G"],
        Setup::MemoryTwoCores => &["--nodes", "1", "--disk-size", "4G", "--cores", "2"],
    }
}

/// Bytes that are overwritten at random before the first run.
fn overwritten(setup: Setup) -> u64 {
    match setup {
        // More than the free space, so that compaction is running.
        Setup::Full => WORKING_SET,
        // This moves 86 % of the blocks.
        Setup::Fragmented => 2 * WORKING_SET,
        // The rest of the disk, so that the runs do not measure page faults.
        Setup::Memory | Setup::MemoryTwoCores => 3 * WORKING_SET,
        _ => 0,
    }
}

fn volume_name(index: usize) -> String {
    format!("bench-{index}")
}

impl Levee {
    /// Starts the cluster with the `levee` command `program`, and writes its data.
    pub fn start(program: PathBuf, dir: &Path, base_port: u16, setup: Setup) -> Result<Levee> {
        let tmpfs = setup.is_in_memory().then(|| TmpfsDir::create(base_port)).transpose()?;
        let (dir, copies, environment): (_, _, Environment) = match &tmpfs {
            Some(tmpfs) => (tmpfs.path(), "1", MEMORY_DISKS),
            None => (dir, "3", &[]),
        };
        let cluster = Cluster::create_with_program(program, dir, base_port, up_options(setup), environment)?;
        if setup == Setup::Diskless {
            cluster.remove_disk_of(GATEWAY)?;
        }
        let area = if setup == Setup::Full {
            let capacity = cluster.disk_of(GATEWAY)?["capacity"].as_f64().context("the disk has no capacity")?;
            (capacity * FULL) as u64 >> 20 << 20
        } else {
            WORKING_SET / setup.volumes() as u64
        };
        let create = |name: String| {
            cluster.levee(&["volume", "create", &name, "--size", &area.to_string(), "--copies", copies])?;
            cluster.attach_at(&name, GATEWAY)
        };
        let volumes = (0..setup.volumes()).map(volume_name).map(create).collect::<Result<Vec<_>>>()?;
        let sockets = volumes.iter().map(|volume| volume.socket.clone()).collect();
        let daemons = cluster.daemons()?.into_iter().map(|daemon| (daemon.name, daemon.pid)).collect();
        let levee = Levee { cluster, volumes, served: Served { sockets, area, daemons }, _tmpfs: tmpfs };
        if setup != Setup::Unwritten {
            levee.served.prepare()?;
        }
        if let count @ 1.. = overwritten(setup) / BLOCK_SIZE as u64 {
            levee.served.load(&Workload::new(Pattern::Randwrite, BLOCK_SIZE, 128), Until::Requests(count))?;
        }
        levee.wait_for_resync()?;
        Ok(levee)
    }

    pub fn measure(&self, workload: &Workload, time: Duration) -> Result<Measured> {
        let evictions = || self.cluster.metric_sum(GATEWAY, "levee_volume_evictions_total");
        let (before, was_degraded) = (evictions()?, self.is_degraded()?);
        let mut measured = self.served.measure(workload, time)?;
        if evictions()? != before {
            measured.invalid = Some("a copy was evicted".into());
        } else if was_degraded || self.is_degraded()? {
            measured.invalid = Some("a volume was degraded".into());
        }
        self.wait_for_resync()?;
        Ok(measured)
    }

    fn is_degraded(&self) -> Result<bool> {
        Ok(self.cluster.metric_sum(GATEWAY, "levee_volume_chunks_degraded")? > 0.0)
    }

    /// A timeout is not an error: it makes the next run invalid.
    fn wait_for_resync(&self) -> Result<()> {
        let deadline = Instant::now() + RESYNC_TIMEOUT;
        while self.is_degraded()? && Instant::now() < deadline {
            interrupt::check()?;
            std::thread::sleep(RESYNC_POLL);
        }
        Ok(())
    }

    /// Measures latency through a snapshot and kills. No run may follow, because the daemons are restarted.
    pub fn timeline(&self) -> Result<Timeline> {
        timeline::measure(&self.cluster, &volume_name(0), &self.volumes[0])
    }

    /// Stops the daemons and deletes their data.
    pub fn destroy(self) -> Result<()> {
        self.cluster.destroy()
    }
}
