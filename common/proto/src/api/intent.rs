//! What a node is to do, told to its daemon.

use super::{ChunkInfo, DiskState, ReplicaRef, StandbyIntent, StateMark, Tenure};
use crate::ids::*;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use utoipa::ToSchema;

/// What a node should do. `revision` moves whenever anything in it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Intent {
    pub revision: u64,
    /// Volumes that this node should serve.
    pub attach: Vec<AttachIntent>,
    /// Volumes that migrate to or from this node, and that the other node serves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standby: Vec<StandbyIntent>,
    /// Every node's data links, so that gateways find replicas; absent: as the node has them, whose request named this
    /// `peers_mark`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers: Option<Vec<PeerInfo>>,
    /// Changes whenever `peers` do.
    #[serde(default)]
    pub peers_mark: u64,
    /// Replicas that nothing needs any more; at most a page of them at a time.
    pub deletes: Vec<ReplicaRef>,
    /// Disks whose replicas are to be put elsewhere, by the gateways that have replicas there.
    #[serde(default)]
    pub evacuate: Vec<EvacuateDisk>,
    /// Background work allowed on this node, bytes per second; absent: no limit.
    #[serde(default)]
    pub background_rate: Option<u64>,
    /// Replicas that are to be put elsewhere though their disks stay in service, of volumes that this node serves. As
    /// with a disk that is drained: a newcomer first, then the old one goes. The meta server says where the newcomer
    /// goes. One that is not named any more stays.
    #[serde(default)]
    pub moves: Vec<MoveReplica>,
    #[serde(default, skip_serializing_if = "Relocated::is_empty")]
    pub relocated: Relocated,
    /// Volumes that were given new epochs, and how often; any other is in its first era.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub eras: Vec<VolumeEra>,
    /// The state that this was read from. A daemon follows none that is older than one it has seen, and tells of it
    /// instead: see [`Seen`]. Once in each generation it reports an [`Inventory`].
    #[serde(default)]
    pub state: StateMark,
    /// The enabled features. A node must not use a feature on disks or links before it is listed here.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub features: BTreeSet<String>,
}

/// How often a volume was given new epochs: fences of a later era stand above all of earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeEra {
    pub volume: VolumeId,
    pub era: Era,
}

impl Intent {
    /// Each volume's replicas that are to be put elsewhere.
    pub fn moves_by_volume(&self) -> BTreeMap<VolumeId, Moves> {
        let mut moves: BTreeMap<_, Moves> = BTreeMap::new();
        for MoveReplica { volume, replica, index } in &self.moves {
            moves.entry(*volume).or_default().insert(*replica, *index);
        }
        moves
    }
}

/// The chunks that have moved, of the ancestors of the volumes that a node serves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Relocated {
    /// The number of the last one that is no longer listed. A gateway that has missed it has to ask for the maps.
    pub expired: u64,
    /// Oldest first.
    pub chunks: Vec<RelocatedChunk>,
}

impl Relocated {
    pub fn is_empty(&self) -> bool {
        self.last() == 0
    }

    /// The highest number, listed or not.
    pub fn last(&self) -> u64 {
        self.chunks.last().map_or(0, |chunk| chunk.number).max(self.expired)
    }
}

/// A chunk that was packed or freed, or whose replicas or fragments have changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RelocatedChunk {
    /// Larger for later ones.
    pub number: u64,
    pub volume: VolumeId,
    pub index: u32,
    /// The chunk that was at this index.
    pub before: ChunkId,
    /// Absent: it held no data, and was freed.
    pub now: Option<ChunkInfo>,
}

/// A replica that is to be put elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct MoveReplica {
    pub volume: VolumeId,
    pub replica: ReplicaId,
    /// Of its chunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
}

/// The replicas of one volume that are to be put elsewhere, each with [`MoveReplica::index`].
pub type Moves = BTreeMap<ReplicaId, Option<u32>>;

/// A disk whose replicas are to be put elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EvacuateDisk {
    pub disk: DiskId,
    /// [`DiskState::Draining`] or [`DiskState::Dead`].
    pub state: DiskState,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AttachIntent {
    pub volume: VolumeId,
    pub name: String,
    /// Distinguishes this attachment from an earlier one of the same volume to the same node.
    pub attachment: u64,
    /// Nobody uses the volume: it is opened without a socket, to repair its copies, to complete its snapshots, to
    /// drop what no snapshot needs, or to flatten it.
    #[serde(default)]
    pub repair: bool,
    /// Moves when the volume's [`VolumeVersions`] do: they are to be fetched then.
    #[serde(default)]
    pub versions: u64,
    #[serde(default)]
    pub tenure: Tenure,
    /// The node is the target of a migration, and has to claim the volume for each request.
    #[serde(default)]
    pub borrowed: bool,
    /// The attachment belongs to a command or a service, so its socket must not be where guests expect it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub private_socket: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerInfo {
    pub node: NodeId,
    /// The name in its certificate.
    #[serde(default)]
    pub name: String,
    pub cores: Vec<String>,
    /// Disks of the node, and in how many shards each is divided.
    pub disks: Vec<PeerDisk>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerDisk {
    pub disk: DiskId,
    pub shards: u16,
}
