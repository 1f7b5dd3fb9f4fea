//! Times in which nothing is repaired, because somebody works on the machines.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The longest window, seconds: a week. One that is forgotten must not leave the cluster without repair for ever.
pub const MAX_MAINTENANCE_S: u64 = 7 * 24 * 3600;

/// Opens a maintenance window, or changes the end of an open one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StartMaintenance {
    /// Name of the node that is worked on; absent: the whole cluster.
    #[serde(default)]
    pub node: Option<String>,
    /// Length of the window; at most a week.
    pub seconds: u64,
    /// Shown in lists and events.
    #[serde(default)]
    pub reason: Option<String>,
}

/// A maintenance window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MaintenanceWindow {
    /// Absent: the whole cluster.
    #[serde(default)]
    pub node: Option<String>,
    /// When the window was opened.
    #[serde(rename = "since", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub since_ms: u64,
    #[serde(rename = "until", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub until_ms: u64,
    #[serde(default)]
    pub reason: Option<String>,
}

/// The open maintenance windows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MaintenanceInfo {
    #[serde(rename = "items")]
    pub windows: Vec<MaintenanceWindow>,
}
