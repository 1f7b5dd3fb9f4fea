//! Tells the gateways of clones where a chunk of an ancestor has gone, so that their reads need no meta server.
//!
//! When a chunk is packed or freed, or its replicas or fragments change, the nodes of its clones find its new places in
//! their intents. The old ones are not deleted before the leader expires the relocation, which it does after a few
//! seconds. So if the meta servers fail before a node has heard of it, the old places are still there.
//!
//! Only progress depends on this. A gateway notices that it has missed a relocation, and asks for the whole map.

use crate::limits::MAX_RELOCATIONS;
use crate::machine::{Change, RELOCATIONS, Relocation, Relocations, State};
use levee_probe::mutant;
use levee_proto::api::{Problem, Relocated, RelocatedChunk, ReplicaPlace};
use levee_proto::{ChunkId, NodeId, ReplicaId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Lets the old places of relocated chunks be deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpireRelocations {
    /// The number of the last one.
    pub through: u64,
}

impl Change for ExpireRelocations {
    type Answer = ();
    const LEVEL: u32 = RELOCATIONS;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.expire_relocations(self.through);
        Ok(())
    }
}

/// What has left a chunk that has changed, if anything.
pub(crate) struct Left {
    pub index: u32,
    pub chunk: ChunkId,
    pub places: Vec<(ChunkId, ReplicaPlace)>,
}

impl State {
    /// The number of the newest relocation, unless all have expired.
    pub fn pending_relocation(&self) -> Option<u64> {
        self.tables.relocations.pending.back().map(|relocation| relocation.number)
    }

    /// Announces changes of the chunks of a volume that still exists, and deletes what has left them.
    pub(crate) fn relocate(&mut self, volume: VolumeId, left: Vec<Left>) {
        let readers = if left.is_empty() { Vec::new() } else { self.nodes_with_clones(volume) };
        for Left { index, chunk, places } in left.iter().filter(|_| !readers.is_empty()) {
            let (relocations, old) = (&mut self.tables.relocations, places.iter().map(|(_, at)| at.replica).collect());
            relocations.last += 1;
            let number = relocations.last;
            relocations.pending.push_back(Relocation { number, volume, index: *index, chunk: *chunk, old });
        }
        readers.into_iter().for_each(|node| self.touch(node));
        self.expire_relocations(self.tables.relocations.last.saturating_sub(MAX_RELOCATIONS));
        self.delete_replicas(left.into_iter().flat_map(|left| left.places).collect());
    }

    fn expire_relocations(&mut self, through: u64) {
        let pending = &mut self.tables.relocations.pending;
        let count = pending.partition_point(|relocation| relocation.number <= through);
        if count == 0 {
            return;
        }
        let last: BTreeMap<_, _> = pending.drain(..count).map(|it| (it.volume, it.number)).collect();
        for (volume, number) in last {
            for node in self.nodes_with_clones(volume) {
                let expired = self.tables.relocations.expired.entry(node).or_default();
                *expired = number.max(*expired);
            }
        }
        self.tables.relocations.expired.retain(|node, _| self.tables.nodes.contains_key(node));
        self.touch_all();
    }

    fn nodes_with_clones(&self, id: VolumeId) -> Vec<NodeId> {
        let mut snapshots = self.tables.volumes.get(&id).into_iter().flat_map(|it| it.history().snapshots.values());
        if self.level() < RELOCATIONS || !snapshots.any(|it| it.children > 0 || it.reader.is_some()) {
            return Vec::new();
        }
        let nodes = self.index.attached.keys().copied();
        nodes.filter(|node| self.ancestors_on(*node).any(|ancestor| ancestor == id)).collect()
    }

    /// The ancestors of the volumes that the node serves, with repeats.
    fn ancestors_on(&self, node: NodeId) -> impl Iterator<Item = VolumeId> + '_ {
        let parent = |id: &VolumeId| Some(self.tables.volumes.get(id)?.parent?.volume);
        let attached = self.index.attached.get(&node).into_iter().flatten();
        attached.flat_map(move |id| std::iter::successors(parent(id), parent))
    }

    pub(crate) fn relocated_for(&self, node: NodeId) -> Relocated {
        let Relocations { pending, expired, .. } = &self.tables.relocations;
        if mutant!("clones are not told of relocations") {
            return Relocated::default();
        }
        let ancestors: BTreeSet<VolumeId> = self.ancestors_on(node).take_while(|_| !pending.is_empty()).collect();
        let describe = |&Relocation { number, volume, index, chunk, .. }: &Relocation| {
            let now = self.tables.volumes.get(&volume)?.chunks.get(&index).map(|now| self.chunk_info(index, now));
            Some(RelocatedChunk { number, volume, index, before: chunk, now })
        };
        let chunks = pending.iter().filter(|relocation| ancestors.contains(&relocation.volume)).filter_map(describe);
        Relocated { expired: expired.get(&node).copied().unwrap_or(0), chunks: chunks.collect() }
    }

    /// The replicas and fragments that clones may still read.
    pub(crate) fn kept_for_clones(&self) -> BTreeSet<ReplicaId> {
        let pending = self.tables.relocations.pending.iter().filter(|_| !mutant!("old places are deleted at once"));
        pending.flat_map(|relocation| &relocation.old).copied().collect()
    }
}
