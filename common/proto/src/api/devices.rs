//! What a storage daemon knows about one of its disks, beyond its heartbeats.

use serde::{Deserialize, Serialize};

/// `GET /v1/disks/{id}` of the admin endpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskDetails {
    /// Reads that have failed since the disk's shards were last opened.
    pub read_errors: u64,
    /// The disk itself, or the one that holds its file. Absent if there is none, or it does not respond.
    #[serde(default)]
    pub device: Option<BlockDevice>,
}

/// A block device, as the kernel describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BlockDevice {
    /// Such as `nvme0n1`.
    pub name: String,
    pub model: Option<String>,
    pub serial: Option<String>,
    /// Commands that have failed since the host started, including harmless probes. Only SCSI and SATA count them.
    pub failed_commands: Option<u64>,
    /// Those of all its users, since the host started.
    pub reads: Requests,
    pub writes: Requests,
    pub flushes: Requests,
}

/// Completed requests of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    pub count: u64,
    /// The sum of their latencies.
    pub total_ms: u64,
}

impl Requests {
    pub fn since(self, earlier: Requests) -> Requests {
        Requests {
            count: self.count.saturating_sub(earlier.count),
            total_ms: self.total_ms.saturating_sub(earlier.total_ms),
        }
    }

    pub fn mean_us(self) -> Option<u64> {
        self.total_ms.saturating_mul(1000).checked_div(self.count)
    }
}
