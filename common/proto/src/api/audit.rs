//! The audit log: who changed what, or tried to.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A request for a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditedRequest {
    /// `token/NAME`, `oidc/SUBJECT`, `node/NAME`, `meta/ID`, or `anonymous` while a cluster is being secured.
    pub who: String,
    /// The caller's IP address.
    pub from: String,
    /// Identifies the request in the daemons' logs.
    pub request_id: String,
    pub method: String,
    pub path: String,
    /// The first 512 bytes of the body.
    pub body: String,
}

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum AuditResult {
    Done,
    /// It was passed to a storage daemon; another record with the same request id has the result.
    Begun,
    /// It was allowed, but answered with an error.
    Failed,
    /// The caller's role does not allow it.
    Denied,
}

/// One entry of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditRecord {
    /// Records are numbered without gaps, so that an export shows whether it is complete.
    pub seq: u64,
    #[serde(rename = "time", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub at_ms: u64,
    #[serde(flatten)]
    pub request: AuditedRequest,
    pub result: AuditResult,
    /// The HTTP status of a request that failed or was denied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
}
