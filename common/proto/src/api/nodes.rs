//! Nodes and their disks, as the meta servers know them.

use super::load::DiskLoad;
use super::software::Software;
use super::topology::DiskClass;
use crate::ids::{DiskId, NodeId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

/// Weight of a disk that is used as its size says.
pub const FULL_WEIGHT: u32 = 100;

/// Whether a storage daemon is reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NodeState {
    /// Heartbeats arrive.
    Up,
    /// None arrived for a while.
    Down,
    /// This meta server started, or became leader, too recently to say.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeInfo {
    pub id: NodeId,
    pub name: String,
    pub state: NodeState,
    pub admin_url: String,
    pub cores: Vec<String>,
    pub disks: Vec<DiskId>,
    #[serde(default)]
    pub zone: Option<String>,
    #[serde(default)]
    pub rack: Option<String>,
    /// Placement group: its nodes share chunks only with each other. Absent if no scatter width is set.
    #[serde(default)]
    pub group: Option<u32>,
    /// The node is being drained, and gets no new copies or volumes.
    #[serde(default)]
    pub draining: bool,
    /// The node is removed as soon as it is empty.
    #[serde(default)]
    pub removed: bool,
    #[serde(default)]
    pub condition: NodeCondition,
    /// A description of its problem, if it has one.
    #[serde(default)]
    pub detail: Option<String>,
    /// Human-readable summary of its state, as lists show it.
    #[serde(default)]
    pub status: String,
    /// Other nodes whose links to it use RDMA.
    #[serde(default, skip_serializing_if = "is_none")]
    pub rdma_links: u32,
    /// Other nodes whose links to it use TCP.
    #[serde(default, skip_serializing_if = "is_none")]
    pub tcp_links: u32,
    /// The version, commit and features of its daemon; absent until they are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub software: Option<Software>,
}

/// What the replicated state keeps of answers has no counts: its form stays.
fn is_none(count: &u32) -> bool {
    *count == 0
}

/// The condition of a node, apart from being up or down.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NodeCondition {
    #[default]
    Fine,
    /// It answers, but late: other nodes wait for it, or its disks do not answer.
    Slow,
    /// Either the meta servers or the other nodes can reach it, but not both.
    Partitioned,
    /// It became unreachable and returned several times; it gets no new copies until it is stable.
    Flapping,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiskInfo {
    pub id: DiskId,
    pub uuid: Uuid,
    pub node: NodeId,
    pub path: String,
    /// Bytes usable for data.
    pub capacity: u64,
    /// Bytes in use; absent until the daemon has reported.
    pub used: Option<u64>,
    pub shards: u16,
    /// Replicas on the disk, without those that wait to be deleted.
    pub replicas: u64,
    #[serde(default)]
    pub state: DiskState,
    /// Why it is dead or being drained.
    #[serde(default)]
    pub reason: Option<String>,
    #[serde(default)]
    pub class: DiskClass,
    /// Its share of data: 100 is in proportion to its size, 0 is no new data.
    #[serde(default = "full_weight")]
    pub weight: u32,
    /// The disk is removed as soon as it is empty.
    #[serde(default)]
    pub removed: bool,
    #[serde(default)]
    pub load: DiskLoad,
    /// Human-readable summary of its state, as lists show it.
    #[serde(default)]
    pub status: String,
}

fn full_weight() -> u32 {
    FULL_WEIGHT
}

/// The administrative state of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DiskState {
    /// It keeps its copies, and gets new ones.
    #[default]
    InService,
    /// Its copies are moved to other disks, and it gets no new ones.
    Draining,
    /// Its copies are treated as lost, and re-replicated.
    Dead,
}

/// Drains a disk, declares it dead, or returns it to service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetDiskState {
    pub state: DiskState,
    /// Shown in lists and events.
    #[serde(default)]
    pub reason: Option<String>,
}

/// Settings and state of repair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RepairInfo {
    /// Seconds for which a node may be unreachable before its disks are declared dead.
    pub after_s: u64,
    /// Bytes per second that background copying may take in the whole cluster; absent: no limit.
    #[serde(default)]
    pub rate: Option<u64>,
    /// Why repair is suspended, if it is.
    #[serde(default)]
    pub held: Option<String>,
}
