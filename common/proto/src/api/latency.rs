//! Where the time of guests' requests goes, as the daemon that serves a volume tells.

use crate::ids::DiskId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most requests in [`VolumeLatency::slowest`].
pub const MAX_SLOWEST: usize = 32;

/// Latency breakdown of a volume's reads and writes. Requests of more than 128 KiB count as several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeLatency {
    /// Requests completed within the last five to ten seconds.
    pub reads: RequestTimes,
    pub writes: RequestTimes,
    /// The slowest requests of the last 30 to 60 minutes, the slowest first; at most [`MAX_SLOWEST`].
    pub slowest: Vec<SlowRequest>,
}

/// Requests of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RequestTimes {
    pub requests: u64,
    /// Their mean.
    pub mean: Parts,
}

/// The parts of a request's latency, in order, nanoseconds. They add up to the time from finding the request in the
/// guest's queue until completing it. Link, remote and disk are those of the copy that the request waited for last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Parts {
    /// Taking the request from the guest's queue, and checking it.
    pub ring_ns: u64,
    /// Waiting for the volume's turn on its core.
    pub queue_ns: u64,
    /// Copying the data of a write from the guest, and computing its checksums.
    pub copy_ns: u64,
    /// Waiting for earlier requests to the same blocks, or for new chunks.
    pub order_ns: u64,
    /// Waiting until enough copies were reachable and had space, or for a copy that did not respond.
    pub quorum_ns: u64,
    /// The way to the copy and back. For a clone, it includes reading from its ancestors.
    pub link_ns: u64,
    /// Waiting at the copy's node, mostly for the previous write of its log.
    pub remote_ns: u64,
    /// Waiting for the copy's disk.
    pub disk_ns: u64,
    /// Completing the request, which includes copying the data of a read of several blocks to the guest.
    pub completion_ns: u64,
}

impl Parts {
    /// The names of the parts in commands and metrics, in order.
    pub const NAMES: [&str; 9] = ["ring", "queue", "copy", "order", "quorum", "link", "remote", "disk", "completion"];

    /// Takes nanoseconds in the order of [`Parts::NAMES`].
    pub fn from_ns(all: [u64; 9]) -> Parts {
        let [ring_ns, queue_ns, copy_ns, order_ns, quorum_ns, link_ns, remote_ns, disk_ns, completion_ns] = all;
        Parts { ring_ns, queue_ns, copy_ns, order_ns, quorum_ns, link_ns, remote_ns, disk_ns, completion_ns }
    }

    /// Nanoseconds in the order of [`Parts::NAMES`].
    pub fn ns(&self) -> [u64; 9] {
        let Parts { ring_ns, queue_ns, copy_ns, order_ns, quorum_ns, link_ns, remote_ns, disk_ns, completion_ns } =
            *self;
        [ring_ns, queue_ns, copy_ns, order_ns, quorum_ns, link_ns, remote_ns, disk_ns, completion_ns]
    }

    /// Each part's name with its nanoseconds.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        Parts::NAMES.into_iter().zip(self.ns())
    }

    /// The whole latency, nanoseconds.
    pub fn total_ns(&self) -> u64 {
        self.ns().into_iter().fold(0, u64::saturating_add)
    }

    /// The name of the longest part and its share of the whole, percent; `None` if no time was taken.
    pub fn longest(&self) -> Option<(&'static str, u64)> {
        let (name, ns) = self.named().max_by_key(|(_, ns)| *ns)?;
        (ns > 0).then(|| (name, (u128::from(ns) * 100 / u128::from(self.total_ns())) as u64))
    }
}

/// A request that took long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SlowRequest {
    /// When the request was completed.
    #[serde(rename = "time", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub at_ms: u64,
    pub write: bool,
    /// Bytes.
    pub offset: u64,
    pub length: u64,
    pub parts: Parts,
    /// The disk that it waited for: a write for the last answer that it needed, a read for the copy that responded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskId>,
}
