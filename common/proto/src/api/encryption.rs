//! Encryption at rest: the keys of projects and of volumes.

use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// The key of one volume: the two AES-256 keys of XTS.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DataKey {
    pub data: [u8; 32],
    pub tweak: [u8; 32],
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// The state of an encrypted volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Encryption {
    /// All that is written to it is encrypted.
    Encrypted,
    /// A key that it needs was deleted: it can never be read again.
    KeyDeleted,
}

/// Creates or replaces the key of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NewKey {
    /// Name of a provider in the meta servers' configuration. The default is the present key's, else the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
}

/// Changes how the key of a project is used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateKey {
    /// Whether all new volumes of the project are encrypted.
    pub encrypt_by_default: bool,
}

/// The key of a project, which wraps the keys of its volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyInfo {
    pub project: String,
    /// Identifies the key without revealing it; a rotation changes it.
    pub fingerprint: String,
    pub provider: String,
    /// When it was created or last rotated.
    #[serde(rename = "created_at", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub created_ms: u64,
    pub encrypt_by_default: bool,
    /// Volumes and images that it protects, including deleted ones whose data is still kept.
    pub volumes: u64,
    /// The previous key is still needed.
    pub rotating: bool,
    /// A meta server's last attempt to have the provider unwrap it has failed; `GET /v1/health` says why.
    pub provider_failing: bool,
}
