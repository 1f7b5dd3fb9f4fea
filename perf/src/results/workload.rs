//! A workload: the requests, and the cluster that serves them. Its name identifies it in stored results.

use levee_harness::load::Pattern;
use serde::{Deserialize, Serialize};

/// One kind of load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Workload {
    pub name: String,
    pub pattern: Pattern,
    /// Bytes of a request.
    pub block: usize,
    /// Requests in flight on each queue.
    pub depth: usize,
    /// Only there to show what another depth changes.
    pub sweep: bool,
    /// Virtqueues of each volume.
    #[serde(default = "one")]
    pub queues: usize,
    #[serde(default)]
    pub setup: Setup,
}

fn one() -> usize {
    1
}

/// The cluster that a workload runs on, and its data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Setup {
    #[default]
    Standard,
    ManyVolumes,
    Diskless,
    TwoCores,
    Full,
    Fragmented,
    Memory,
    MemoryTwoCores,
    Unwritten,
}

impl Setup {
    /// The suffix of its workloads' names, and a description.
    pub fn label(self) -> Option<(&'static str, &'static str)> {
        Some(match self {
            Setup::Standard => return None,
            Setup::ManyVolumes => ("32vol", "32 volumes on one gateway"),
            Setup::Diskless => ("diskless", "gateway without disks"),
            Setup::TwoCores => ("2core", "two cores per daemon"),
            Setup::Full => ("full", "disks 85 % full"),
            Setup::Fragmented => ("fragmented", "after random overwrites"),
            Setup::Memory => ("mem", "one copy in memory"),
            Setup::MemoryTwoCores => ("mem2core", "one copy in memory, two cores"),
            Setup::Unwritten => ("unwritten", "one copy, never written"),
        })
    }

    /// Whether Levee is a single daemon with a disk in memory, and is compared with a null device.
    pub fn is_in_memory(self) -> bool {
        matches!(self, Setup::Memory | Setup::MemoryTwoCores | Setup::Unwritten)
    }

    pub fn volumes(self) -> usize {
        if self == Setup::ManyVolumes { 32 } else { 1 }
    }
}

impl Workload {
    pub fn new(pattern: Pattern, block: usize, depth: usize) -> Workload {
        let order = if pattern.is_random() { "" } else { "seq" };
        let size = if block >= 1 << 20 { format!("-{}m", block >> 20) } else { String::new() };
        let name = format!("{order}{}-qd{depth}{size}", pattern.name());
        Workload { name, pattern, block, depth, sweep: false, queues: 1, setup: Setup::Standard }
    }

    pub fn with_queues(self, queues: usize) -> Workload {
        Workload { name: format!("{}-{queues}q", self.name), queues, ..self }
    }

    pub fn on(self, setup: Setup) -> Workload {
        let suffix = setup.label().map(|(suffix, _)| format!("-{suffix}")).unwrap_or_default();
        Workload { name: self.name + &suffix, setup, ..self }
    }

    /// For a title: `Random writes of 4 KiB, queue depth 32`.
    pub fn title(&self) -> String {
        let queues = if self.queues > 1 { format!(", {} queues", self.queues) } else { String::new() };
        let setup = self.setup.label().map(|(_, text)| format!(", {text}")).unwrap_or_default();
        let pattern = pattern_title(self.pattern);
        format!("{pattern} of {} KiB, queue depth {}{queues}{setup}", self.block >> 10, self.depth)
    }
}

pub fn pattern_title(pattern: Pattern) -> &'static str {
    match pattern {
        Pattern::Randread => "Random reads",
        Pattern::Randwrite => "Random writes",
        Pattern::Randrw => "Random reads and writes",
        Pattern::Mixed => "70 % reads and 30 % writes",
        Pattern::Read => "Sequential reads",
        Pattern::Write => "Sequential writes",
    }
}
