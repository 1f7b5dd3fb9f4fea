//! Disks that do not hold what was written to them: flipped bits, writes that were lost, torn, or went to another
//! place; and sectors that cannot be read until they are written.
//!
//! What a disk lied about in the past is the same as what it holds otherwise now, so all of it is done to data at rest.
//! Bounds, each a known limit of the protocol (`docs/internals/protocol.md`):
//! - one node of a run is struck, as often as one likes, and only where every volume has two copies of every write;
//! - the last batches of a log only under a running gateway (`lost_writes.rs`): a takeover cannot tell it from a crash;
//! - not the batch that a replica was made with, as a whole: that it was ever there would be forgotten;
//! - roots and checkpoints only become unreadable, and readable again if a shard cannot be opened without them.

use crate::process::SimDisk;
use crate::world::World;
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_core::store::survey::{Kind, Needed, Part, survey};
use levee_proto::BLOCK_SIZE;
use levee_testing::MemDisk;
use std::collections::BTreeSet;

/// The longest that further sectors take to go bad.
const MAX_DELAY_MS: u64 = 2000;

/// Damages what a disk of the node that is struck in this run holds.
pub fn strike(world: &World) {
    strike_with(world, false);
}

/// Sectors of such a disk go bad: now, and again in the middle of whatever comes next.
pub fn spoil(world: &World) {
    strike_with(world, true);
    let (later, delay) = (world.clone(), world.some_time(MAX_DELAY_MS));
    world.rt().spawn(async move {
        later.rt().sleep(delay).await;
        strike_with(&later, true);
    });
}

/// A shard that has lost both checkpoints is not opened. Its sectors are then readable again, as after a cable was
/// replaced: the run goes on, and the store has to cope with roots that come back.
pub fn restore_roots_and_checkpoints(disk: &SimDisk) {
    for part in parts(disk).iter().filter(|p| matches!(p.kind, Kind::Root | Kind::Checkpoint)) {
        (part.pos..part.pos + part.len as u64).step_by(BLOCK_SIZE).for_each(|pos| disk.disk.make_readable(pos));
    }
}

/// Where a block with this content is, if there is just one, and it may go bad.
/// `anywhere`: also in the last batch, where damage looks like a torn write.
pub fn find_block(disk: &SimDisk, data: &[u8], anywhere: bool) -> Option<u64> {
    let all = parts(disk);
    let batches = all.iter().filter(|part| part.kind == Kind::BatchData);
    let blocks =
        batches.flat_map(|part| (part.pos..part.pos + part.len as u64).step_by(BLOCK_SIZE).map(move |pos| (pos, part)));
    let found: Vec<_> = blocks.filter(|(pos, _)| disk.disk.peek(*pos, BLOCK_SIZE) == data).collect();
    let [(pos, part)] = found[..] else { return None };
    (anywhere || is_fair(part, true)).then_some(pos)
}

/// The last batch of a log rots, and then looks torn.
pub fn rot_last_batch(world: &World, disk: &SimDisk) {
    let mut tail = parts(disk);
    tail.retain(|part| part.tail && matches!(part.kind, Kind::BatchHeader | Kind::BatchData));
    let last: Vec<&Part> = tail.iter().filter(|part| tail.iter().all(|next| next.batch != part.batch + 1)).collect();
    if let Some(part) = last.get(world.below(last.len().max(1) as u64) as usize) {
        reached!("disk: last batch rotted");
        disk.tainted.set(true);
        disk.disk.flip_bit(part.pos + 40, 1);
        world.log(|| format!("rotted: {part:?}"));
    }
}

fn parts(disk: &SimDisk) -> Vec<Part> {
    survey(&disk.layout, &disk.disk.used_pages(), |pos, len| disk.disk.peek(pos, len))
}

fn strike_with(world: &World, unreadable: bool) {
    let nodes = world.nodes();
    let tainted = nodes.iter().find(|n| n.disks.iter().any(|d| d.tainted.get())).cloned();
    let node = tainted.unwrap_or_else(|| world.some_node());
    let disk = &node.disks[world.below(node.disks.len() as u64) as usize];
    let fair: Vec<Part> = parts(disk).into_iter().filter(|part| is_fair(part, unreadable)).collect();
    if unreadable && world.setup().index_memory == 0 && world.one_in(3) {
        return spoil_many_pages(world, disk, &fair);
    }
    for _ in 0..1 + world.below(4) {
        let Some(part) = choose(world, &fair, unreadable) else { continue };
        disk.tainted.set(true);
        match unreadable {
            false => damage(world, &disk.disk, part, &fair),
            true => make_unreadable(world, &disk.disk, part),
        }
    }
}

/// Half of the pages that a restart would read go bad at once: a replay reads many, and few of them matter.
fn spoil_many_pages(world: &World, disk: &SimDisk, fair: &[Part]) {
    let pages = fair.iter().filter(|p| p.kind == Kind::IndexPage && p.needed != Needed::Hardly);
    for page in pages.filter(|_| world.one_in(2)) {
        disk.tainted.set(true);
        make_unreadable(world, &disk.disk, page);
    }
}

/// Half of the time a part of the kind that matters most in this run. Otherwise each kind is as likely as any other,
/// though most blocks are data. Within a kind, what is in use is as likely as what is not, though most is stale.
fn choose<'a>(world: &World, fair: &'a [Part], unreadable: bool) -> Option<&'a Part> {
    let often = match unreadable {
        _ if world.setup().index_memory == 0 && !world.one_in(4) => Kind::IndexPage,
        true => Kind::BatchData,
        false => Kind::BatchHeader,
    };
    let kind = if world.one_in(2) { often } else { pick(world, fair.iter().map(|p| p.kind))? };
    let of_kind = || fair.iter().filter(|p| p.kind == kind);
    let needed = pick(world, of_kind().map(|p| p.needed))?;
    let pos = pick(world, of_kind().filter(|p| p.needed == needed).map(|p| p.pos))?;
    of_kind().find(|p| p.pos == pos)
}

/// One of the distinct values.
fn pick<T: Ord>(world: &World, values: impl Iterator<Item = T>) -> Option<T> {
    let values: BTreeSet<T> = values.collect();
    let at = world.below(values.len().max(1) as u64);
    values.into_iter().nth(at as usize)
}

fn is_fair(part: &Part, unreadable: bool) -> bool {
    match part.kind {
        // Copies of each other, of which one may go.
        Kind::Superblock => part.pos == 0,
        Kind::Root | Kind::Checkpoint => unreadable,
        Kind::Other => false,
        Kind::SegmentHeader | Kind::SegmentList => true,
        Kind::BatchHeader => !part.tail && !part.creates,
        Kind::BatchData => !part.tail,
        Kind::IndexPage => !part.tail || part.only_pages,
    }
}

fn make_unreadable(world: &World, disk: &MemDisk, part: &Part) {
    reached!("disk: bad sector");
    let at = world.below(part.len as u64) / BLOCK_SIZE as u64 * BLOCK_SIZE as u64;
    disk.make_unreadable(part.pos + at);
    world.log(|| format!("unreadable at {}: {part:?}", part.pos + at));
}

fn damage(world: &World, disk: &MemDisk, part: &Part, all: &[Part]) {
    let at = world.below(part.len as u64);
    match world.below(4) {
        0 => {
            reached!("disk: write lost");
            disk.edit(part.pos, part.len, |bytes| bytes.fill(0));
        }
        1 => {
            reached!("disk: write torn");
            let sector = at / 512 * 512;
            disk.edit(part.pos + sector, 512, |bytes| bytes.fill(0));
        }
        2 => {
            reached!("disk: write misdirected");
            let other = &all[world.below(all.len() as u64) as usize];
            let len = part.len.min(other.len);
            let stray = disk.peek(other.pos, len);
            disk.edit(part.pos, len, |bytes| bytes.copy_from_slice(&stray));
        }
        _ => {
            reached!("disk: bit flipped");
            disk.flip_bit(part.pos + at, world.below(8) as u8);
        }
    }
    world.log(|| format!("damaged at {}: {part:?}", part.pos));
}
