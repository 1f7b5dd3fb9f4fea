//! What is not known to be complete, or is known to be damaged: see [`crate::volumes::findings`].

use levee_proto::api::{Baseline, Flaws};
use levee_proto::{Epoch, NodeId, Version};
use serde::{Deserialize, Serialize};

/// A volume without one has all the copies that its map names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Doubt {
    /// The node of the newest gateway, until that has stopped and reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gateway: Option<NodeId>,
    /// `flaws` is complete: no gateway has run since they were reported.
    pub is_final: bool,
    /// A disk was restarted during maintenance. The check is not urgent, and health does not wait for it.
    pub recheck: bool,
    #[serde(skip_serializing_if = "Flaws::is_empty")]
    pub flaws: Flaws,
    /// Grows when another gateway than the newest reports damage, and with `replaced`.
    pub serial: u64,
    /// The serial number of the last replacement of a replica on a removed disk.
    pub replaced: u64,
    /// The version at which a replicator has rewritten the whole volume. It hides older losses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rewritten: Option<Version>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedBaseline {
    pub baseline: Baseline,
    /// Milliseconds since 1970.
    pub recorded_ms: u64,
}

/// How far a volume has been scrubbed. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubPosition {
    /// The index at which the pass continues.
    pub next: u32,
    pub advanced_ms: u64,
    /// When the previous pass ended.
    pub passed_ms: u64,
    /// The epoch in which it did, and its number in that epoch.
    pub last_pass: (Epoch, u64),
}
