//! The credentials of operators and programs.

use super::trust::Secret;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Name of the token that a cluster is secured with.
pub const FIRST_TOKEN: &str = "admin";

/// What a token allows. Each role includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Reads state and metrics.
    Viewer,
    /// Manages volumes, snapshots and images; drains, rebalances and starts maintenance.
    Operator,
    /// Also adds and removes disks, nodes and meta servers, manages credentials, and reads the audit log.
    Admin,
}

impl Role {
    pub const ALL: [Role; 3] = [Role::Viewer, Role::Operator, Role::Admin];

    pub fn name(self) -> &'static str {
        match self {
            Role::Viewer => "viewer",
            Role::Operator => "operator",
            Role::Admin => "admin",
        }
    }
}

/// Asks for a new token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreateToken {
    /// Identifies it in lists and in the audit log.
    pub name: String,
    pub role: Role,
    /// The only project that the role applies to; absent: the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// How long it is valid; the default is 90 days, the limit ten years.
    #[serde(default)]
    pub seconds: Option<u64>,
}

/// A token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenInfo {
    pub name: String,
    pub role: Role,
    /// The only project that the role applies to; absent: the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    #[serde(rename = "created", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub created_ms: u64,
    #[serde(rename = "expires", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub expires_ms: u64,
}

/// A new token. It is shown only here: the cluster keeps its hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedToken {
    /// For the header `Authorization: Bearer`.
    pub token: Secret,
    pub info: TokenInfo,
}

/// Who the caller is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Session {
    /// `token/NAME`, `oidc/SUBJECT`, or `anonymous` in an open cluster.
    pub name: String,
    pub role: Role,
    /// The only project that the role applies to; absent: the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
}
