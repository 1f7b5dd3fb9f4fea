//! The chunk's commit point: the seq up to which all members hold exactly the same entries.

use super::Chunk;
use levee_proto::{Epoch, Seq};

impl Chunk {
    /// The commit point that members were told last.
    pub fn committed(&self) -> Seq {
        self.commit.told()
    }

    /// Whether all members have been told of a commit point that is as high.
    pub fn is_committed(&self, seq: Seq) -> bool {
        self.committed() >= seq && !self.commit.is_outdated()
    }

    /// Members are being told of this commit point.
    pub fn tell_commit(&self, point: Seq) {
        self.commit.tell(point);
        self.note_change();
    }

    /// The largest seq up to which all members hold everything, if they do, and one of them has not heard of it.
    pub fn commit_point(&self, epoch: Epoch) -> Option<Seq> {
        if !self.is_served() || !self.is_healthy() {
            return None;
        }
        // What older epochs left is part of what was adopted. Without a write in this one, members hold nothing so
        // high.
        let point = self.held_up_to(epoch);
        (point.counter() > 0 && self.is_news(point)).then_some(point)
    }

    /// The same for a chunk that was not written to in this epoch. `held`: the lowest of the largest seqs that its
    /// members hold.
    pub fn unwritten_commit_point(&self, held: impl FnOnce() -> Option<Seq>) -> Option<Seq> {
        let is_unwritten = self.is_served() && self.is_healthy() && self.state.borrow().next == 1;
        is_unwritten.then(held).flatten().filter(|point| self.is_news(*point))
    }

    /// The seq up to which no write is open: each was acknowledged, and every member has it or is noted to miss it.
    pub fn held_up_to(&self, epoch: Epoch) -> Seq {
        let state = self.state.borrow();
        Seq::new(epoch, state.open.iter().next().map_or(state.next, |op| op.seq.counter()) - 1)
    }

    /// A seq of this epoch below which the largest seq of no member can fall, except those that are recorded as
    /// behind. An open write may turn out void.
    pub fn held_by_all(&self, epoch: Epoch) -> Option<Seq> {
        let state = self.state.borrow();
        let acked =
            state.present().filter(|(_, m)| !state.is_recorded_behind(m.place.disk)).map(|(_, m)| m.acked).min()?;
        Some(acked.min(self.held_up_to(epoch))).filter(|seq| seq.counter() > 0)
    }

    fn is_news(&self, point: Seq) -> bool {
        let told = self.committed();
        point > told || (self.commit.is_outdated() && point == told)
    }
}
