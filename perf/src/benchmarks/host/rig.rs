//! A cluster with disks in memory, whose first node serves all volumes on one core.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use levee_harness::cluster::Cluster;
use levee_harness::interrupt;
use levee_harness::load::{self, LoadOptions, LoadReport, Pattern, Until};

use crate::results::Workload;
use crate::tmpfs::{MEMORY_DISKS, TmpfsDir};

pub const VOLUME_SIZE: u64 = 256 << 20;

pub struct Rig {
    // Its daemons end before the directory is deleted.
    cluster: Cluster,
    copies: usize,
    _dir: TmpfsDir,
}

impl Rig {
    /// Each volume has a copy on each of the nodes.
    pub fn start(levee: PathBuf, base_port: u16, nodes: usize, disk_size: u64) -> Result<Rig> {
        let dir = TmpfsDir::create(base_port)?;
        let shape = ["--nodes", &nodes.to_string(), "--disk-size", &disk_size.to_string()];
        let cluster = Cluster::create_with_program(levee, dir.path(), base_port, &shape, MEMORY_DISKS)?;
        let rig = Rig { cluster, copies: nodes, _dir: dir };
        // The first write to each page of a disk is a page fault.
        let socket = rig.create_filled("plain", VOLUME_SIZE, "")?;
        for _ in 0..disk_size / VOLUME_SIZE {
            interrupt::check()?;
            load::fill(&socket, VOLUME_SIZE)?;
        }
        Ok(rig)
    }

    pub fn levee(&self, words: &str) -> Result<()> {
        self.cluster.levee(&words.split_whitespace().collect::<Vec<_>>()).map(drop)
    }

    /// Creates and attaches a volume, with further `options` of `levee volume create`.
    pub fn create(&self, name: &str, size: u64, options: &str) -> Result<PathBuf> {
        self.levee(&format!("volume create {name} --size {size} --copies {} {options}", self.copies))?;
        Ok(self.cluster.attach_at(name, "node-1")?.socket)
    }

    pub fn create_filled(&self, name: &str, size: u64, options: &str) -> Result<PathBuf> {
        let socket = self.create(name, size, options)?;
        load::fill(&socket, size).map(|_| socket)
    }

    /// A load without pauses.
    pub fn options(&self, volume: &str, workload: &Workload, time: Duration) -> LoadOptions {
        let socket = self.cluster.dir().join(format!("run/{volume}.sock"));
        let plain = LoadOptions::new(socket, workload.pattern, workload.depth, Until::Elapsed(time));
        LoadOptions { block: workload.block, seed: None, ..plain }
    }

    pub fn load(&self, volume: &str, workload: &Workload, time: Duration) -> Result<LoadReport> {
        load::run(&self.options(volume, workload, time)).with_context(|| format!("the load on {volume}"))
    }
}

/// Random requests of 4 KiB.
pub fn small(pattern: Pattern, depth: usize) -> Workload {
    Workload::new(pattern, 4 << 10, depth)
}
