//! The meta server: Raft as one atomic object. Which node is a member, or the sole one, is noted at the node.

use crate::order::Epoch;
use crate::quorum::Quorum;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Meta {
    pub epoch: Epoch,
    /// Number of the chunk's config.
    pub config: u8,
    pub quorum: Quorum,
    /// Gateways that were ever opened.
    pub incarnations: u8,
}

impl Meta {
    pub fn first(quorum: Quorum) -> Meta {
        Meta { epoch: 1, config: 1, quorum, incarnations: 1 }
    }
}
