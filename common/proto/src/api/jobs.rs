//! What commands do to whole volumes: known to the cluster, so that one whose command has died is not taken for a
//! finished one.
//!
//! | method and path | request | answer |
//! | --- | --- | --- |
//! | `POST /v1/volumes/{name}/job` | [`BeginJob`] | [`VolumeInfo`](super::VolumeInfo) |
//! | `DELETE /v1/volumes/{name}/job?id=` | | [`VolumeInfo`](super::VolumeInfo) |

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

/// Longest [`BeginJob::by`], bytes.
pub const MAX_JOB_BY: usize = 200;

/// Longest [`StreamProgress::id`], bytes.
pub const MAX_STREAM_ID: usize = 400;

/// How often a command says again that it goes on with its job, milliseconds. One that has not for three times as long,
/// and uses the volume no more, makes room for others.
pub const JOB_RENEWAL_MS: u64 = 3000;

/// Begins or renews a job on a volume. It replaces an unfinished job, unless that job's client still uses the volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BeginJob {
    /// Chosen by the client; needed to attach the volume and to end the job.
    pub id: Uuid,
    pub kind: JobKind,
    /// Human-readable name of the client: its process and host.
    pub by: String,
    /// The stream that is imported. A new job with `complete` above 0 resumes an interrupted import of the same stream,
    /// and is refused unless that one got as far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<StreamProgress>,
}

/// Which stream of `levee snapshot export-diff` an import applies, and how far it has got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StreamProgress {
    /// Identifies the stream; chosen by the client.
    pub id: String,
    /// The volume is complete and durable up to this offset.
    pub complete: u64,
}

/// An import or export that is in progress on a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeJob {
    pub id: Uuid,
    pub kind: JobKind,
    pub by: String,
    /// When the job began.
    #[serde(rename = "since", alias = "since_ms", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub since_ms: u64,
    #[serde(rename = "renewed_at", alias = "renewed_ms", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub renewed_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stream: Option<StreamProgress>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum JobKind {
    /// Data is being imported; the volume cannot be used until that is complete.
    Import,
    /// The volume is being exported. If the client dies, it is detached.
    Export,
    /// The volume is a temporary clone for an export. If the client dies, it is deleted.
    Copy,
}
