//! What happened in the cluster, as the meta servers remember it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What an event is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    Cluster,
    Member,
    Node,
    Disk,
    Volume,
    Snapshot,
    Repair,
    Rebalance,
    Maintenance,
    /// Two nodes, and the network between them.
    Link,
    /// How full the cluster is.
    Capacity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    Info,
    /// Something works, but is degraded.
    Warning,
    /// Something does not work, or may be lost.
    Error,
}

/// An entry of the event log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// Sequence number, starting at 1.
    pub seq: u64,
    /// When it happened, by the leader's clock.
    #[serde(rename = "time", alias = "at_ms", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub at_ms: u64,
    pub kind: EventKind,
    pub severity: Severity,
    /// The name of the volume or node, or the number of the disk or meta server.
    pub subject: String,
    /// Human-readable description.
    pub text: String,
}

/// Events in order, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventPage {
    #[serde(rename = "items")]
    pub events: Vec<Event>,
    /// The `after` of the page that follows.
    pub next: u64,
    /// Sequence number of the oldest event that is still stored.
    pub oldest: u64,
    /// Sequence number of the newest event; 0 if there is none.
    pub newest: u64,
}
