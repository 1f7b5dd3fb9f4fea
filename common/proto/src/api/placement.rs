//! How copies are placed, and what would become of them.

use super::{DiskState, Load};
use crate::ids::*;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most of [`PlacementPolicy::reserve_percent`].
pub const MAX_RESERVE_PERCENT: u8 = 50;
/// Default of [`PlacementPolicy::chunk_overcommit`]: copies with 4 MiB of data on average can fill a disk.
pub const DEFAULT_CHUNK_OVERCOMMIT: u8 = 16;
/// Maximum of [`PlacementPolicy::chunk_overcommit`].
pub const MAX_CHUNK_OVERCOMMIT: u8 = 128;
/// Most of a disk's weight.
pub const MAX_WEIGHT: u32 = 1000;

/// How copies of new chunks are placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlacementPolicy {
    /// Maximum number of other nodes with which a node shares chunks; absent: no limit. A lower number makes it less
    /// likely that simultaneous failures hit all copies of a chunk, but fewer nodes take part in a repair.
    #[serde(default)]
    pub scatter_width: Option<u16>,
    /// Share of each disk that new chunks leave free for repairs and moves.
    pub reserve_percent: u8,
    /// Whether one copy goes to the node of the volume's gateway.
    pub local_copy: bool,
    /// While it has free space, a disk accepts this many times the copies that would fit as whole chunks. Absent: 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunk_overcommit: Option<u8>,
    /// Whether the leader starts a rebalance when the disks of a class are unevenly used.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_rebalance: bool,
}

impl Default for PlacementPolicy {
    fn default() -> Self {
        PlacementPolicy {
            scatter_width: None,
            reserve_percent: 5,
            local_copy: true,
            chunk_overcommit: None,
            auto_rebalance: false,
        }
    }
}

/// Changes the placement policy; absent fields are unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangePlacement {
    /// 0: no limit.
    #[serde(default)]
    pub scatter_width: Option<u16>,
    #[serde(default)]
    pub reserve_percent: Option<u8>,
    #[serde(default)]
    pub local_copy: Option<bool>,
    /// 1 to 128. With 1, each copy reserves a whole chunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunk_overcommit: Option<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_rebalance: Option<bool>,
}

/// Drains a node, or returns it to service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetNodeState {
    /// True drains the node, false returns it to service.
    pub drain: bool,
    /// Shown in lists and events.
    #[serde(default)]
    pub reason: Option<String>,
}

/// Sets a disk's share of data: 100 is in proportion to its size, 0 is no new data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetDiskWeight {
    pub weight: u32,
}

/// Nodes and disks whose drain or loss is simulated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WhatIf {
    /// Names of nodes.
    #[serde(default)]
    pub nodes: Vec<String>,
    #[serde(default)]
    pub disks: Vec<DiskId>,
}

/// The predicted effect of a drain or loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Forecast {
    /// Copies that would be moved.
    pub copies: u64,
    /// Bytes that would be copied: what the disks hold.
    pub bytes: u64,
    /// Copies that no disk could take: their chunks would be degraded.
    pub homeless: u64,
    /// Chunks that would have fewer copies than their volumes need to be written.
    pub unwritable: u64,
    /// Chunks that would have two copies in one zone or rack, although there are enough zones or racks.
    pub crowded: u64,
    /// Seconds that it would take at the present limit; absent: there is no limit.
    #[serde(default)]
    pub seconds: Option<u64>,
    /// The disks whose usage would change.
    pub disks: Vec<DiskForecast>,
    /// Human-readable summary.
    pub verdict: String,
}

/// The current and predicted usage of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiskForecast {
    pub disk: DiskId,
    pub node: NodeId,
    pub state: DiskState,
    /// Bytes usable for data.
    pub capacity: u64,
    /// Bytes in use.
    pub before: u64,
    pub after: u64,
    /// The current load of guests on it.
    #[serde(default)]
    pub load_before: Load,
    #[serde(default)]
    pub load_after: Load,
}
