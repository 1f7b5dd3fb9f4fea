//! The fast path: reads, and writes of whole blocks, that need not wait before they are sent. They have no task or
//! future, and their results go to a completion queue.
//!
//! It adds no rule to the protocol. A request is accepted only if the general path would send it at once, and is
//! declined without any effect otherwise. An accepted write is an ordinary open write. A read makes one attempt: if
//! that fails, or is late while another member could serve it, the caller repeats it on the general path.

use super::confirm_reads::Unconfirmed;
use super::{Reader, Writer, blocks_of, is_aligned, trim_to};
use crate::gateway::chunk::{Caller, Chunk, Completed, Mode, Payload, Slots, Trace, Waiter};
use crate::gateway::clones::{Found, zeros};
use crate::gateway::cluster::{Answer, Cluster};
use crate::gateway::peers::{PeerError, ReadResponses, SentRead, Ticket};
use crate::gateway::volume::{Volume, count};
use crate::ports::{Completions, Runtime};
use levee_buffer::Bytes;
use levee_proto::Version;
use levee_proto::units::Extent;
use levee_proto::wire::{BlockKind, Crcs};
use levee_xts::{ReadData, Units};
use std::rc::Rc;
use std::task::{Context, Waker};
use tracing::warn;

/// The extent of a request within one stripe unit, if the volume is being served.
#[inline]
fn single_extent<R: Runtime>(volume: &Volume<R>, offset: u64, len: usize) -> Option<Extent> {
    if len == 0
        || offset.checked_add(len as u64)? > volume.size()
        || volume.is_stopped()
        || volume.check_keys().is_err()
    {
        return None;
    }
    Some(volume.opened.geometry.locate(offset, len as u64)).filter(|e| e.len as usize == len)
}

impl<R: Runtime, C: Cluster> Writer<R, C> {
    /// See [`crate::gateway::Gateway::start_write`].
    pub fn start_write(
        self: &Rc<Self>,
        offset: u64,
        len: usize,
        copy: impl FnOnce(Option<Units>) -> Option<(Bytes, Option<Crcs>)>,
        queue: &Completions<Completed>,
        tag: usize,
    ) -> Option<()> {
        let extent = single_extent(&self.volume, offset, len).filter(is_aligned)?;
        self.volume.check_writable().ok()?;
        let chunk = self.volume.chunks.get(extent.chunk_index).filter(|chunk| self.is_ready(chunk))?;
        let blocks = blocks_of(&extent);
        let held = chunk.locks.try_acquire(blocks.clone(), Mode::Overwrite)?;
        let (data, crcs) = copy(self.volume.ciphers.own(chunk.index).units(blocks.start))?;
        assert_eq!(data.len(), len);
        let payload = Payload::with_crcs(crcs.unwrap_or_else(|| Crcs::of(&data)), data);
        self.volume.pace.guest();
        chunk.count_write(extent.len);
        crate::reached!("fast path: write");
        let caller = Caller::Queue(queue.completer(tag), self.volume.rt.now());
        self.submit(&chunk, blocks, payload, Waiter { caller, held, decided_by: None }, Slots::NONE);
        Some(())
    }
}

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// See [`crate::gateway::Gateway::start_read`].
    pub fn start_read(
        self: &Rc<Self>,
        offset: u64,
        len: usize,
        queue: &Completions<Completed>,
        tag: usize,
    ) -> Option<()> {
        let extent = single_extent(&self.volume, offset, len)?;
        let index = extent.chunk_index;
        if let Some(chunk) = self.volume.chunks.get(index) {
            self.start_member_read(chunk, &extent, queue, tag)?;
        } else if !self.volume.chunks.is_untouched(index) || self.confirmer.is_some() {
            return None;
        } else if self.ancestors.have(index) && !crate::mutant!("the fast path ignores ancestors") {
            self.ancestors.start_read(extent, queue, tag)?;
        } else {
            queue.completer(tag).complete((ReadData(zeros(len).collect()), Trace::default()));
        }
        self.volume.pace.guest();
        Some(())
    }

    fn start_inherited_read(
        &self,
        chunk: &Chunk,
        extent: &Extent,
        queue: &Completions<Completed>,
        tag: usize,
    ) -> Option<()> {
        let is_inherited =
            chunk.presence.has_none(blocks_of(extent)) || crate::mutant!("the fast path ignores a clone's writes");
        if !is_inherited || chunk.pack.is_some() || self.confirmer.is_some() {
            return None;
        }
        // Earlier writes go first. Later ones need not wait, since they cannot change an ancestor.
        drop(chunk.locks.try_acquire(blocks_of(extent), Mode::Shared)?);
        self.ancestors.start_read(*extent, queue, tag).inspect(|()| chunk.count_read(extent.len))
    }

    fn start_member_read(
        self: &Rc<Self>,
        chunk: Rc<Chunk>,
        extent: &Extent,
        queue: &Completions<Completed>,
        tag: usize,
    ) -> Option<()> {
        let (blocks, is_layered) = (blocks_of(extent), self.is_layered(&chunk));
        if !chunk.is_served() {
            return None;
        }
        if is_layered && !chunk.presence.has_all(blocks.clone()) {
            return self.start_inherited_read(&chunk, extent, queue, tag);
        }
        let slot = self.readable(&chunk, &blocks, Slots::NONE)?;
        let session = self.peers.session_of(&chunk, slot);
        // A disk that is always late would get each read twice, unless it has the only copy.
        if session.is_shunned(&self.volume.rt) && self.readable(&chunk, &blocks, Slots::NONE.with(slot)).is_some() {
            return None;
        }
        let held = chunk.locks.try_acquire(blocks.clone(), Mode::Shared)?;
        let ticket = match &self.confirmer {
            Some(confirmer) => confirmer.request(&chunk, Slots::NONE.with(slot), session.outstanding())?,
            None => Ticket::default(),
        };
        let (sent, waiter) = (self.volume.rt.recently(), Some((held, queue.completer(tag))));
        let read = SentRead { chunk, slot, blocks, extent: *extent, is_layered, session, sent, ticket, waiter };
        self.peers.start_read(read, self.clone());
        Some(())
    }
}

impl<R: Runtime, C: Cluster> ReadResponses for Reader<R, C> {
    fn take(&self, read: SentRead, response: Answer) {
        let SentRead { chunk, slot, blocks, extent, is_layered, session, sent, ticket, waiter } = read;
        let checked = self.peers.check_read(&session, (&chunk, slot), &blocks, sent, response);
        if let Err(PeerError::Refused(_, detail)) = &checked {
            warn!(chunk = %chunk.id, node = %session.node, "bad copy: {detail}");
            // The repeated read may succeed, and would then leave no trace of a disk that returns wrong data.
            if waiter.is_some() && blocks.len() == 1 && self.volume.versions.head() == Version::FIRST {
                self.note_bad(&chunk, slot, blocks.start, Version::FIRST);
            }
        }
        let (Ok((found, trip)), Some((_held, completer))) = (checked, waiter) else {
            crate::reached!("fast path: read repeated");
            return;
        };
        // Such a block is in the pack, or an ancestor's.
        if is_layered && found.0.iter().any(|entry| entry.kind == BlockKind::Absent) {
            return;
        }
        crate::reached!("fast path: read");
        let data = trim_to(&extent, Found::only(blocks, found, self.volume.ciphers.own(chunk.index)));
        chunk.count_read(extent.len);
        let result = (data, Trace { last_copy: Some(trip).into(), ..Trace::default() });
        match &self.confirmer {
            Some(confirmer) => confirmer.complete(Unconfirmed { chunk, served_by: slot, ticket, completer, result }),
            None => completer.complete(result),
        }
    }

    fn late(&self, read: &mut SentRead) {
        let Some((held, _)) = &read.waiter else { return };
        self.peers.shun(&read.session);
        let has_other = self.readable(&read.chunk, &read.blocks, Slots::NONE.with(read.slot)).is_some();
        count(&self.volume.counters.hedged_reads, has_other.into());
        // Asking the only member again gains nothing, but a write that has waited for long must get the blocks.
        if has_other || held.poll_pressed(&mut Context::from_waker(Waker::noop())).is_ready() {
            read.waiter = None;
        }
    }
}
