//! What a storage daemon may ask of the others.

use super::trust::{Secret, Trust};
use crate::ids::{ChunkId, Epoch, Era, NodeId, ReplicaId, Version, VolumeId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The meta servers' statement that a node serves a volume. It is valid until its attachment ends, and only on links
/// that this node's certificate authenticates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub node: NodeId,
    pub volume: VolumeId,
    pub attachment: u64,
    pub era: Era,
    pub epoch: Epoch,
    /// The ancestors and mirrors that a clone reads, each up to a version.
    pub reads: Vec<(VolumeId, Version)>,
    /// The largest ids that were given out. A node that holds others takes them as proof of an outdated state.
    pub last: (ChunkId, ReplicaId),
}

/// A grant as its holder presents it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SignedGrant {
    pub volume: VolumeId,
    /// Never smaller in a later grant for the volume, since answers can overtake each other.
    pub order: u64,
    /// The signature in hexadecimal, a space, and the grant as JSON.
    pub text: Secret,
}

/// Which certificates and grants are valid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Roster {
    /// Changes when the trust settings do, or an attachment ends.
    pub mark: u64,
    /// Absent in an open cluster.
    pub trust: Option<Trust>,
    pub attachments: Attachments,
}

/// The attachments that existed at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attachments {
    /// The largest id that was given out.
    pub last: u64,
    /// In ascending order.
    pub live: Vec<u64>,
}

impl Attachments {
    /// An attachment that is newer than this list has not ended, as far as the list tells.
    pub fn has_ended(&self, attachment: u64) -> bool {
        attachment <= self.last && self.live.binary_search(&attachment).is_err()
    }
}
