//! Bringing a volume back from the copies that are left.
//!
//! | method and path | request | answer |
//! | --- | --- | --- |
//! | `GET /v1/volumes/{name}/salvage` | | [`SalvagePlan`] |
//! | `POST /v1/volumes/{name}/salvage` | [`SalvageVolume`] | [`VolumeInfo`](super::VolumeInfo) |
//! | `GET /v1/volumes/{name}/salvage/status` | | [`SalvageStatus`] |

use crate::ids::DiskId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What salvaging a volume would give up, including in its deleted ancestors. What damaged copies lack is not known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SalvagePlan {
    /// The dead disks whose copies are given up, in ascending order.
    pub disks: Vec<DiskId>,
    /// The volumes whose content may change: this one, and all that share the salvaged data. In ascending order.
    pub volumes: Vec<String>,
    /// Chunks whose remaining copies may lack acknowledged writes.
    pub stale_chunks: u64,
    /// Chunks without a remaining copy. They will read as zeros or, in a clone, as its parent.
    pub lost_chunks: u64,
}

/// Accepts the loss that a plan describes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SalvageVolume {
    /// The disks of the plan. The request is refused if the plan has changed.
    pub disks: Vec<DiskId>,
    /// The volumes of the plan.
    pub volumes: Vec<String>,
}

/// The state of a volume's most recent salvage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SalvageStatus {
    /// A gateway is still merging or replacing copies.
    pub running: bool,
    /// Why it failed; absent while it is running, and if it succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocker: Option<String>,
}
