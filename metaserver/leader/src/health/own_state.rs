//! What a meta server knows of its own clock and keys.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What health and metrics show.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClockStatus {
    pub is_unconfirmed: bool,
    /// How far this host's wall clock is ahead; 0 within the tolerance.
    pub own_error_ms: i64,
    /// The same for each witness that is outside the tolerance.
    pub errors_ms: Vec<(String, i64)>,
}

impl ClockStatus {
    /// Whether data may be deleted because its time has come.
    pub fn allows_expiry(&self) -> bool {
        !self.is_unconfirmed && self.own_error_ms == 0
    }
}

/// The results of a member's last provider calls, as it reports them to the leader.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeyReport {
    /// Fingerprints of the keys that its providers unwrap.
    pub usable: BTreeSet<String>,
    /// Projects with a key that they do not unwrap.
    pub failing: BTreeSet<String>,
    /// The error for the first of these projects.
    pub reason: Option<String>,
}
