//! Where the chunks of a volume are, and how gateways have that changed.

use super::{FragmentInfo, PackInfo};
use crate::ids::{ChunkId, ConfigNo, DiskId, Epoch, NodeId, ReplicaId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One chunk's place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChunkInfo {
    /// Position in the volume.
    pub index: u32,
    pub chunk: ChunkId,
    pub config: ConfigNo,
    pub replicas: Vec<ReplicaPlace>,
    /// Has the blocks of which the chunk has no entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pack: Option<Box<PackInfo>>,
    /// Former copies and fragments that are kept until the gateway names them in `remove`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retired: Vec<RetiredReplica>,
    /// Absent: any `min_copies`, as when the volume was opened.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<WriteQuorum>,
}

/// The copies of a chunk that must have a write before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum WriteQuorum {
    /// Copies on this many nodes.
    Any(u8),
    /// The copy on this disk. All others are recorded as behind.
    Only(DiskId),
}

impl WriteQuorum {
    /// Whether these copies are enough. Two on one node fail together, and count as one.
    #[inline]
    pub fn is_met_by(self, mut places: impl Iterator<Item = ReplicaPlace> + Clone) -> bool {
        match self {
            WriteQuorum::Any(nodes) => count_nodes(places) >= usize::from(nodes),
            WriteQuorum::Only(disk) => places.any(|place| place.disk == disk),
        }
    }

    /// The fewest copies that can meet it.
    pub fn size(self) -> u8 {
        match self {
            WriteQuorum::Any(nodes) => nodes,
            WriteQuorum::Only(_) => 1,
        }
    }
}

/// On how many nodes these few copies are.
#[inline]
pub fn count_nodes(places: impl Iterator<Item = ReplicaPlace> + Clone) -> usize {
    let is_first = |(at, place): &(usize, ReplicaPlace)| places.clone().take(*at).all(|it| it.node != place.node);
    places.clone().enumerate().filter(is_first).count()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaPlace {
    pub replica: ReplicaId,
    pub node: NodeId,
    pub disk: DiskId,
}

/// Asks for chunks. Those that exist already are answered as they are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AllocateChunks {
    /// Refused unless it is the volume's current epoch.
    pub epoch: Epoch,
    /// At most 256 at a time.
    pub indexes: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AllocatedChunks {
    /// In the order asked for.
    pub chunks: Vec<ChunkInfo>,
}

/// A gateway asks for other replica sets. Each change is made or refused by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangeReplicas {
    /// Refused unless it is the volume's current epoch.
    pub epoch: Epoch,
    /// At most 256 at a time, each of another chunk. None: it is only asked whether the epoch is the current one.
    pub changes: Vec<ReplicaChange>,
}

/// One chunk's change. It has an effect only if `config` is the chunk's present number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaChange {
    /// Position of the chunk in the volume.
    pub index: u32,
    pub config: ConfigNo,
    /// Members that are to leave; those that stay hold every acknowledged write. All of them, with none added: the
    /// chunk holds no data and is given back.
    pub remove: Vec<ReplicaId>,
    /// How many new members the meta server is to place. The result has `copies` or one more.
    pub add: u8,
    /// The new write quorum, in a change that neither adds nor removes. Members that meet it hold every acknowledged
    /// write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<WriteQuorum>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangedReplicas {
    /// What the chunks are now, in the order asked for, without those that are no more. A chunk whose config number has
    /// not moved was not changed.
    pub chunks: Vec<ChunkInfo>,
    /// Why some were not, if so: human-readable.
    #[serde(default)]
    pub refused: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangedPack {
    /// After `Begin` or `BeginMove`: the pack with only the reserved fragments.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved: Option<PackInfo>,
    /// After `Commit` or `CommitMove`, even a refused one: the chunk that is at the index now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunk: Option<ChunkInfo>,
    /// Why the step had no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<String>,
}

impl FragmentInfo {
    pub fn place(&self) -> ReplicaPlace {
        ReplicaPlace { replica: self.replica, node: self.node, disk: self.disk }
    }
}

/// A copy or fragment that was replaced because its disk was dead. It is kept until its replacement is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetiredReplica {
    pub place: ReplicaPlace,
    /// Its number, if it is a fragment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fragment: Option<u8>,
}
