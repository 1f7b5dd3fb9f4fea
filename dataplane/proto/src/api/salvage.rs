//! Bringing a volume back from the copies that are left.
//!
//! | method and path | request | answer |
//! | --- | --- | --- |
//! | `GET /v1/volumes/{name}/salvage` | | [`SalvagePlan`] |
//! | `POST /v1/volumes/{name}/salvage` | [`SalvageVolume`] | [`VolumeInfo`](super::VolumeInfo) |

use crate::ids::DiskId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What salvaging a volume would give up, including in its deleted ancestors. Damage within copies is not known here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SalvagePlan {
    /// The dead disks whose copies are given up, in ascending order.
    pub disks: Vec<DiskId>,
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
}
