//! How much the cluster holds, has promised, and may take, in the API's terms.

use super::topology::DiskClass;
use crate::ids::VolumeId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most that may be promised, in percent of the capacity: a thousand times.
pub const MAX_OVER_PROVISION_PERCENT: u32 = 100_000;

/// Capacity limits of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CapacityLimits {
    /// Overcommit limit: the total size of all volumes, times their copies, in percent of the capacity of the disks in
    /// service. 300 allows three times the capacity. Absent: no limit.
    pub over_provision_percent: Option<u32>,
    /// Disk usage, in percent, at which the cluster warns. Absent: never.
    pub warn_percent: Option<u8>,
    /// Disk usage, in percent, at which new volumes, clones, snapshots and larger sizes are refused. Absent: never.
    pub full_percent: Option<u8>,
}

impl Default for CapacityLimits {
    fn default() -> CapacityLimits {
        CapacityLimits { over_provision_percent: None, warn_percent: Some(80), full_percent: Some(95) }
    }
}

/// A new value for a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Limit {
    None,
    Percent(u32),
}

impl Limit {
    pub fn percent(self) -> Option<u32> {
        match self {
            Limit::None => None,
            Limit::Percent(percent) => Some(percent),
        }
    }
}

/// Changes capacity limits; absent fields are unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangeLimits {
    /// 1 to 100,000 percent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub over_provision: Option<Limit>,
    /// 1 to 100 percent, no more than `full`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warn: Option<Limit>,
    /// 1 to 100 percent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full: Option<Limit>,
}

/// How full the cluster is, by its own limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CapacityLevel {
    #[default]
    Fine,
    /// Disk usage has reached the warning level.
    Warn,
    /// New volumes, clones, snapshots and larger sizes are refused.
    Full,
}

/// Capacity and usage of the cluster, in bytes. Only disks in service count; deleted volumes do not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CapacityInfo {
    pub limits: CapacityLimits,
    pub capacity: u64,
    /// The total size of all volumes, times their copies.
    pub provisioned: u64,
    /// The limit of `provisioned`; absent: no limit.
    #[serde(default)]
    pub provisionable: Option<u64>,
    /// The used part of `reported`.
    pub used: u64,
    /// Capacity of the disks whose daemons have reported to the current leader.
    pub reported: u64,
    pub level: CapacityLevel,
    /// A description of the problem and its remedy, if there is one.
    #[serde(default)]
    pub detail: Option<String>,
    /// The same for each class that has disks in service.
    #[serde(default)]
    pub classes: Vec<ClassCapacity>,
    /// Absent until all disks in service have reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<Room>,
}

/// An estimate of how much more data guests can write while a node can still be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Room {
    /// Of one copy.
    pub bytes: u64,
    /// The copies that it assumes: three, or one on each node of a smaller cluster.
    pub copies: u8,
    /// There are more nodes than copies, and `bytes` leaves the space to re-replicate the largest.
    pub has_spare_node: bool,
}

/// Capacity and usage of the disks in service of one class, in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClassCapacity {
    pub class: DiskClass,
    pub capacity: u64,
    /// The used part of `reported`.
    pub used: u64,
    /// Capacity of the disks whose daemons have reported to the current leader.
    pub reported: u64,
    pub level: CapacityLevel,
    /// A description of the problem and its remedy, if there is one.
    #[serde(default)]
    pub detail: Option<String>,
    /// For volumes that are restricted to the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room: Option<Room>,
}

/// For how long a [`SpaceGrant`] may be used.
pub const SPACE_GRANT_MS: u64 = 1000;

/// All that an import, a restore or a transfer is going to write. Sizes are those of one copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BulkWrite {
    pub bytes: u64,
    /// What it frees when it is complete.
    #[serde(default)]
    pub freed: u64,
    pub copies: u8,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<DiskClass>,
    /// The content of a backup that is to be restored lazily. It takes no space if the cluster has it already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<String>,
}

/// What a bulk writer wants to write next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceRequest {
    pub bytes: u64,
    /// It replaces data, whose space it gives back.
    #[serde(default)]
    pub replaces: bool,
}

/// What a bulk writer may write to a volume now; with 0 it has to pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SpaceGrant {
    pub volume: VolumeId,
    pub bytes: u64,
}
