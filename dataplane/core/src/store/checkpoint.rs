//! Checkpoints: the whole index on disk, so that replay is bounded and old log can be reused.
//!
//! Fuzzy: it is written in pieces while the log goes on. Each replica is taken at one moment, but
//! different replicas at different moments; replay starts at the position where the checkpoint
//! began, and applying is idempotent. It becomes valid when the root that names it is durable; until
//! then the previous one holds, in segments of its own.
//!
//! Pieces: the fences; a directory of all replicas, and their seals; then the entries, replica by replica. One that has
//! many entries is cut into parts, each taken at a moment of its own: entries do not depend on each other. The
//! directory repeats what stands before the entries, so that a bad piece of entries costs exactly
//! the replicas that it held, by name.

use super::index::Index;
use super::inner::Inner;
use super::layout::{PIECE_HEADER_LEN, PieceHeader, SegmentHeader, SegmentUse, write_block};
use super::limits::*;
use super::pieces::*;
use super::root::{LogPosition, MAX_CHECKPOINT_SEGMENTS, Root};
use super::segments::State as Use;
use crate::ports::{Disk, Runtime, is_no_space};
use levee_proto::{ChunkId, ReplicaId, Version};
use std::io;
use std::time::Duration;
use zerocopy::{Immutable, IntoBytes};

/// How an attempt ended, if the disk did not fail.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    NoRoom,
    /// It has to be written again: see [`CheckpointState::outdated_clear`](super::state::CheckpointState).
    Outdated,
}

/// Where the next piece goes.
struct Writer {
    number: u64,
    segments: Vec<u32>,
    /// Those among them that were never written before.
    fresh: Vec<u32>,
    /// Into the last segment.
    offset: u32,
    pieces: u32,
    first_entries: u32,
    len: u64,
}

/// Writes a checkpoint and the root that makes it valid.
pub async fn write<D: Disk, R: Runtime>(inner: &Inner<D, R>) -> io::Result<Outcome> {
    let (position, number, log_bytes) = {
        let s = &mut *inner.state.borrow_mut();
        s.segments.begin_checkpoint();
        (s.position(), s.checkpoint.number + 1, s.checkpoint.log_bytes)
    };
    let mut w =
        Writer { number, segments: Vec::new(), fresh: Vec::new(), offset: 0, pieces: 0, first_entries: 0, len: 0 };
    let outcome = match write_pieces(inner, &mut w).await {
        Err(e) if is_no_space(&e) => {
            inner.starve(&w.fresh, &e);
            Outcome::NoRoom
        }
        Ok(Outcome::Done) if position.next_batch <= inner.state.borrow().checkpoint.outdated_clear => Outcome::Outdated,
        done => done?,
    };
    if outcome != Outcome::Done {
        let s = &mut *inner.state.borrow_mut();
        s.checkpoint.taken = 0;
        s.segments.release_checkpoint(w.number, &w.segments);
        return Ok(outcome);
    }
    if !crate::mutant!("checkpoint published before it is durable") {
        inner.disk.sync().await?;
    }
    crate::reached!("checkpoint written");
    if inner.state.borrow().failed.is_some() {
        // Another sync that failed may have been told of our writes, and this one not: they may not be there.
        return Err(io::Error::other("the shard has failed"));
    }
    write_root(inner, &w, position).await?;
    adopt(inner, w, position, log_bytes);
    Ok(Outcome::Done)
}

async fn write_pieces<D: Disk, R: Runtime>(inner: &Inner<D, R>, w: &mut Writer) -> io::Result<Outcome> {
    let small = {
        let s = inner.state.borrow();
        let fences = s.index.fences().filter(|_| !crate::mutant!("fences left out of checkpoints")).map(raw_fence);
        let directory = s.index.replicas().map(|r| raw_replica(r, 0, 0));
        let seals = s.index.replicas().filter(|r| r.sealed > Version(0)).map(raw_seal);
        let segments = s.segments.with_live_blocks().map(raw_segment);
        let histories = payloads(HISTORIES, s.index.histories.to_store(), Vec::as_slice);
        [
            slices(FENCES, fences),
            slices(DIRECTORY, directory),
            slices(SEALS, seals),
            slices(SEGMENTS, segments),
            histories,
        ]
        .concat()
    };
    for (kind, payload) in small {
        if w.piece(inner, kind, &payload).await? == Outcome::NoRoom {
            return Ok(Outcome::NoRoom);
        }
    }
    w.first_entries = w.pieces;
    let mut next = Cursor::default();
    loop {
        let (payload, after) = entries_piece(inner, next).await;
        if w.piece(inner, ENTRIES, &payload).await? == Outcome::NoRoom {
            return Ok(Outcome::NoRoom);
        }
        match after {
            Some(cursor) => next = cursor,
            None => return Ok(Outcome::Done),
        }
        inner.shrink_meanwhile().await;
    }
}

/// Packs records of fixed size into payloads.
fn slices<T: IntoBytes + Immutable>(kind: u16, items: impl Iterator<Item = T>) -> Vec<(u16, Vec<u8>)> {
    payloads(kind, items, T::as_bytes)
}

fn payloads<T>(kind: u16, items: impl Iterator<Item = T>, bytes: impl Fn(&T) -> &[u8]) -> Vec<(u16, Vec<u8>)> {
    let mut out: Vec<(u16, Vec<u8>)> = Vec::new();
    for item in items {
        match out.last_mut() {
            Some((_, p)) if p.len() < PIECE_TARGET => p.extend_from_slice(bytes(&item)),
            _ => out.push((kind, bytes(&item).to_vec())),
        }
    }
    out
}

/// Where the entries go on.
#[derive(Clone, Copy, Default)]
struct Cursor {
    chunk: ChunkId,
    /// The last entry that has been written of a replica, which counts only while that has the same header.
    after: Option<(Header, (u32, Version))>,
}

/// What a start takes from a replica's first part alone, and no replay corrects: the loss of a page is not logged.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Header {
    chunk: ChunkId,
    replica: ReplicaId,
    damaged: bool,
}

/// Replicas from a position on, and the position to go on with. Their pages go to the log just before they are listed.
/// Otherwise, writes all over a disk would have changed most of them since, and a start would have to load them all.
async fn entries_piece<D: Disk, R: Runtime>(inner: &Inner<D, R>, from: Cursor) -> (Vec<u8>, Option<Cursor>) {
    let (mut payload, mut next, mut budget) = (Vec::new(), Some(from), checkpoint_slice());
    while let Some(from) = next.filter(|_| payload.len() < PIECE_TARGET) {
        let until = inner.store_pages_from(from.chunk).await;
        let is_stored = |next: &Cursor| until.is_none_or(|until| next.chunk < until);
        while let Some(from) = next.filter(|next| budget > 0 && payload.len() < PIECE_TARGET && is_stored(next)) {
            next = list_part(&inner.state.borrow().index, from, &mut budget, &mut payload);
        }
        if budget == 0 {
            budget = checkpoint_slice();
            // Shrinking lets requests run, too.
            if !inner.shrink_meanwhile().await {
                inner.rt.sleep(Duration::from_micros(1)).await;
            }
        }
    }
    (payload, next)
}

/// Adds the next part of a replica, and returns the position to go on with.
fn list_part(index: &Index, from: Cursor, budget: &mut usize, payload: &mut Vec<u8>) -> Option<Cursor> {
    let r = index.first_from(from.chunk)?;
    let damaged = r.damaged && !crate::mutant!("a checkpoint misses damage between parts");
    let header = Header { chunk: r.chunk, replica: r.replica, damaged };
    // A new first part replaces all earlier ones.
    let after = from.after.filter(|(earlier, _)| *earlier == header).map(|(_, entry)| entry);
    let last = encode_part(r, after, budget, payload);
    match last.filter(|_| !crate::mutant!("a checkpoint has only a replica's first part")) {
        Some(entry) => Some(Cursor { chunk: r.chunk, after: Some((header, entry)) }),
        None => Some(Cursor { chunk: index.first_from(ChunkId(r.chunk.0.checked_add(1)?))?.chunk, after: None }),
    }
}

impl Writer {
    async fn piece<D: Disk, R: Runtime>(
        &mut self,
        inner: &Inner<D, R>,
        kind: u16,
        payload: &[u8],
    ) -> io::Result<Outcome> {
        let g = &inner.geometry;
        let len = (PIECE_HEADER_LEN + payload.len()).next_multiple_of(BLOCK);
        let full = self.segments.is_empty() || self.offset as usize + len > g.segment_size as usize;
        if full && self.begin_segment(inner).await? == Outcome::NoRoom {
            return Ok(Outcome::NoRoom);
        }
        let mut buf = inner.disk.alloc(len);
        buf[PIECE_HEADER_LEN..PIECE_HEADER_LEN + payload.len()].copy_from_slice(payload);
        buf[PIECE_HEADER_LEN + payload.len()..].fill(0);
        PieceHeader::seal(g, self.number, self.pieces, kind, payload.len(), &mut buf);
        let segment = self.segments[self.segments.len() - 1];
        inner.disk.write(g.segment_pos(segment) + u64::from(self.offset), buf).await?;
        self.offset += len as u32;
        self.pieces += 1;
        self.len += len as u64;
        inner.report_progress(len / BLOCK);
        Ok(Outcome::Done)
    }

    async fn begin_segment<D: Disk, R: Runtime>(&mut self, inner: &Inner<D, R>) -> io::Result<Outcome> {
        let segment = {
            let s = &mut *inner.state.borrow_mut();
            if self.segments.len() == MAX_CHECKPOINT_SEGMENTS {
                return Ok(Outcome::NoRoom);
            }
            // Speed does not matter here, so a segment that was never written need not be zeroed.
            if s.segments.free() == 0 {
                s.segments.drop_retained();
            }
            let Some((segment, fresh)) = s.segments.take_free() else { return Ok(Outcome::NoRoom) };
            s.segments.set_state(segment, Use::Checkpoint(self.number));
            s.checkpoint.taken += 1;
            self.fresh.extend(fresh.then_some(segment));
            segment
        };
        self.segments.push(segment);
        self.offset = BLOCK as u32;
        let header = SegmentHeader::new(&inner.geometry, SegmentUse::Checkpoint, self.number, 0);
        write_block(&inner.disk, inner.geometry.segment_pos(segment), header.as_bytes()).await?;
        Ok(Outcome::Done)
    }
}

async fn write_root<D: Disk, R: Runtime>(inner: &Inner<D, R>, w: &Writer, replay: LogPosition) -> io::Result<()> {
    let (sequence, log_gap, has_list, starts) = {
        let s = inner.state.borrow();
        (s.checkpoint.root_sequence + 1, s.log_gap, s.listed.is_some(), s.starts)
    };
    let root = Root {
        sequence,
        checkpoint: w.number,
        replay,
        pieces: w.pieces,
        first_entries: w.first_entries,
        checkpoint_len: w.len,
        log_gap,
        has_list,
        starts,
        segments: w.segments.clone(),
    };
    root.write(&inner.disk, &inner.geometry).await?;
    inner.disk.sync().await
}

/// The new checkpoint is durable: the old one and the log before it are not needed any more.
fn adopt<D: Disk, R: Runtime>(inner: &Inner<D, R>, w: Writer, replay: LogPosition, log_bytes_before: u64) {
    let s = &mut *inner.state.borrow_mut();
    let c = &mut s.checkpoint;
    c.number = w.number;
    c.root_sequence += 1;
    c.len = w.len;
    c.taken = 0;
    c.log_bytes -= log_bytes_before;
    let old = std::mem::replace(&mut c.segments, w.segments);
    s.segments.set_checkpoint(w.number, replay.generation, old);
}
