//! The log writer: one task per shard that turns queued requests into batches.
//!
//! One batch is in flight at a time. While it is written and synced the next one gathers: many small
//! writes become one I/O and one sync. When a batch is durable its records are applied to the index,
//! all at once, and their requests complete. A write or sync that fails stops the shard for good:
//! after a failed sync nobody can say what is on the medium.

use super::gather::gather;
use super::image::StoredPage;
use super::index::Index;
use super::inner::Inner;
use super::layout::{BATCH_HEADER_LEN, BatchHeader, BatchId, SegmentHeader, SegmentUse};
use super::limits::*;
use super::prefetch;
use super::queue::Batch;
use super::record::Record;
use super::state::{OpenSegment, State};
use super::tickets::CallbackGuard;
use crate::ports::{Disk, Runtime, is_no_space};
use crate::sync::timeout;
use levee_buffer::{Bytes, List};
use std::io;
use std::rc::Rc;
use std::time::Duration;
use zerocopy::IntoBytes;

enum Step {
    Write(OpenSegment, BatchId),
    Allocate(u32),
    ExtendList,
    /// Until there is work, or at most until this time.
    Wait(Option<Duration>),
    Stop,
}

/// Runs until the shard stops or fails.
pub async fn run<D: Disk, R: Runtime>(inner: Rc<Inner<D, R>>) {
    let (mut batch, mut pieces) = (Batch::default(), Rc::default());
    let _callbacks = CallbackGuard(inner.state.borrow().foreground.tickets());
    loop {
        batch.clear();
        let work = inner.work.listen();
        let step = next_step(&mut inner.state.borrow_mut(), &mut batch, inner.rt.now());
        let result = match step {
            Step::Write(open, id) => {
                read_ahead(&inner, &batch);
                let len = encode(&inner, &batch, open, id, Rc::make_mut(&mut pieces));
                let written = write(&inner, open, &pieces).await;
                Rc::make_mut(&mut pieces).clear();
                match written {
                    Ok(()) => bring_back(&inner, &batch).await.map(|()| finish(&inner, &batch, open, len)),
                    Err(e) => Err(e),
                }
            }
            Step::Allocate(segment) => inner.allocate(segment).await,
            Step::ExtendList => extend_list(&inner).await,
            Step::Wait(until) => {
                inner.background.notify();
                match until {
                    Some(until) => _ = timeout(&inner.rt, until.saturating_sub(inner.rt.now()), work).await,
                    None => work.await,
                }
                Ok(())
            }
            Step::Stop => return,
        };
        if crate::mutant!("log goes on after a failed write") && result.is_err() {
            continue;
        }
        if let Err(e) = result {
            crate::reached!("shard failed");
            return inner.fail("writing the log", &e);
        }
    }
}

/// Reads the entries that a batch changes while it is being written, if only the log has them.
fn read_ahead<D: Disk, R: Runtime>(inner: &Rc<Inner<D, R>>, batch: &Batch) {
    let stored = {
        let index = &inner.state.borrow().index;
        if index.stored_pages() == 0 {
            return;
        }
        prefetch::pages(index, &batch.items);
        stored_for(index, batch)
    };
    for page in stored {
        crate::reached!("entries read from the log");
        // `bring_back` repeats a read that fails, and handles the error.
        inner.start_page(page, move |inner, entries| _ = entries.map(|it| inner.take_pages(&[page], [Some(it)])));
    }
}

async fn bring_back<D: Disk, R: Runtime>(inner: &Inner<D, R>, batch: &Batch) -> io::Result<()> {
    inner.bring_back(|index| stored_for(index, batch)).await.map_err(|e| io::Error::other(e.to_string()))
}

fn stored_for(index: &Index, batch: &Batch) -> List<StoredPage> {
    index.stored_for_all(batch.items.iter().map(|item| &item.record))
}

fn next_step(s: &mut State, batch: &mut Batch, now: Duration) -> Step {
    s.pacer.expire(now);
    loop {
        if s.failed.is_some() || s.stopping {
            return Step::Stop;
        }
        if s.foreground.is_empty() && s.moves.is_empty() {
            return Step::Wait(s.pacer.blocks_until());
        }
        if let Some(open) = s.open {
            fill(s, open, batch, now);
            if batch.items.iter().any(|item| matches!(item.record, Record::ClearDamaged { .. })) {
                s.checkpoint.last_clear = s.next_batch;
            }
            if !batch.is_empty() {
                let id = BatchId { generation: open.generation, number: s.next_batch, first_record: s.next_record };
                return Step::Write(open, id);
            }
        }
        s.segments.reclaim_released();
        if !s.may_open() {
            return Step::Wait(s.pacer.blocks_until());
        }
        if s.must_list() {
            return Step::ExtendList;
        }
        match s.segments.take_free() {
            Some((segment, true)) => return Step::Allocate(segment),
            Some((segment, false)) => open_segment(s, segment),
            None => return Step::Wait(s.pacer.blocks_until()),
        }
    }
}

/// While space is low, foreground requests go first as far as pacing allows; compaction gets the rest, and the reserve.
///
/// Requests that change pages of the index faster than those are written have to make way, or its memory would have no
/// bound. Nor do pages wait for room in a batch: a checkpoint waits for them, and no log is reused meanwhile.
/// While space is plentiful, no pacing would ever leave room for a move, and the background task waits for it.
fn fill(s: &mut State, open: OpenSegment, batch: &mut Batch, now: Duration) {
    let room = open.room(&s.geometry);
    let makes_way = s.index.is_far_too_large() && s.may_store();
    let is_unpaced = !s.is_low() && !crate::mutant!("unpaced writes starve a move");
    if makes_way || is_unpaced || s.moves.has_page_next() {
        batch.moves_done = batch.fill(&mut s.moves, room, usize::MAX);
    }
    if !open.reserved || s.foreground_may_open() {
        let most = if makes_way { RECORDS_WHEN_TOO_LARGE } else { usize::MAX };
        let (price, before) = (s.price(), batch.blocks());
        let paced = s.pacer.allowance(price).map_or(usize::MAX, |blocks| s.foreground.records_within(blocks));
        batch.foreground_done = batch.fill(&mut s.foreground, room, most.min(paced));
        s.pacer.charge(batch.blocks() - before, price, now);
    }
    batch.moves_done += batch.fill(&mut s.moves, room, usize::MAX);
}

fn open_segment(s: &mut State, segment: u32) {
    // One less is free now: as it was decided.
    let reserved = s.segments.free() < s.reserve();
    let is_fresh = s.segments.open(segment, s.next_generation);
    s.faulty_segments.remove(&segment);
    s.listed.iter_mut().for_each(|listed| listed.retain(|other| *other != segment));
    let fresh_from = if is_fresh { 0 } else { s.geometry.segment_size };
    let recent_data = s.open.map_or(0, |before| before.recent_data);
    s.open = Some(OpenSegment { segment, generation: s.next_generation, offset: 0, fresh_from, recent_data, reserved });
    s.next_generation += 1;
}

/// Lists the free segments that are next in turn.
async fn extend_list<D: Disk, R: Runtime>(inner: &Inner<D, R>) -> io::Result<()> {
    let count = (listed_ahead() / inner.geometry.segment_size).max(1) as usize;
    let next: Vec<u32> = inner.state.borrow().segments.free_list().in_order().take(count).collect();
    let list = inner.state.borrow().segments.list(&next);
    until_there_is_space(inner, async || list.write(&inner.disk, &inner.geometry).await).await?;
    inner.state.borrow_mut().listed = Some(next);
    Ok(())
}

/// Writes and syncs a batch.
async fn write<D: Disk, R: Runtime>(inner: &Inner<D, R>, open: OpenSegment, pieces: &Rc<Vec<Bytes>>) -> io::Result<()> {
    let pos = inner.geometry.segment_pos(open.segment) + u64::from(open.offset);
    let needs_sync = !(inner.power_safe_cache || crate::mutant!("log not synced"));
    let attempt = async || {
        let begun = inner.rt.now();
        inner.disk.write_gathered(pos, pieces.clone(), needs_sync).await?;
        inner.state.borrow_mut().last_batch = begun..inner.rt.now();
        Ok(())
    };
    until_there_is_space(inner, attempt).await
}

/// Repeats a write while the file system is full. It stays the same at the same place, so it replaces partial attempts.
async fn until_there_is_space<D: Disk, R: Runtime>(
    inner: &Inner<D, R>,
    attempt: impl AsyncFn() -> io::Result<()>,
) -> io::Result<()> {
    loop {
        match attempt().await {
            Err(e) if is_no_space(&e) && !inner.state.borrow().closing => {
                tracing::warn!(shard = inner.geometry.shard, "writing the log waits for space in the file system: {e}");
                inner.rt.sleep(Duration::from_millis(NO_SPACE_PAUSE_MS)).await;
            }
            done => return done,
        }
    }
}

/// Puts all that is written for a batch into `pieces`; returns its length in the segment.
fn encode<D: Disk, R: Runtime>(
    inner: &Inner<D, R>,
    batch: &Batch,
    open: OpenSegment,
    id: BatchId,
    pieces: &mut Vec<Bytes>,
) -> u32 {
    let start = if open.offset == 0 { BLOCK } else { 0 };
    let headers_len = start + batch.header_len();
    let len = (headers_len + batch.data_len()) as u32;
    let zeros = zeros_behind(inner, batch, open, len) as usize;
    let write_headers = |headers: &mut [u8]| {
        if start > 0 {
            let header = SegmentHeader::new(&inner.geometry, SegmentUse::Log, open.generation, id.number);
            headers[..size_of::<SegmentHeader>()].copy_from_slice(header.as_bytes());
            headers[size_of::<SegmentHeader>()..BLOCK].fill(0);
        }
        let (header, count) = (&mut headers[start..], batch.items.len() as u32);
        batch.items.iter().fold(&mut header[BATCH_HEADER_LEN..], |rest, item| item.record.encode(rest)).fill(0);
        BatchHeader::seal(&inner.geometry, id, count, batch.record_len(), batch.data_len(), header);
    };
    gather(headers_len, write_headers, batch.items.iter().map(|item| &item.data), zeros, pieces);
    len
}

/// Bytes of zeros that are written behind a batch of `len` bytes: see [`Disk::zeros_ahead`]. They are part of the same
/// write, so they can never land on a later batch.
fn zeros_behind<D: Disk, R: Runtime>(inner: &Inner<D, R>, batch: &Batch, open: OpenSegment, len: u32) -> u32 {
    let end = open.offset + len;
    if end <= open.fresh_from || open.recent_data.max(batch.data_len()) >= STREAM_BATCH {
        return 0;
    }
    (inner.disk.zeros_ahead() as u32).min(inner.geometry.segment_size - end)
}

/// The batch is durable: its records take effect and its requests complete.
fn finish<D: Disk, R: Runtime>(inner: &Inner<D, R>, batch: &Batch, open: OpenSegment, len: u32) {
    let (foreground, moves) = {
        let s = &mut *inner.state.borrow_mut();
        let data_at = open.offset + len - batch.data_len() as u32;
        let mut location = inner.geometry.location(open.segment, data_at);
        prefetch::entries(&s.index, &batch.items);
        for item in &batch.items {
            s.index.apply(&item.record, s.next_record, location, &mut s.segments);
            if let Record::Relocate { to, .. } = item.record {
                s.segments.end_relocation(inner.geometry.segment_of(to));
            }
            location += item.record.data_blocks();
            s.next_record += 1;
            s.foreground.settle(item.growth);
        }
        s.next_batch += 1;
        s.checkpoint.log_bytes += u64::from(len);
        if let Some(o) = &mut s.open {
            o.offset += len;
            o.recent_data = batch.data_len();
            o.fresh_from = o.fresh_from.max(o.offset + zeros_behind(inner, batch, open, len));
        }
        (s.foreground.tickets(), s.moves.tickets())
    };
    foreground.complete(batch.foreground_done);
    moves.complete(batch.moves_done);
    if open.offset == 0 || inner.state.borrow().index.wants_to_shrink() {
        inner.background.notify();
    }
}
