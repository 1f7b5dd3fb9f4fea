//! How far a chunk has been pruned of entries that no live view reads.

use super::Chunk;
use super::progress::Pass;
use levee_proto::{Epoch, Seq};

impl Chunk {
    fn pass(&self, number: u64, readings: usize) -> Pass {
        Pass { number, next: self.state.borrow().next, readings }
    }

    /// Counts the last pass for these views too, if the chunk is unwritten since and has lost no reader. A new view
    /// reads it like one of the older views, so the same number of `readings` means the same readings.
    pub fn reuse_pruning(&self, number: u64, readings: usize) {
        let now = self.pass(number, readings);
        let is_unchanged = |done: Pass| {
            done.next == now.next && (done.readings == readings || crate::mutant!("pruning skips unwritten chunks"))
        };
        if self.pruned.done.get().is_some_and(is_unchanged) {
            self.pruned(now);
        }
    }

    /// Whether there may be something to drop: the views have changed or, unless the meta server waits for it
    /// (`is_asked`), the chunk has been written to.
    pub fn is_prune_due(&self, number: u64, is_asked: bool) -> bool {
        match self.pruned.done.get() {
            Some(done) if is_asked => done.number != number,
            done => done.is_none_or(|done| done != self.pass(number, done.readings)),
        }
    }

    /// The pass that is to be made, if everything that was written before it began is committed by all members.
    pub fn ready_to_prune(&self, number: u64, readings: usize, epoch: Epoch) -> Option<Pass> {
        let begun = self.pruned.wanted.get().filter(|wanted| wanted.number == number);
        let pass = begun.unwrap_or_else(|| self.pass(number, readings));
        self.pruned.wanted.set(Some(pass));
        let is_whole = self.is_served() && self.is_healthy();
        // What older epochs left is committed by itself only where nothing was written since.
        let is_unwritten = self.state.borrow().next == 1;
        (is_whole && (is_unwritten || self.is_committed(Seq::new(epoch, pass.next - 1)))).then_some(pass)
    }

    pub fn pruned(&self, pass: Pass) {
        self.pruned.done.set(Some(pass));
        self.pruned.wanted.set(None);
        self.note_change();
    }
}
