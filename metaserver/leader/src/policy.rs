//! What operators decide.

use std::time::Duration;

/// What operators decide about nodes that are away.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// A node that was not heard for this long is down.
    pub down_after: Duration,
    /// How long nothing must be heard of a disk until it is treated as lost.
    pub after: Duration,
    /// Bytes per second for background copying in the whole cluster; none: no limit.
    pub rate: Option<u64>,
}
