//! What the gateway reports for the meta servers' record of copies.

use super::chunk::{Chunk, Stage, Swap};
use super::cluster::Cluster;
use super::peers::Peers;
use super::volume::Volume;
use crate::ports::Runtime;
use levee_proto::api::{ByteRange, ChunkRange, Findings, Flaws, MAX_DISKS_BEHIND, MAX_LOST_RANGES};
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK, DiskId, Version};

/// `is_new`: the chunks to leave out, because they are empty and being created.
pub fn findings<R: Runtime, C: Cluster>(
    volume: &Volume<R>,
    peers: &Peers<R, C>,
    is_new: impl Fn(&Chunk) -> bool,
) -> Findings {
    let (mut flaws, is_fenced) = (Flaws::default(), |disk| peers.fenced(disk).is_some());
    let chunks = volume.needing_attention();
    flaws.is_unfinished = !volume.is_ready.get();
    for chunk in chunks.iter().filter(|chunk| volume.is_ready.get() && !is_new(chunk)) {
        flaws.degraded_chunks += u32::from(!chunk.is_served() || volume.is_short(chunk));
        flaws.waiting_chunks += u32::from(chunk.stage() == Stage::InDoubt);
        add_members(chunk, is_fenced, &mut flaws);
        add_pack(chunk, &mut flaws);
    }
    for (chunk, retired) in volume.retired.among(&volume.chunks) {
        if chunk.has_damage() {
            flaws.behind.extend(retired.replicas.iter().map(|it| it.place.disk).filter(|disk| !is_fenced(*disk)));
            let fenced = retired.replicas.iter().filter(|it| is_fenced(it.place.disk)).count();
            flaws.is_unfinished |= retired.exhausted.is_none_or(|(asked, _)| asked.len() < fenced);
        } else {
            flaws.is_unfinished |= !volume.is_short(&chunk);
        }
    }
    let suspects = volume.suspects.chunks.borrow();
    flaws.is_unfinished |= suspects.iter().any(|(index, was_scrubbed)| {
        volume.chunks.get(*index).is_none_or(|it| it.is_fully_reachable() || (it.is_served() && !was_scrubbed))
    });
    let damaged = chunks.iter().filter(|chunk| chunk.has_damage()).map(|chunk| chunk.index);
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
    }
}

fn add_members(chunk: &Chunk, is_fenced: impl Fn(DiskId) -> bool, flaws: &mut Flaws) {
    // A chunk in doubt waits only for the members that have not responded.
    let is_in_doubt = chunk.stage() == Stage::InDoubt;
    let behind = chunk.look_at_all(|m| {
        let is_behind = if is_in_doubt { !is_fenced(m.place.disk) } else { !m.is_good() };
        is_behind.then_some(m.place.disk)
    });
    let has_bad = chunk.has_unreadable_entries();
    let lost = if has_bad { chunk.lost(&(0..BLOCKS_PER_CHUNK)) } else { Vec::new() };
    flaws.is_unfinished |= behind.iter().all(Option::is_none) && (is_in_doubt || (has_bad && lost.is_empty()));
    flaws.behind.extend(behind.into_iter().flatten());
    flaws.lost_version = flaws.lost_version.max(lost.iter().map(|(_, version)| *version).max());
}

fn add_pack(chunk: &Chunk, flaws: &mut Flaws) {
    let Some(pack) = &chunk.pack else { return };
    flaws.behind.extend(pack.away().iter().map(|fragment| fragment.disk));
    let can_rewrite = (0..pack.code.width()).any(|number| pack.is_bad(number) && !pack.is_away(number));
    flaws.is_unfinished |= can_rewrite && (!pack.is_lost() || pack.is_retry_due.get());
    flaws.lost_version = flaws.lost_version.max(pack.is_lost().then_some(pack.version));
}

/// Whether a request is under way whose outcome the findings would not include.
pub fn is_busy<R: Runtime>(volume: &Volume<R>, is_new: impl Fn(&Chunk) -> bool) -> bool {
    let frozen = Version(volume.versions.head().0.saturating_sub(1));
    volume.chunks.borrow().iter().flatten().any(|chunk| {
        let is_replaced = chunk.swap.get() != Swap::None || chunk.pack.as_ref().is_some_and(|it| it.is_moving.get());
        // Clones can read only sealed replicas.
        is_replaced || is_new(chunk) || chunk.is_changing() || !chunk.is_settled() || !chunk.to_seal(frozen).is_empty()
    })
}

pub fn lost_ranges<R: Runtime>(volume: &Volume<R>) -> Vec<ByteRange> {
    let mut ranges: Vec<ByteRange> = vec![];
    for chunk in volume.needing_attention() {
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
