//! Who works most: the load of the whole cluster in one answer, and how that of volumes went on.

use super::qos::Throttled;
use super::{ChunkLoad, DiskLoad, DiskState, Load, NodeState, Parts};
use crate::ids::*;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The measure by which the busiest objects are sorted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum BusyBy {
    #[default]
    Requests,
    Bytes,
    /// For disks, the age of the oldest operation; chunks and nodes are sorted by requests.
    Latency,
}

/// The load of the cluster, as daemons report it: at most `limit` of each kind, the busiest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterLoad {
    /// Total load of all guests.
    pub guests: Load,
    /// Total load of all disks, including background copying.
    pub disk_load: Load,
    pub redundancy: Redundancy,
    pub volumes: Vec<BusyVolume>,
    pub chunks: Vec<BusyChunk>,
    pub disks: Vec<BusyDisk>,
    pub nodes: Vec<BusyNode>,
}

/// Redundancy of all served volumes, summed over the reports of their gateways.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Redundancy {
    /// Volumes that a gateway reports on.
    pub volumes: u64,
    pub healthy_chunks: u64,
    pub degraded_chunks: u64,
    /// Degraded chunks that lack a quorum.
    pub waiting_chunks: u64,
    /// Volumes whose guests' requests have waited for more than a second.
    #[serde(default)]
    pub stalled_volumes: u64,
    /// Replicas on disks that are dead or being drained.
    pub leaving_replicas: u64,
    /// Bytes copied by repair since each volume was opened.
    pub copied_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BusyVolume {
    pub volume: String,
    pub node: NodeId,
    pub node_name: String,
    pub load: Load,
    /// Latency of its requests, microseconds; 0: there were none.
    pub p50_us: u64,
    pub p99_us: u64,
    /// Breakdown of the mean latency.
    #[serde(default)]
    pub parts: Parts,
    /// Age of the oldest pending request in milliseconds, if it is older than a second.
    #[serde(default)]
    pub stalled_ms: u64,
    /// As [`VolumeInfo::status`](super::VolumeInfo::status).
    #[serde(default)]
    pub status: String,
    /// Present once an I/O limit has delayed a request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttled: Option<Box<Throttled>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BusyChunk {
    pub volume: String,
    #[serde(flatten)]
    pub chunk: ChunkLoad,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BusyDisk {
    pub disk: DiskId,
    pub node: NodeId,
    pub node_name: String,
    pub path: String,
    pub state: DiskState,
    #[serde(default)]
    pub status: String,
    /// Bytes.
    pub capacity: u64,
    /// Bytes in use; absent until the daemon has reported.
    pub used: Option<u64>,
    /// The last reported load; zero while the disk's node is down.
    pub load: DiskLoad,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BusyNode {
    pub node: NodeId,
    pub name: String,
    pub state: NodeState,
    #[serde(default)]
    pub status: String,
    /// Total load of the volumes that the node serves.
    pub guests: Load,
    /// Total load of the node's disks.
    pub disks: Load,
    /// Volumes that it serves.
    pub volumes: u64,
}

/// The load of volumes over the last ten minutes, or since the current leader was elected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoadHistory {
    /// Milliseconds between two samples.
    pub step_ms: u64,
    /// The time of each sample, oldest first.
    #[serde(with = "super::rfc3339::list")]
    #[schema(value_type = Vec<String>)]
    pub moments: Vec<u64>,
    /// The busiest volumes of this period.
    pub volumes: Vec<VolumeHistory>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeHistory {
    pub volume: String,
    /// One point per sample; null if nothing was reported.
    pub points: Vec<Option<LoadPoint>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoadPoint {
    /// Requests and bytes a second.
    pub requests: u64,
    pub bytes: u64,
    /// Microseconds; 0: there were no requests.
    pub p50_us: u64,
    pub p99_us: u64,
}
