//! Restores the order of blocks that random writes have scattered, where they are read in sequence.
//!
//! It uses the moves of compaction, which change only the location of an entry, and only if that is still current.
//! Unlike compaction it is optional: it reports and skips an extent with a bad block, and never gives up an entry.

use super::coalesce::coalesce;
use super::compact::until_durable;
use super::inner::Inner;
use super::limits::*;
use super::pages;
use super::queue::Item;
use super::record::{Moved, Record};
use super::segments::Pin;
use super::state::State;
use crate::ports::{Disk, Runtime};
use crate::sync::join_all;
use levee_buffer::Buffer;
use levee_proto::{ChunkId, Version, View};
use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;
use tracing::warn;

/// Rewrites one extent, and sets the time of the next, so that most of the disk's time is left to requests.
pub async fn step<D: Disk, R: Runtime>(inner: &Inner<D, R>) {
    let (begun, extent) = (inner.rt.now(), inner.state.borrow_mut().index.fragmented.take_due());
    if let Some((chunk, blocks)) = extent {
        rewrite(inner, chunk, blocks).await;
    }
    let now = inner.rt.now();
    let pause = ((now - begun) * DEFRAGMENT_REST).max(Duration::from_micros(COMPACT_PAUSE_US));
    inner.state.borrow_mut().defragment_at = now + pause;
}

async fn rewrite<D: Disk, R: Runtime>(inner: &Inner<D, R>, chunk: ChunkId, blocks: Range<u32>) -> Option<()> {
    load_index(inner, chunk, blocks.clone()).await?;
    let (blocks, _pins) = scattered(&inner.state.borrow(), chunk, blocks, inner.rt.now())?;
    let reads = join_all(blocks.iter().map(|m| inner.disk.read(inner.geometry.block_pos(m.from), BLOCK))).await;
    let data = reads.into_iter().collect::<Result<Vec<_>, _>>();
    let data = data.inspect_err(|e| skip(inner, chunk, e)).ok()?;
    let corrupt = blocks.iter().zip(&data).find(|(m, data)| levee_checksum::checksum(data) != m.crc);
    if let Some((moved, _)) = corrupt.filter(|_| !crate::mutant!("defragmentation copies a bad read")) {
        skip(inner, chunk, format_args!("stored block {} is corrupt", moved.block));
        return None;
    }
    // Requests may have used up the free segments meanwhile, and the reserve is compaction's.
    if !inner.state.borrow().may_defragment() {
        return None;
    }
    crate::reached!("extent defragmented");
    let item = Item { data: Buffer::concat(&data).into(), ..Item::of(Record::Move { blocks }) };
    let ticket = inner.state.borrow_mut().moves.push([item]);
    inner.work.notify();
    until_durable(inner, ticket).await.ok()
}

fn skip<D: Disk, R: Runtime>(inner: &Inner<D, R>, chunk: ChunkId, why: impl Display) {
    warn!(%chunk, "an extent is not defragmented: {why}");
    inner.note_bad_block(chunk);
}

/// Unlike [`Inner::bring_back`], this does not give up a page that it cannot read.
async fn load_index<D: Disk, R: Runtime>(inner: &Inner<D, R>, chunk: ChunkId, blocks: Range<u32>) -> Option<()> {
    let stored = inner.state.borrow().index.stored(chunk, blocks);
    for page in &stored {
        let _pin = inner.state.borrow().segments.pin(inner.geometry.segment_of(page.image.at));
        let Some(entries) = pages::read(&inner.disk, &inner.geometry, &page.image).await else {
            skip(inner, chunk, "a page of its index cannot be read");
            return None;
        };
        let s = &mut *inner.state.borrow_mut();
        s.index.bring_back(page, Some(entries), &mut s.segments);
    }
    Some(())
}

/// The newest entries with data, and pins for their segments, if they are fragmented and not known to be unreadable.
fn scattered(s: &State, chunk: ChunkId, blocks: Range<u32>, now: Duration) -> Option<(Vec<Moved>, Vec<Pin>)> {
    let replica = s.index.get(chunk).filter(|r| !r.chains.are_stored(blocks.clone()))?;
    let (mut found, mut is_readable) = (Vec::new(), true);
    replica.chains.visible(blocks, &View::of(Version::MAX), |block, slot| {
        is_readable &= !s.unreadable.knows(&slot, now);
        let moved = |from| Moved { chunk, block, version: slot.version, seq: slot.seq(), crc: slot.crc, from };
        found.extend(slot.place.location().map(moved));
    });
    let runs = found.iter().map(|m| m.from..m.from + 1).collect();
    let requests = coalesce(runs, s.geometry.segment_blocks(), &s.faulty_segments).len();
    let pins = found.iter().map(|m| s.segments.pin(s.geometry.segment_of(m.from))).collect();
    (is_readable && requests >= fragmented_reads()).then_some((found, pins))
}
