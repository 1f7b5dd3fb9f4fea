//! Projects, their quotas and their usage.
//!
//! | method and path | request | answer |
//! | --- | --- | --- |
//! | `POST /v1/projects` | [`CreateProject`] | [`ProjectInfo`] (201) |
//! | `GET /v1/projects?after=&limit=&deleted=` | | [`Page`](super::Page)`<`[`ProjectInfo`]`>` |
//! | `GET`, `DELETE /v1/projects/{name}` | | [`ProjectInfo`], 204 |
//! | `PATCH /v1/projects/{name}` | [`UpdateProject`] | [`ProjectInfo`] |

use crate::units::show_size;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;
use uuid::Uuid;

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    /// Volumes and images.
    Volumes,
    Snapshots,
    /// Sizes of volumes, times their copies.
    ProvisionedBytes,
    /// Data on disks in all copies, as last measured.
    StoredBytes,
    /// The sum of the volumes' IOPS limits.
    Iops,
}

impl Resource {
    pub const ALL: [Resource; 5] =
        [Resource::Volumes, Resource::Snapshots, Resource::ProvisionedBytes, Resource::StoredBytes, Resource::Iops];

    /// As in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Resource::Volumes => "volumes",
            Resource::Snapshots => "snapshots",
            Resource::ProvisionedBytes => "provisioned_bytes",
            Resource::StoredBytes => "stored_bytes",
            Resource::Iops => "iops",
        }
    }

    /// An amount of it, for a person.
    pub fn show(self, amount: u64) -> String {
        match self {
            Resource::ProvisionedBytes | Resource::StoredBytes => show_size(amount),
            _ => amount.to_string(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreateProject {
    /// Lowercase letters, digits and `-`. The name of a deleted project cannot be used again.
    #[schema(pattern = "^[a-z][a-z0-9-]*$", max_length = 32)]
    pub name: String,
    /// Resources that are absent are not limited.
    #[serde(default)]
    pub quotas: BTreeMap<Resource, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateProject {
    /// Quotas to set; null removes one, and others are unchanged. A quota may be below what is in use.
    pub quotas: BTreeMap<Resource, Option<u64>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ProjectInfo {
    pub name: String,
    /// Only its usage is left.
    pub deleted: bool,
    pub quotas: BTreeMap<Resource, u64>,
    /// What counts against the quotas now.
    pub used: BTreeMap<Resource, u64>,
    pub usage: ProjectUsage,
}

/// Totals since the project was created. The usage of a period is the difference between two readings.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ProjectUsage {
    /// The time of this reading.
    #[serde(rename = "time", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub at_ms: u64,
    pub provisioned_byte_hours: f64,
    pub stored_byte_hours: f64,
    #[serde(flatten)]
    pub io: IoTotals,
}

/// Reads and writes of guests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IoTotals {
    pub reads: u64,
    pub writes: u64,
    pub read_bytes: u64,
    pub write_bytes: u64,
}

impl IoTotals {
    /// Combines each counter with the same one of `other`.
    pub fn combine(self, other: IoTotals, with: fn(u64, u64) -> u64) -> IoTotals {
        IoTotals {
            reads: with(self.reads, other.reads),
            writes: with(self.writes, other.writes),
            read_bytes: with(self.read_bytes, other.read_bytes),
            write_bytes: with(self.write_bytes, other.write_bytes),
        }
    }
}

impl std::ops::AddAssign for IoTotals {
    fn add_assign(&mut self, more: IoTotals) {
        *self = self.combine(more, u64::saturating_add);
    }
}

/// What one process of a storage daemon has served since it started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIo {
    pub incarnation: Uuid,
    pub projects: BTreeMap<String, IoTotals>,
}
