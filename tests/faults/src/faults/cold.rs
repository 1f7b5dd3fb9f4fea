//! The volumes with a cold policy: they are packed before the first round, and merged and changed during the rounds.
//!
//! A chunk is packed only while it receives few writes, so each of these loads mostly reads in one round of four. The
//! pass and the change of class or copies begin just before the round's fault.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use levee_harness::cluster::Cluster;
use levee_harness::options::say;
use serde::Serialize;

use super::FaultOptions;
use super::volumes::{Loads, name_of};

const QUIET_EVERY: usize = 4;
const CHANGE_EVERY: usize = 3;
/// A run fails if so many passes have committed no pack.
const MAX_IDLE_PASSES: u32 = 10;
const FIRST_PACK_ATTEMPTS: u32 = 4;
const PASS_LIMIT: Duration = Duration::from_secs(180);
/// The requests before each attempt at the first pack. They leave about 6 MiB in each chunk.
const FILL_REQUESTS: u64 = 5000;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The packs of a run. The last commits of a gateway that is killed are not counted.
#[derive(Clone, Debug, Default, Serialize)]
pub struct PackCounts {
    pub before_rounds: u64,
    /// Merges included.
    pub in_rounds: u64,
    pub passes: u32,
    /// Accepted changes of a volume's class or copies.
    pub storage_changes: u32,
}

/// The widest code that leaves a node for repairs, if there are five nodes or more.
fn code_for(nodes: usize) -> String {
    match nodes {
        3 => "2+1".into(),
        _ => format!("{}+2", nodes.saturating_sub(3).clamp(2, 4)),
    }
}

pub struct ColdVolumes<'c> {
    cluster: &'c Cluster,
    nodes: usize,
    indexes: Vec<usize>,
    /// What the gateway of each volume and epoch has reported.
    committed: BTreeMap<(usize, u64), u64>,
    counts: PackCounts,
}

impl<'c> ColdVolumes<'c> {
    /// Sets the policies, and waits until each volume has a pack.
    pub fn start(options: &FaultOptions, cluster: &'c Cluster, loads: &Loads) -> Result<ColdVolumes<'c>> {
        let indexes = (0..options.volumes).filter(|index| options.is_cold(*index)).collect();
        let (committed, counts) = Default::default();
        let mut cold = ColdVolumes { cluster, nodes: options.nodes, indexes, committed, counts };
        let code = code_for(options.nodes);
        for name in cold.indexes.iter().copied().map(name_of) {
            cluster.levee(&["volume", "cold", &name, "--code", &code, "--after", "1s", "--single-parity"])?;
        }
        cold.pack_first(loads)?;
        Ok(cold)
    }

    fn pack_first(&mut self, loads: &Loads) -> Result<()> {
        let mut unpacked = self.indexes.clone();
        for _ in 0..FIRST_PACK_ATTEMPTS {
            loads.wait_for_requests(&unpacked, FILL_REQUESTS)?;
            for index in &unpacked {
                loads.set_quiet(*index, true);
                self.cluster.levee(&["volume", "pack", &name_of(*index)])?;
            }
            for index in std::mem::take(&mut unpacked) {
                let packs = self.wait_for_pass(index, loads)?;
                loads.set_quiet(index, false);
                self.counts.before_rounds += packs;
                unpacked.extend((packs == 0).then_some(index));
            }
        }
        unpacked.first().map_or(Ok(()), |index| bail!("volume {} was not packed, without any fault", name_of(*index)))
    }

    /// Returns the number of packs.
    fn wait_for_pass(&self, index: usize, loads: &Loads) -> Result<u64> {
        let begun = Instant::now();
        loop {
            let cold = &self.cluster.volume(&name_of(index))?["cold"];
            if cold["packing"] != true {
                return cold["packs"].as_u64().context("`levee volume show` has no number of packs");
            }
            ensure!(begun.elapsed() < PASS_LIMIT, "the first pass over volume {} does not end", name_of(index));
            loads.let_run(POLL_INTERVAL)?;
        }
    }

    /// Requests may fail here: the cluster has not always recovered from the last round.
    pub fn begin_round(&mut self, number: u32, loads: &Loads) {
        let number = number as usize;
        for index in self.indexes.clone() {
            let is_quiet = (number + 2 * index) % QUIET_EVERY == 2;
            loads.set_quiet(index, is_quiet);
            self.counts.passes += u32::from(is_quiet && self.request(&["volume", "pack", &name_of(index)]));
        }
        if number % CHANGE_EVERY == 1 && !self.indexes.is_empty() {
            let name = name_of(self.indexes[number / CHANGE_EVERY % self.indexes.len()]);
            self.counts.storage_changes += u32::from(self.change_storage(&name).unwrap_or(false));
        }
    }

    /// Alternates between three and four copies if the nodes allow it, and between any class and that of the disks.
    fn change_storage(&self, name: &str) -> Option<bool> {
        let (volume, disks) = (self.cluster.volume(name).ok()?, self.cluster.disks().ok()?);
        let class = if volume["class"].is_string() { "any" } else { disks.first()?["class"].as_str()? };
        let copies = if volume["copies"] == 3 && self.nodes > 3 { "4" } else { "3" };
        Some(self.request(&["volume", "set", name, "--class", class, "--copies", copies]))
    }

    fn request(&self, arguments: &[&str]) -> bool {
        self.cluster.levee(arguments).inspect_err(|e| say(&format!("ignored: {e:#}"))).is_ok()
    }

    fn sample(&mut self) {
        for index in &self.indexes {
            let Ok(volume) = self.cluster.volume(&name_of(*index)) else { continue };
            let report = &volume["attachment"]["report"];
            if let Some((epoch, committed)) = report["epoch"].as_u64().zip(report["packs"]["committed"].as_u64()) {
                self.committed.insert((*index, epoch), committed);
            }
        }
    }

    /// Called before each round, since a gateway's count begins again when it restarts.
    pub fn count(&mut self) -> PackCounts {
        self.sample();
        let in_rounds = self.committed.values().sum::<u64>().saturating_sub(self.counts.before_rounds);
        PackCounts { in_rounds, ..self.counts.clone() }
    }
}

impl PackCounts {
    pub fn check(&self) -> Result<()> {
        ensure!(self.in_rounds > 0 || self.passes < MAX_IDLE_PASSES, "{} passes have committed no pack", self.passes);
        Ok(())
    }
}

impl fmt::Display for PackCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PackCounts { before_rounds, in_rounds, passes, storage_changes } = self;
        write!(f, "packs committed: {before_rounds} before the rounds, {in_rounds} in them; ")?;
        write!(f, "{passes} passes, {storage_changes} changes of class or copies")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_fit_the_cluster() {
        assert_eq!([3, 4, 5, 6, 7, 9].map(code_for), ["2+1", "2+2", "2+2", "3+2", "4+2", "4+2"]);
    }

    #[test]
    fn many_passes_without_a_pack_fail_the_run() {
        let counts = |passes, in_rounds| PackCounts { passes, in_rounds, ..PackCounts::default() }.check().is_ok();
        assert_eq!([counts(1, 0), counts(MAX_IDLE_PASSES, 1), counts(MAX_IDLE_PASSES, 0)], [true, true, false]);
    }
}
