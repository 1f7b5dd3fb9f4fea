//! Messages to be sent: short parts are copied into a slot, and large data is read by the device where it is.

use super::device::Device;
use super::memory::Slot;
use crate::frame::Batch;
use levee_buffer::{Bytes, List};
use rdma_sys::ibv_sge;

/// Data from which on it costs less to have it read where it is than to copy it, bytes.
const LARGE: usize = 16 << 10;
/// Pieces that a message may have, if the device allows so many.
const MAX_PIECES: usize = 4;
pub(super) const NONE: [ibv_sge; MAX_PIECES] = [ibv_sge { addr: 0, length: 0, lkey: 0 }; MAX_PIECES];

pub(super) fn pieces(device: &Device) -> usize {
    device.limits.pieces.min(MAX_PIECES)
}

/// One message, with everything that the device reads for it.
pub(super) struct Message {
    pieces: [ibv_sge; MAX_PIECES],
    count: usize,
    max_count: usize,
    len: usize,
    slot: Slot,
    /// Bytes of the slot that are used.
    copied: usize,
    /// What is read where it is.
    data: List<Bytes>,
}

impl Message {
    /// What comes next of a batch, `limit` bytes at most. Frames that fit into one message are not spread over two, so
    /// that the peer can use them where they arrive.
    pub fn next_of(batch: &Batch, slot: Slot, device: &Device, limit: usize) -> Message {
        let max_count = pieces(device);
        let mut message = Message { pieces: NONE, count: 0, max_count, len: 0, slot, copied: 0, data: List::new() };
        for (head, data, owner) in batch.rest() {
            let (wanted, room) = (head.len() + data.len(), limit - message.len);
            let is_for_next = message.len > 0 && wanted > room && wanted <= limit;
            if is_for_next || !message.copy(head, limit) {
                break;
            }
            if !message.refer(data, owner, device, limit) && !message.copy(data, limit) {
                break;
            }
        }
        message
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// What the device reads, and how many of these there are.
    pub fn pieces(&self) -> ([ibv_sge; MAX_PIECES], usize) {
        (self.pieces, self.count)
    }

    /// The slot, once the device has read everything.
    pub fn into_slot(self) -> Slot {
        self.slot
    }

    fn add(&mut self, piece: ibv_sge) {
        self.len += piece.length as usize;
        self.pieces[self.count] = piece;
        self.count += 1;
    }

    /// Copies as much as there is room for; whether that was all.
    fn copy(&mut self, bytes: &[u8], limit: usize) -> bool {
        let part = bytes.len().min(limit - self.len).min(self.slot.len() - self.copied);
        let end = self.copied + part;
        let piece = self.slot.piece(self.copied, part);
        match self.pieces[..self.count].last_mut() {
            _ if part == 0 => {}
            // It goes on where the last piece ends.
            Some(last) if last.addr + u64::from(last.length) == piece.addr && last.lkey == piece.lkey => {
                last.length += part as u32;
                self.len += part;
            }
            _ if self.count == self.max_count => return false,
            _ => self.add(piece),
        }
        self.slot[self.copied..end].copy_from_slice(&bytes[..part]);
        self.copied = end;
        part == bytes.len()
    }

    /// Has large data read where it is, if the device can, and the whole of it fits.
    fn refer(&mut self, data: &[u8], owner: &Bytes, device: &Device, limit: usize) -> bool {
        let fits = data.len() >= LARGE && data.len() <= limit - self.len && self.count < self.max_count;
        let Some(piece) = device.piece(data).filter(|_| fits) else { return false };
        self.add(piece);
        self.data.push(owner.clone());
        true
    }
}
