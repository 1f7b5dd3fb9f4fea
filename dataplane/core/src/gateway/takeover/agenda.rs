//! What a takeover has still to do, and what it knew when it last looked.

use crate::gateway::chunk::Positions;
use levee_proto::DiskId;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Agenda {
    pub to_examine: Positions,
    /// Chunks that could not be decided although enough members have answered.
    pub failed: Positions,
    /// The sessions that were up, and the disks that were dead.
    pub up: BTreeSet<(DiskId, u64)>,
    pub dead: Vec<DiskId>,
    pub patience: Patience,
}

/// Whether to wait for the copies beyond a quorum. One that is left out makes its chunk degraded for a while.
#[derive(Clone, Copy, Default)]
pub(super) struct Patience {
    /// Some fence has made progress within the grace period. That of a large volume takes many responses.
    pub in_general: bool,
    /// Some fence has ended within it.
    pub for_requests: bool,
}
