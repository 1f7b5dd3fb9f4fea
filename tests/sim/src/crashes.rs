//! Crash loops: a node crashes again and again, at chosen disk writes, also while it recovers from the crash before.
//!
//! Guests write too little to make a log wrap. On nearly full disks the filler is therefore overwritten meanwhile, so
//! that crashes hit compaction, the checkpoints that come due, and segments that are reused.

use crate::faults;
use crate::process::{Process, SimShard};
use crate::world::{FILLED, FILLER, Node, World};
use levee_buffer::Bytes;
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_core::store::survey::{Kind, kind_by_magic};
use levee_proto::wire::{BlockKind, Crcs};
use levee_proto::{BLOCK_SIZE, Seq, Version};
use std::rc::Rc;
use std::time::Duration;

/// Blocks of a write to the filler.
const RUN: u32 = 125;
/// The most such writes to a shard between two crashes: enough for a checkpoint to come due.
const MAX_RUNS: u64 = 16;
/// Between two checks whether the chosen write has come.
const POLL: Duration = Duration::from_millis(5);
/// Most daemons serve again after this time.
const RESTART_TIME: Duration = Duration::from_millis(300);
/// After so many checks the node crashes wherever it is.
const MAX_POLLS: u32 = 60;

pub async fn strike(world: &World) {
    let damaged = world.nodes().into_iter().find(|n| n.disks.iter().any(|d| d.tainted.get()));
    let node = damaged.unwrap_or_else(|| world.some_node());
    for _ in 0..2 + world.below(8) {
        crash(world, &node).await;
    }
}

/// A daemon restarts between its response to a fence and the gateway's next request, which finds the new process.
pub async fn restart_after_fence(world: &World) {
    let Some(guest) = world.some_guest() else { return };
    let cluster = world.clone();
    world.net().trap_fence(Some(Box::new(move |id| {
        for node in cluster.nodes().iter().filter(|node| node.id == id) {
            cluster.kill(node, false);
            cluster.start(node);
        }
        RESTART_TIME
    })));
    faults::attach(world, guest.name());
    world.rt().sleep(RESTART_TIME).await;
    world.net().trap_fence(None);
}

async fn crash(world: &World, node: &Rc<Node>) {
    let Some(process) = node.process.borrow().clone() else { return };
    let disk = &node.disks[world.below(node.disks.len() as u64) as usize];
    let (kind, skip) = match world.below(8) {
        0..2 => (None, world.below(4)),
        2 => (Some(Kind::Root), world.below(3)),
        3 => (Some(Kind::SegmentHeader), world.below(3)),
        _ => (Some(Kind::Checkpoint), world.below(3)),
    };
    world.log(|| format!("{}: is to crash at write {skip} of {kind:?}", node.id));
    disk.disk.power_off_at_write(skip, move |block| kind.is_none_or(|kind| kind == kind_by_magic(block)));
    let (busy, cluster, target) = (process.clone(), world.clone(), disk.clone());
    process.rt.spawn(async move {
        while !busy.is_serving() {
            busy.rt.sleep(POLL).await;
        }
        let number = cluster.below(cluster.setup().shards.into()) as u16;
        let shard = busy.shards.borrow().get(&(target.id.get(), number)).cloned();
        if let Some(shard) = shard {
            work(&cluster, &shard).await;
        }
    });
    for _ in 0..MAX_POLLS {
        if disk.disk.is_off() {
            break;
        }
        world.rt().sleep(POLL).await;
    }
    note_crash(&process, disk.disk.is_off());
    world.kill(node, world.one_in(2));
    disk.disk.clear_faults();
    world.start(node);
}

fn note_crash(process: &Process, at_a_write: bool) {
    if at_a_write && !process.is_serving() {
        reached!("crash during a recovery");
    }
}

/// Overwrites parts of the filler, if there is one, and then writes a checkpoint. Errors are the faults' doing.
async fn work(world: &World, shard: &SimShard) {
    if let Some(filler) = shard.all_replicas().into_iter().find(|r| r.volume == FILLER) {
        let data = Bytes::from(vec![1; RUN as usize * BLOCK_SIZE]);
        let crcs = Crcs::of(&data);
        for n in 1..=world.below(2 * MAX_RUNS).min(MAX_RUNS) {
            let (block, seq) = (world.below((FILLED / RUN).into()) as u32 * RUN, Seq(filler.max_seq.0 + n));
            drop(shard.load(filler.chunk, block..block + RUN).await);
            let (kind, crcs, data) = (BlockKind::Data, crcs.clone(), data.clone());
            drop(shard.write(filler.chunk, kind, Version::FIRST, seq, block, RUN, crcs, data).await);
        }
    }
    drop(shard.checkpoint().await);
}
