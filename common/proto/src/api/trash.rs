//! Deleted volumes that can still be brought back.
//!
//! | method and path | request | answer |
//! | --- | --- | --- |
//! | `GET /v1/trash?volume=&label=&after=&limit=` | | [`Page`](super::Page)`<`[`TrashedVolume`]`>` |
//! | `POST /v1/trash/undelete` | [`UndeleteVolume`] | [`VolumeInfo`](super::VolumeInfo) |
//! | `POST /v1/trash/purge` | [`PurgeVolumes`] | 204 |
//! | `GET`, `PATCH /v1/trash/policy` | [`TrashPolicy`] | [`TrashPolicy`] |

use crate::ids::VolumeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The longest retention of the trash, in seconds.
pub const MAX_RETENTION_S: u64 = 365 * 86_400;
/// Most volumes that one request purges.
pub const MAX_PURGED: usize = 4096;

/// A volume in the trash. Several can have had the same name, so requests use the id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrashedVolume {
    pub id: VolumeId,
    /// The name that it had.
    pub name: String,
    /// Bytes.
    pub size: u64,
    pub copies: u8,
    /// Bytes in its allocated chunks, per copy: an upper bound of its own data.
    pub used: u64,
    #[serde(rename = "deleted_at", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub deleted_ms: u64,
    /// When it is purged, unless its space is needed earlier.
    #[serde(rename = "expires_at", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub expires_ms: u64,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Only on request (`space=true`), and absent until all its chunks have been measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<super::VolumeSpace>,
}

/// Brings a volume back from the trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UndeleteVolume {
    pub id: VolumeId,
    /// Its new name, in the same project; the name that it had, if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// Deletes volumes in the trash for good: all of them, or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PurgeVolumes {
    pub ids: Vec<VolumeId>,
}

/// How long deleted volumes are kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrashPolicy {
    /// Also applies to the volumes that are in the trash already. With 0, volumes are deleted at once.
    pub retention_seconds: u64,
}
