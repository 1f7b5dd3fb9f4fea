//! What a new volume or clone can be given beside its name, size and copies.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The project of volumes whose names do not say one.
pub const DEFAULT_PROJECT: &str = "default";

/// The failover policies that name no group.
pub const FAILOVER_ANY: &str = "any";
pub const FAILOVER_NONE: &str = "none";

/// The label of a clone that exists only while a snapshot is mounted. Schedules skip such volumes.
pub const MOUNT_CLONE_LABEL: &str = "levee.mounted-snapshot";

/// The project in a name of the form `PROJECT:NAME`.
pub fn project_of(name: &str) -> Option<&str> {
    name.split_once(':').map(|(project, _)| project)
}

/// Optional settings of a new volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeOptions {
    /// Encrypts the volume. Clones of encrypted snapshots are always encrypted, and so are all new volumes of a project
    /// that encrypts by default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub encrypt: bool,
    /// Keys and values chosen by the user.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Deletion is refused while this is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protected: bool,
    /// Its volume type. If absent, a clone has its parent's, and any other volume its project's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_type: Option<String>,
    /// Who may take over when its node is down: `any`, `none`, or names of nodes, zones and racks, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<String>,
}

impl VolumeOptions {
    pub fn is_default(&self) -> bool {
        *self == VolumeOptions::default()
    }
}
