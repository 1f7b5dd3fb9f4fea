//! Storage daemons and their disks.

use levee_proto::api::{DiskClass, DiskState, FULL_WEIGHT, Location, ReplicaRef, Software};
use levee_proto::{CHUNK_SIZE, ChunkId, DiskId, NodeId, ReplicaId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// A storage daemon, as it last registered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub name: String,
    /// The process that registered last.
    pub incarnation: Uuid,
    /// Earlier ones, oldest first: a late message of one of them must not depose the newest.
    pub retired: Vec<Uuid>,
    pub admin_url: String,
    pub cores: Vec<String>,
    /// The disks that it brought along when it last registered.
    pub disks: BTreeSet<DiskId>,
    /// Moves whenever the node's intent changes.
    pub revision: u64,
    /// Failure domains; without, the node is one by itself.
    #[serde(default)]
    pub zone: Option<String>,
    #[serde(default)]
    pub rack: Option<String>,
    /// With which nodes it shares chunks: see [`crate::placement::copysets`].
    #[serde(default)]
    pub group: Option<u32>,
    /// That it is being emptied, if it is.
    #[serde(default)]
    pub drain: Option<Decision>,
    /// It leaves the cluster as soon as its disks are empty.
    #[serde(default)]
    pub removed: bool,
    /// What `incarnation` runs. Unknown for a while if it registered below level 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub software: Option<Software>,
    /// The address of its iSCSI target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub portal: Option<String>,
    /// Its addresses on further networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_portals: Vec<String>,
}

/// A disk that was registered once. It stays known when its node starts without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    pub uuid: Uuid,
    pub node: NodeId,
    pub path: String,
    /// Bytes usable for data.
    pub capacity: u64,
    pub shards: u16,
    /// Replicas on the disk, those that wait to be deleted included.
    pub placed: u64,
    /// Replicas that nothing needs any more and whose deletion the node has not confirmed.
    pub deletes: BTreeSet<ReplicaRef>,
    /// That it is being drained, if it is.
    #[serde(default)]
    pub drain: Option<Decision>,
    /// Present if it was declared dead. Stands beside `drain`: a disk that is found again is drained on.
    #[serde(default)]
    pub death: Option<Decision>,
    #[serde(default)]
    pub class: DiskClass,
    /// As [`levee_proto::api::SetDiskWeight`].
    #[serde(default = "full_weight")]
    pub weight: u32,
    /// It leaves the cluster as soon as no chunk has a replica on it.
    #[serde(default)]
    pub removed: bool,
    /// Those of `deletes` that must not be deleted yet: see [`crate::placement::retired`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retired: BTreeMap<ChunkId, Retired>,
}

/// A former member of the chunk at `index`, or a former fragment of its pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retired {
    pub replica: ReplicaId,
    pub volume: VolumeId,
    pub index: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fragment: Option<u8>,
}

fn full_weight() -> u32 {
    FULL_WEIGHT
}

/// Who says that a disk is dead. One can only take back what itself or a lesser one said.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Decider {
    /// Nothing was heard of it for long; over when it is heard of again.
    Silence,
    /// Its daemon reported that it failed.
    Failure,
    Operator,
}

/// Who took a disk out of service, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    pub by: Decider,
    /// Human-readable text.
    pub reason: Option<String>,
}

impl Disk {
    /// How many replicas fit if each takes a whole chunk.
    pub fn slots(&self) -> u64 {
        self.capacity / CHUNK_SIZE
    }

    pub fn state(&self) -> DiskState {
        match (&self.death, &self.drain) {
            (Some(_), _) => DiskState::Dead,
            (None, Some(_)) => DiskState::Draining,
            (None, None) => DiskState::InService,
        }
    }

    /// Why it is not in service.
    pub fn reason(&self) -> Option<&str> {
        self.death.as_ref().or(self.drain.as_ref())?.reason.as_deref()
    }

    /// Replicas of chunks that exist.
    pub fn live(&self) -> u64 {
        self.placed.saturating_sub(self.deletes.len() as u64)
    }

    /// The same with the retired ones, whose data may be nowhere else.
    pub fn needed(&self) -> u64 {
        self.live() + self.retired.len() as u64
    }

    /// The replicas that its node may delete now.
    pub fn due_deletes(&self) -> impl Iterator<Item = ReplicaRef> + '_ {
        self.deletes.iter().copied().filter(|replica| !self.retired.contains_key(&replica.chunk))
    }

    /// Whether a replica of the chunk waits here to be deleted.
    pub(crate) fn deletes_chunk(&self, id: DiskId, chunk: ChunkId) -> bool {
        let replica = |n| ReplicaRef { disk: id, chunk, replica: ReplicaId(n) };
        self.deletes.range(replica(0)..=replica(u64::MAX)).next().is_some()
    }
}

impl Node {
    pub fn location(&self) -> Location<'_> {
        Location { zone: self.zone.as_deref(), rack: self.rack.as_deref() }
    }
}
