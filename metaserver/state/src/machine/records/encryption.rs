//! Wrapped keys. No key is ever part of the state or of the log in plain form.

use serde::{Deserialize, Serialize};

/// A project's key as a provider has wrapped it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProviderKey {
    pub fingerprint: String,
    pub provider: String,
    pub wrapped: String,
}

/// The key of a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectKey {
    pub current: ProviderKey,
    /// Kept during a rotation, until it wraps no data key any more.
    pub previous: Option<ProviderKey>,
    pub created_ms: u64,
    pub encrypt_by_default: bool,
}

impl ProjectKey {
    pub fn all(&self) -> impl Iterator<Item = &ProviderKey> {
        std::iter::once(&self.current).chain(&self.previous)
    }

    pub fn find(&self, fingerprint: &str) -> Option<&ProviderKey> {
        self.all().find(|key| key.fingerprint == fingerprint)
    }
}

/// The data key of an encrypted volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VolumeKey {
    /// It is made when a gateway first needs it, so that creating clones costs nothing more.
    Pending,
    /// `by` is the fingerprint of the project's key.
    Wrapped {
        by: String,
        wrapped: String,
    },
    Deleted,
}

impl VolumeKey {
    pub fn wrapped_by(&self) -> Option<&str> {
        if let VolumeKey::Wrapped { by, .. } = self { Some(by) } else { None }
    }
}
