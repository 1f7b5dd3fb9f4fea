//! Noticing that a member has lost entries which do not show in its largest seq.
//!
//! A log loses only its end without saying so: a last batch that has rotted looks torn, and a disk can be put back to
//! an earlier state. If that takes a write, the member's largest seq falls below the one that it acknowledged. But a
//! repair, or a write that was sent again, stores *late* entries, with seqs below the largest. So the last of these are
//! remembered and looked for when the member returns, until something follows them whose loss would show: a newer
//! write, an adoption or a commit point.

use super::member::Member;
use super::write_op::WriteOp;
use super::{Chunk, Slot};
use levee_proto::view::Keep;
use levee_proto::wire::{BlockEntry, BlockKind, MAX_BLOCKS, ReplicaSummary};
use levee_proto::{Epoch, ReplicaId, Seq};

/// All of one repair. Earlier entries cannot be lost without it.
const MAX_LATE: usize = MAX_BLOCKS as usize;

impl Member {
    /// It has acknowledged a write. `next`: the counter of the chunk's next one.
    #[inline]
    pub(super) fn note_write(&mut self, op: &WriteOp, next: u64) {
        if op.seq < self.acked {
            return self.note_late_write(op, next);
        }
        self.acked = op.seq;
        if self.late.as_ref().is_some_and(|late| op.seq.counter() >= late.next) {
            self.late = None;
        }
    }

    #[cold]
    fn note_late_write(&mut self, op: &WriteOp, next: u64) {
        let entry = |block| BlockEntry { block, kind: op.kind, version: op.version, seq: op.seq, crc: 0 };
        self.note_late(op.blocks().take(MAX_LATE).map(entry), next);
    }

    fn note_late(&mut self, entries: impl Iterator<Item = BlockEntry>, next: u64) {
        let late = self.late.get_or_insert_default();
        late.entries.extend(entries);
        late.entries.drain(..late.entries.len().saturating_sub(MAX_LATE));
        late.entries.shrink_to(MAX_LATE);
        late.next = next;
    }
}

impl Chunk {
    /// A repair is about to replace these entries, perhaps by older ones or by nothing.
    pub fn begin_repair(&self, slot: Slot, entries: &[BlockEntry]) {
        if let Some(late) = &mut self.state.borrow_mut()[slot].late {
            late.entries.retain(|old| entries.iter().all(|new| (new.block, new.version) != (old.block, old.version)));
        }
    }

    /// The member has stored them.
    pub fn end_repair(&self, slot: Slot, entries: &[BlockEntry], epoch: Epoch) {
        if crate::mutant!("the loss of a repair goes unnoticed") {
            return;
        }
        let mut state = self.state.borrow_mut();
        let (next, of_epoch) = (state.next, entries.iter().map(|e| e.seq).filter(|seq| seq.epoch() == epoch));
        let member = &mut state[slot];
        member.acked = of_epoch.fold(member.acked, Seq::max);
        member.note_late(entries.iter().copied(), next);
    }

    /// A replica that had adopted the epoch has stored a commit point.
    pub fn note_committed(&self, replica: ReplicaId, point: Seq) {
        let mut state = self.state.borrow_mut();
        let Some(member) = state.members.iter_mut().find(|m| m.place.replica == replica) else { return };
        let before = std::mem::replace(&mut member.committed, point);
        member.late.take_if(|late| {
            late.entries.retain(|e| e.seq <= before || e.seq > point);
            late.entries.is_empty()
        });
    }

    /// The entries to look for in a member that has returned.
    pub fn late_entries(&self, slot: Slot) -> Vec<BlockEntry> {
        self.state.borrow()[slot].late.as_ref().map(|late| late.entries.clone()).unwrap_or_default()
    }

    pub fn set_late_entries_lost(&self, slot: Slot, are_lost: bool) {
        self.state.borrow_mut()[slot].late.iter_mut().for_each(|late| late.are_lost = are_lost);
    }
}

/// Whether a replica that has stored `late` in `epoch`, and holds `held` in its place now, can have kept it.
pub fn has_kept(late: &BlockEntry, held: Option<&BlockEntry>, of: &ReplicaSummary, epoch: Epoch, keep: &Keep) -> bool {
    match held {
        Some(held) => held.seq == late.seq || (held.seq.epoch() == epoch && held.seq > late.seq),
        None if late.kind == BlockKind::Absent => true,
        // It may have been pruned.
        None => of.adopted == epoch && (late.seq <= of.commit || !keep.reads(&[late.version], 0)),
    }
}
