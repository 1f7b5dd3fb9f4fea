//! What the gateway reports for the meta servers' record of copies.

use super::chunk::{Chunk, DiskMark, Mark, Positions, Stage, Swap};
use super::cluster::Cluster;
use super::peers::Peers;
use super::volume::{Health, Volume};
use crate::ports::Runtime;
use levee_proto::api::{ByteRange, ChunkRange, Findings, Flaws, MAX_DISKS_BEHIND, MAX_LOST_RANGES};
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK, DiskId, Version};

/// `is_new`: the chunks to leave out, because they are empty and being created. `health` has left them out too.
pub fn findings<R: Runtime, C: Cluster>(
    volume: &Volume<R>,
    peers: &Peers<R, C>,
    health: &Health,
    is_new: impl Fn(&Chunk) -> bool,
) -> Findings {
    let (mut flaws, is_fenced) = (Flaws::default(), |disk| peers.fenced(disk).is_some());
    let damaged = volume.marked(Mark::Damaged);
    flaws.is_unfinished = !volume.is_ready.get() || volume.count(Mark::Replaced) + volume.count(Mark::QuorumDue) > 0;
    if volume.is_ready.get() {
        (flaws.degraded_chunks, flaws.undecided_chunks) = (health.degraded_chunks(), health.undecided);
        add_absent(volume, is_fenced, &is_new, &mut flaws);
        damaged.iter().filter(|chunk| !is_new(chunk)).for_each(|chunk| add_damage(chunk, &mut flaws));
    }
    for retired in damaged.iter().filter_map(|chunk| chunk.retired()) {
        flaws.behind.extend(retired.replicas.iter().map(|it| it.place.disk).filter(|disk| !is_fenced(*disk)));
        let fenced = retired.replicas.iter().filter(|it| is_fenced(it.place.disk)).count();
        flaws.is_unfinished |= retired.exhausted.is_none_or(|(asked, _)| asked.len() < fenced);
    }
    let suspects = volume.suspects.chunks.borrow();
    flaws.is_unfinished |= suspects.iter().any(|(index, was_scrubbed)| {
        volume.chunks.get(*index).is_none_or(|it| it.is_fully_reachable() || (it.is_served() && !was_scrubbed))
    });
    let damaged = damaged.iter().map(|chunk| chunk.index);
    flaws.damaged = ChunkRange::cover(damaged.chain(suspects.keys().copied()).map(ChunkRange::of));
    flaws.behind = flaws.behind.into_iter().take(MAX_DISKS_BEHIND).collect();
    flaws.lost = lost_ranges(volume);
    Findings {
        volume: volume.id(),
        epoch: volume.epoch(),
        flaws,
        serial: volume.suspects.serial(),
        scrub_next: volume.counters.scrub_next.get(),
        scrub_passes: volume.counters.scrub_passes.get(),
        ancestors: volume.suspects.ancestors(volume.rt.now()),
        baseline: peers.baseline().map(Box::new),
    }
}

/// Adds the disks that chunks wait for.
fn add_absent<R: Runtime>(
    volume: &Volume<R>,
    is_fenced: impl Fn(DiskId) -> bool,
    is_new: impl Fn(&Chunk) -> bool,
    flaws: &mut Flaws,
) {
    let census = volume.census();
    let has_any = |disk, mark| volume.chunks.at(census.on(disk, mark).iter()).any(|chunk| !is_new(&chunk));
    // A chunk in doubt waits only for the members that have not responded.
    let is_awaited = |disk| !is_fenced(disk) && has_any(disk, DiskMark::InDoubt);
    let is_behind = |disk| has_any(disk, DiskMark::Behind) || has_any(disk, DiskMark::FragmentAway);
    flaws.behind.extend(census.disks().filter(|disk| is_awaited(*disk) || is_behind(*disk)));
    let awaited = census.disks().filter(|disk| !is_fenced(*disk)).map(|disk| census.on(disk, DiskMark::InDoubt));
    let mut waiting = Positions::default();
    awaited.for_each(|chunks| waiting.add_all(chunks));
    flaws.is_unfinished |= waiting.len() < flaws.undecided_chunks;
}

fn add_damage(chunk: &Chunk, flaws: &mut Flaws) {
    if chunk.has_unreadable_entries() {
        let lost = chunk.lost(&(0..BLOCKS_PER_CHUNK));
        flaws.is_unfinished |= chunk.stage() != Stage::InDoubt && chunk.is_healthy() && lost.is_empty();
        flaws.lost_version = flaws.lost_version.max(lost.iter().map(|(_, version)| *version).max());
    }
    let Some(pack) = &chunk.pack else { return };
    let can_rewrite = (0..pack.code.width()).any(|number| pack.is_bad(number) && !pack.is_away(number));
    flaws.is_unfinished |= can_rewrite && (!pack.is_lost() || pack.is_retry_due.get());
    flaws.lost_version = flaws.lost_version.max(pack.is_lost().then_some(pack.version));
}

/// Whether a request is under way whose outcome the findings would not include.
pub fn is_busy<R: Runtime>(volume: &Volume<R>, is_new: impl Fn(&Chunk) -> bool) -> bool {
    let frozen = Version(volume.versions.head().0.saturating_sub(1));
    volume.update_census();
    volume.chunks.borrow().iter().flatten().any(|chunk| {
        let is_replaced = chunk.swap() != Swap::None || chunk.pack.as_ref().is_some_and(|it| it.is_moving.get());
        let is_changing = chunk.is_changing() || chunk.has_mark(Mark::QuorumDue);
        // Clones can read only sealed replicas.
        is_replaced || is_new(chunk) || is_changing || !chunk.is_settled() || !chunk.to_seal(frozen).is_empty()
    })
}

pub fn lost_ranges<R: Runtime>(volume: &Volume<R>) -> Vec<ByteRange> {
    let mut ranges: Vec<ByteRange> = vec![];
    for chunk in volume.marked(Mark::Damaged) {
        for block in chunk.lost_blocks() {
            let offset = volume.opened.geometry.address(chunk.index, block * BLOCK_SIZE as u32);
            if let Some(last) = ranges.last_mut().filter(|last| last.offset + last.length == offset) {
                last.length += BLOCK_SIZE as u64;
            } else if ranges.len() < MAX_LOST_RANGES {
                ranges.push(ByteRange { offset, length: BLOCK_SIZE as u64 });
            }
        }
    }
    ranges
}
