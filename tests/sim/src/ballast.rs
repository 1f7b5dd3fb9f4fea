//! Disks that fill up, unevenly: data of no volume takes all but a few blocks.

use crate::process::SimShard;
use crate::world::{FILLED, FILLER, Node, World};
use levee_buffer::{Buffer, Bytes};
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_core::store::NewReplica;
use levee_proto::wire::{BlockKind, Crcs};
use levee_proto::{BLOCK_SIZE, ChunkId, ConfigNo, Epoch, ReplicaId, Seq, Version, VolumeId};
use std::rc::Rc;
use std::time::Duration;

/// Its ids are below those that the meta servers assign.
pub const BALLAST: VolumeId = VolumeId(0);
const CHUNK: ChunkId = ChunkId(0);
const REPLICA: ReplicaId = ReplicaId(1);
/// Blocks in one write.
const STEP: u32 = 250;
/// Blocks in the largest step of a repair: a shard with less room may refuse it.
const LEAST_ROOM: u64 = 256;

fn shards(node: &Node) -> Vec<SimShard> {
    node.process.borrow().iter().flat_map(|p| p.shards.borrow().values().cloned().collect::<Vec<_>>()).collect()
}

/// Blocks full of `byte`. They are aligned, so the store does not copy them.
pub fn filled(byte: u8, blocks: u32) -> Bytes {
    let mut buffer = Buffer::new(blocks as usize * BLOCK_SIZE);
    buffer.fill(byte);
    buffer.into()
}

/// Fills the node's shards that hold a replica, up to `room` blocks each. It stops at a failure.
pub async fn fill(node: &Node, room: u64) {
    for shard in shards(node).iter().filter(|s| s.replica(CHUNK).is_none() && !s.all_replicas().is_empty()) {
        let usage = shard.usage();
        let blocks = (usage.capacity.saturating_sub(usage.used) / BLOCK_SIZE as u64).saturating_sub(room) as u32;
        let new =
            NewReplica { volume: BALLAST, chunk: CHUNK, replica: REPLICA, config: ConfigNo::FIRST, adopted: Epoch(1) };
        if shard.create_replica(new).await.is_err() {
            return;
        }
        let all = filled(1, STEP);
        let crc = Crcs::of(&all[..BLOCK_SIZE]).iter().next().expect("one block");
        for block in (0..blocks).step_by(STEP as usize) {
            let count = STEP.min(blocks - block);
            let (seq, data) = (Seq::new(Epoch(1), u64::from(block) + 1), all.slice(0..count as usize * BLOCK_SIZE));
            let mut crcs = Crcs::none();
            (0..count).for_each(|_| crcs.push(crc));
            let write = shard.write(CHUNK, BlockKind::Data, Version::FIRST, seq, block, count, crcs, data);
            if write.await.is_err() {
                return;
            }
        }
        reached!("shard filled");
    }
}

/// Has the ballast of running daemons deleted; whether there was none.
pub fn remove(world: &World) -> bool {
    let all = world.nodes().into_iter().flat_map(|node| shards(&node));
    let filled: Vec<_> = all.filter(|shard| shard.replica(CHUNK).is_some()).collect();
    filled.iter().for_each(|shard| drop(shard.delete_replica(CHUNK, REPLICA)));
    filled.is_empty()
}

/// Some nodes are full, or nearly, until a later strike or the end of all faults.
pub fn strike(world: &World) {
    if world.one_in(4) {
        remove(world);
        return;
    }
    let nodes: Vec<Rc<Node>> = world.nodes().into_iter().filter(|_| !world.one_in(3)).collect();
    for node in nodes {
        let (process, room) = (node.process.borrow().clone(), world.below(12));
        process.iter().for_each(|process| {
            let node = node.clone();
            process.rt.spawn(async move { fill(&node, room).await });
        });
    }
}

/// Removes all ballast, unless its daemon is down.
pub async fn remove_all(world: &World) {
    while !remove(world) {
        world.rt().sleep(Duration::from_millis(100)).await;
    }
}

/// Halves the filler of shards that guests have filled up, as an operator would make room: the simulator places copies
/// without regard to bytes. Only blocks that the index refers to count, and nothing is freed while a volume has
/// yet to be pruned, so that neither leaked space nor stuck pruning is hidden.
pub async fn shrink_fillers(world: &World) {
    if world.guests().iter().any(|guest| world.meta().state().volume_versions(guest.name()).is_ok_and(|v| v.prune)) {
        return;
    }
    for shard in world.nodes().iter().flat_map(|node| shards(node)) {
        let Some(filler) = shard.all_replicas().into_iter().find(|r| r.volume == FILLER) else { continue };
        let live: u64 = shard.replica_bytes(ChunkId(0), usize::MAX).iter().map(|r| r.bytes).sum();
        if live + LEAST_ROOM * BLOCK_SIZE as u64 > shard.usage().capacity {
            world.log(|| format!("a shard is full with {live} bytes: its filler is halved"));
            let (seq, count) = (Seq(filler.max_seq.0 + 1), FILLED / 2);
            drop(shard.load(filler.chunk, 0..count).await);
            let (kind, crcs) = (BlockKind::Zero, Crcs::none());
            drop(shard.write(filler.chunk, kind, Version::FIRST, seq, 0, count, crcs, Bytes::new()).await);
        }
    }
}
