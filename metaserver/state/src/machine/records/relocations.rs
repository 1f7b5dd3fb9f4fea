//! Chunks of ancestors that have just moved: see [`crate::placement::relocations`].

use levee_proto::{ChunkId, NodeId, ReplicaId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Relocations {
    /// The number of the newest one that there has been.
    pub last: u64,
    /// Oldest first.
    pub pending: VecDeque<Relocation>,
    /// The number of the last expired one that concerned each node.
    pub expired: BTreeMap<NodeId, u64>,
}

impl Relocations {
    pub fn is_unused(&self) -> bool {
        self.last == 0
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Relocation {
    pub number: u64,
    pub volume: VolumeId,
    pub index: u32,
    /// The chunk that was at this index.
    pub chunk: ChunkId,
    /// Its replicas and fragments that have left. They are on delete lists, but not due yet.
    pub old: Vec<ReplicaId>,
}
