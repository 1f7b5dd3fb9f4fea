//! Moving copies so that disks are used alike.

use super::DiskForecast;
use crate::ids::*;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most moves of one rebalance.
pub const MAX_MOVES: usize = 100_000;
/// Most moves that a plan names one by one.
pub const MAX_SHOWN_MOVES: usize = 1000;

/// What to balance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RebalanceGoal {
    /// The share of each disk that is used.
    #[default]
    Space,
    /// The load of guests on each disk, as far as space allows.
    Load,
}

/// Parameters of a rebalance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RebalanceRequest {
    #[serde(default)]
    pub goal: RebalanceGoal,
    /// How far above the mean the fullest disk may stay, percent, 1 to 100; 3 if absent.
    #[serde(default)]
    pub tolerance_percent: Option<u8>,
    /// Maximum number of bytes to move.
    #[serde(default)]
    pub max_bytes: Option<u64>,
}

/// What would be moved.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RebalancePlan {
    pub goal: RebalanceGoal,
    /// How many copies, and their bytes.
    pub count: u64,
    pub bytes: u64,
    /// Seconds at the present limit of background copying; absent: there is no limit.
    #[serde(default)]
    pub seconds: Option<u64>,
    /// Usage of the fullest disk relative to the mean, in thousandths; with the goal `load`, load of the busiest disk.
    pub imbalance_before: u64,
    pub imbalance_after: u64,
    pub disks: Vec<DiskForecast>,
    /// At most [`MAX_SHOWN_MOVES`] of them.
    pub moves: Vec<PlannedMove>,
    /// Why the plan cannot reach a better balance, if there is a reason.
    #[serde(default)]
    pub remark: Option<String>,
}

/// One copy goes from one disk to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedMove {
    pub volume: VolumeId,
    /// Position of the chunk in the volume.
    pub index: u32,
    pub replica: ReplicaId,
    pub from: DiskId,
    pub to: DiskId,
    /// Its size when the plan was made.
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RebalanceState {
    /// No rebalance has run.
    #[default]
    None,
    Running,
    Done,
    Cancelled,
}

/// Progress of the last rebalance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RebalanceStatus {
    pub state: RebalanceState,
    pub goal: RebalanceGoal,
    /// Number of planned moves.
    pub moves: u64,
    pub done: u64,
    pub under_way: u64,
    pub skipped: u64,
    pub bytes: u64,
    pub done_bytes: u64,
    /// When the rebalance started.
    #[serde(default, rename = "started_at", alias = "started_ms", with = "super::rfc3339::option")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub started_ms: Option<u64>,
    #[serde(default, rename = "ended_at", alias = "ended_ms", with = "super::rfc3339::option")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub ended_ms: Option<u64>,
    /// The reason for the last skipped move.
    #[serde(default)]
    pub last_skip: Option<String>,
}
