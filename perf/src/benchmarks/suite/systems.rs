//! The systems under comparison, all running side by side, idle unless it is their turn.

use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use levee_harness::command::program;
use levee_harness::options::say;
use levee_harness::rng::Rng;

use super::ceph::Ceph;
use super::fio::{self, Durability};
use super::levee::Levee;
use super::qsd::{self, StorageDaemon};
use super::served::Served;
use super::{SuiteOptions, WORKING_SET};
use crate::results::{BASELINE, Measured, SUBJECT, Setup, Timeline, Workload};

/// The baseline's ports lie in the gaps between those of the other cluster.
const BASELINE_PORTS: u16 = 50;
/// Ceph's ports follow those of the other cluster.
const CEPH_PORTS: u16 = 200;
/// Of a volume.
const COPIES: u32 = 3;
/// Bytes of one request while preparing.
const PREPARE_BLOCK: usize = 1 << 20;

/// The directory for everybody's data: absolute, without links.
pub fn folder(named: &Path) -> Result<PathBuf> {
    std::fs::create_dir_all(named).with_context(|| format!("cannot create {}", named.display()))?;
    named.canonicalize().with_context(|| format!("cannot find {}", named.display()))
}

/// The systems that take part in one setup.
#[derive(Default)]
pub struct Systems {
    raw: PathBuf,
    fio_startup: Duration,
    qsd_file: PathBuf,
    qsd: Option<(StorageDaemon, Served)>,
    levee: Option<Levee>,
    baseline: Option<Levee>,
    ceph: Option<(Ceph, Served)>,
}

impl Systems {
    /// Writes every system's working set, starts the daemons, and reads everything once, so that no layer
    /// below meets data for the first time while it is measured.
    pub fn start(options: &SuiteOptions, dir: &Path, setup: Setup) -> Result<Systems> {
        let (takes_part, port) = (|system| options.takes_part(system, setup), options.place.base_port);
        let uses_fio = ["raw", "raw-dsync", "raw-3", "raw-log"].into_iter().any(takes_part);
        if uses_fio {
            fio::check()?;
        }
        if takes_part("qsd") || takes_part("qsd-null") {
            qsd::check()?;
        }
        let mut systems = Systems { raw: dir.join("raw.data"), qsd_file: dir.join("qsd.data"), ..Systems::default() };
        if uses_fio {
            say("writing a file for the raw disk");
            prepare_file(&systems.raw)?;
            systems.fio_startup = fio::startup_cost(&systems.raw)?;
        }
        if takes_part("qsd") {
            say("writing a file for qemu-storage-daemon");
            prepare_file(&systems.qsd_file)?;
            systems.qsd = Some(served_by(StorageDaemon::start(dir, &systems.qsd_file)?));
        } else if takes_part("qsd-null") {
            systems.qsd = Some(served_by(StorageDaemon::null(dir, WORKING_SET)?));
        }
        if takes_part(SUBJECT) {
            say("starting a cluster and writing its data");
            systems.levee = Some(Levee::start(program("levee")?, &dir.join("cluster"), port, setup)?);
        }
        if let Some(program) = options.baseline_program().filter(|_| takes_part(BASELINE)) {
            say("starting a cluster of the baseline and writing its data");
            systems.baseline = Some(Levee::start(program, &dir.join(BASELINE), port + BASELINE_PORTS, setup)?);
        }
        if takes_part("ceph") {
            say("starting a Ceph cluster of three storage daemons and writing an image");
            let ceph = Ceph::start(&dir.join("ceph"), port + CEPH_PORTS)?;
            let served = Served { sockets: vec![ceph.socket()], area: WORKING_SET, daemons: ceph.daemons()? };
            served.prepare()?;
            systems.ceph = Some((ceph, served));
        }
        Ok(systems)
    }

    pub fn measure(&self, system: &str, workload: &Workload, time: Duration) -> Result<Measured> {
        let raw = |durability| Some(fio::measure(&self.raw, workload, durability, time, self.fio_startup));
        let measured = match system {
            "raw" => raw(Durability::Cached),
            "raw-dsync" => raw(Durability::Dsync),
            "raw-3" => raw(Durability::Copies(COPIES)),
            "raw-log" => self.raw.parent().map(|dir| fio::measure_logs(dir, workload, COPIES, time, self.fio_startup)),
            "qsd" | "qsd-null" => self.qsd.as_ref().map(|(_, served)| served.measure(workload, time)),
            "ceph" => self.ceph.as_ref().map(|(_, served)| served.measure(workload, time)),
            SUBJECT => self.levee.as_ref().map(|levee| levee.measure(workload, time)),
            BASELINE => self.baseline.as_ref().map(|levee| levee.measure(workload, time)),
            _ => None,
        };
        measured.with_context(|| format!("there is no system {system}"))?
    }

    /// Levee's latency through a snapshot and kills, if it takes part. Nothing can be measured after this.
    pub fn timeline(&self) -> Result<Option<Timeline>> {
        let Some(levee) = &self.levee else { return Ok(None) };
        say("taking a snapshot and killing daemons under load");
        levee.timeline().map(Some)
    }

    /// Ends the daemons and deletes all data.
    pub fn stop(self) -> Result<()> {
        self.levee.into_iter().chain(self.baseline).try_for_each(Levee::destroy)?;
        drop(self.qsd);
        for file in [self.raw, self.qsd_file].iter().filter(|f| f.exists()) {
            std::fs::remove_file(file).with_context(|| format!("cannot delete {}", file.display()))?;
        }
        Ok(())
    }
}

fn served_by(daemon: StorageDaemon) -> (StorageDaemon, Served) {
    let (sockets, daemons) = (vec![daemon.socket.clone()], vec![("qsd".into(), daemon.pid())]);
    (daemon, Served { sockets, area: WORKING_SET, daemons })
}

fn prepare_file(path: &Path) -> Result<()> {
    write_file(path)?;
    read_file(path)
}

fn write_file(path: &Path) -> Result<()> {
    let mut block = vec![0; PREPARE_BLOCK];
    let mut rng = Rng::new(1);
    for word in block.as_chunks_mut::<8>().0 {
        word.copy_from_slice(&rng.next_u64().to_le_bytes());
    }
    let cannot = || format!("cannot write {}", path.display());
    let mut file = File::create(path).with_context(cannot)?;
    for _ in 0..WORKING_SET / PREPARE_BLOCK as u64 {
        file.write_all(&block).with_context(cannot)?;
    }
    file.sync_all().with_context(cannot)
}

/// Reads a file past the page cache.
fn read_file(path: &Path) -> Result<()> {
    let cannot = || format!("cannot read {}", path.display());
    let mut options = std::fs::OpenOptions::new();
    let mut file = options.read(true).custom_flags(libc::O_DIRECT).open(path).with_context(cannot)?;
    // O_DIRECT wants an aligned buffer: one is found within a larger one.
    let mut memory = vec![0u8; PREPARE_BLOCK + 4096];
    let start = memory.as_ptr().align_offset(4096);
    let block = &mut memory[start..start + PREPARE_BLOCK];
    while file.read(block).with_context(cannot)? > 0 {}
    Ok(())
}
