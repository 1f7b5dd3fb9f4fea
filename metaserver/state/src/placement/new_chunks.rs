//! Where the replicas of new chunks go.
//!
//! They are on distinct nodes, and on disks in service. The gateway's node gets one if it stores data, so that reads
//! are local; the others go where the share of used space is smallest, which fills disks in proportion to their size
//! and takes turns among equals, in an order that differs from chunk to chunk. Nodes that are down come last: they are
//! given copies only where live nodes do not suffice and the volume's `min_copies` are on live ones, so that writes go
//! on; such a copy is made when its node is back. Where all disks of a node are drained or dead, and too few nodes are
//! left, a chunk begins with fewer copies, at least `min_copies`: the gateway asks for the others. All of it is integer
//! arithmetic over ordered maps: every member comes to the same places.

use crate::limits::MAX_ALLOCATE;
use crate::machine::{Change, Chunk, Placing, State, invalid, no_space};
use crate::placement::choose_disks::{MAKE_ROOM, Need, Room, Scope};
use levee_proto::api::{AllocateChunks, AllocatedChunks, Problem, ReplicaPlace};
use levee_proto::{ChunkId, ConfigNo, DiskId, NodeId, VolumeId};
use std::collections::BTreeSet;

/// Allocates all of the chunks that do not exist yet, or none.
impl Change for Placing<AllocateChunks> {
    type Answer = AllocatedChunks;
    const LEVEL: u32 = 1;
    const BY_GATEWAY: bool = true;

    fn validate(&self) -> Result<(), Problem> {
        let r = &self.request;
        if r.indexes.is_empty() || r.indexes.len() > MAX_ALLOCATE {
            return Err(invalid(format!("{} chunks asked for: 1 to {MAX_ALLOCATE} are allowed", r.indexes.len())));
        }
        Ok(())
    }

    fn weight(&self) -> usize {
        self.request.indexes.len() * 10 + self.lists_weight()
    }

    fn level(&self) -> u32 {
        self.needed_level()
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<AllocatedChunks, Problem> {
        let Placing { name, request, alive, full, space } = self;
        let id = state.volume_id(name)?;
        let (need, missing) = state.check_allocation(id, request)?;
        let class = state.tables.volumes[&id].class;
        let mut room = Room::of(state, Scope { alive, full, space: space.as_ref(), class, reserve: false });
        let mut plan = Vec::with_capacity(missing.len());
        for (next, index) in (state.tables.last.chunk + 1..).zip(missing) {
            let places = room.take(need, ChunkId(next)).map_err(|(live, all)| no_room(name, need, live, all))?;
            plan.push((index, places));
        }
        for (index, places) in plan {
            state.place(id, index, places, |node| node == need.gateway || alive.contains(&node));
        }
        Ok(AllocatedChunks { chunks: state.chunk_infos(id, &request.indexes) })
    }
}

impl State {
    /// What each chunk needs, and the indexes that have no chunk yet.
    fn check_allocation(&self, id: VolumeId, request: &AllocateChunks) -> Result<(Need, BTreeSet<u32>), Problem> {
        let volume = &self.tables.volumes[&id];
        let attachment = volume.holder(request.epoch)?;
        if volume.read_only {
            return Err(invalid(format!("'{}' is read-only and gets no chunks", volume.name)));
        }
        let count = volume.geometry.chunk_count(volume.size);
        if let Some(index) = request.indexes.iter().find(|i| **i >= count) {
            return Err(invalid(format!("volume '{}' has {count} chunks, there is no chunk {index}", volume.name)));
        }
        let missing = request.indexes.iter().copied().filter(|i| !volume.chunks.contains_key(i)).collect();
        let (copies, min_copies) = (volume.copies.into(), self.fewest_members(volume).into());
        let local = self.tables.placement.local_copy;
        Ok((Need { copies, min_copies, gateway: attachment.node, local }, missing))
    }

    fn place(&mut self, id: VolumeId, index: u32, places: Vec<(NodeId, DiskId)>, is_live: impl Fn(NodeId) -> bool) {
        let chunk = self.tables.last.next_chunk();
        let mut replicas = Vec::with_capacity(places.len());
        for (node, disk) in places {
            self.count_copy(disk, chunk);
            replicas.push(ReplicaPlace { replica: self.tables.last.next_replica(), node, disk });
        }
        let live = replicas.iter().copied().filter(|place| is_live(place.node));
        let quorum = self.volume(id).filter(|_| self.records_quorums()).and_then(|volume| volume.first_quorum(live));
        if let Some(chunks) = self.tables.volumes.chunks_mut(id) {
            chunks.insert(index, Chunk { id: chunk, config: ConfigNo::FIRST, replicas, pack: None, quorum });
        }
    }
}

fn no_room(name: &str, need: Need, live: usize, all: usize) -> Problem {
    let Need { copies, min_copies, .. } = need;
    no_space(format!(
        "volume '{name}' needs {copies} nodes with room for a chunk, {min_copies} of them live; \
             {all} nodes have it, {live} of them live (a share of each disk is kept for repairs): \
             add disks or nodes, {MAKE_ROOM}"
    ))
}
