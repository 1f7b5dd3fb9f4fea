//! Which chunks in doubt to take over next: first those that requests wait for.
//!
//! A chunk that cannot be decided is examined again only when one of its disks is fenced, a disk is declared dead, or
//! the wait for all copies ends.

use super::Takeover;
use super::agenda::{Agenda, Patience};
use crate::gateway::chunk::{Chunk, DiskMark, Mark, Positions, Stage};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::FirstFence;
use crate::ports::Runtime;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    pub(super) fn update(&self, agenda: &mut Agenda) {
        let sessions = self.peers.sessions();
        let up: BTreeSet<_> = sessions.iter().filter(|s| s.is_up()).map(|s| (s.disk, s.generation.get())).collect();
        let (patience, dead) = (self.patience(), self.volume.leaving.borrow().dead_disks());
        let census = self.volume.census();
        if dead != agenda.dead || (agenda.patience.in_general && !patience.in_general) {
            agenda.to_examine.add_all(census.marked(Mark::InDoubt));
        }
        up.difference(&agenda.up).for_each(|(disk, _)| agenda.to_examine.add_all(census.on(*disk, DiskMark::InDoubt)));
        (agenda.up, agenda.dead, agenda.patience) = (up, dead, patience);
    }

    fn patience(&self) -> Patience {
        let (mut progress, mut end) = (self.began, self.began);
        for session in self.peers.sessions() {
            match session.first_fence.get() {
                FirstFence::AwaitsDisk => progress = self.volume.rt.now(),
                FirstFence::Running { heard_at } => progress = progress.max(heard_at),
                FirstFence::Done { at } => end = end.max(at),
                FirstFence::Failed => {}
            }
        }
        let is_recent = |at: Duration| self.volume.rt.now() < at + self.volume.options.takeover_grace;
        Patience { in_general: is_recent(progress.max(end)), for_requests: is_recent(end) }
    }

    /// The chunks that requests wait for, and that can be taken over now.
    pub(super) fn requested(&self, agenda: &mut Agenda) -> Vec<Rc<Chunk>> {
        let requested = &mut *self.volume.requested.borrow_mut();
        let in_doubt = self.volume.chunks.at(requested.iter()).filter(|chunk| chunk.stage() == Stage::InDoubt);
        // A request does not wait for a disk that is being opened, unless there is no quorum without it.
        let lacks_disk = |chunk: &Chunk| self.peers.sessions_of(chunk).iter().any(|session| session.awaits_disk());
        let can_begin = |chunk: &Rc<Chunk>| self.can_begin(chunk, agenda.patience.for_requests && !lacks_disk(chunk));
        let (ready, waiting): (Vec<_>, _) = in_doubt.partition(can_begin);
        *requested = Positions::default();
        waiting.iter().for_each(|chunk| requested.insert(chunk.index));
        ready.iter().for_each(|chunk| agenda.to_examine.remove(chunk.index));
        ready
    }

    /// Examines at most `most` other chunks, and returns those that can be taken over now.
    pub(super) fn examine(&self, agenda: &mut Agenda, most: usize) -> Vec<Rc<Chunk>> {
        let next = std::iter::from_fn(|| agenda.to_examine.pop_first()).take(most);
        self.volume.chunks.at(next).filter(|chunk| self.can_begin(chunk, agenda.patience.in_general)).collect()
    }

    pub(super) fn can_begin(&self, chunk: &Chunk, is_patient: bool) -> bool {
        chunk.stage() == Stage::InDoubt
            && (!is_patient || self.answered(chunk).len() == chunk.copies())
            && (self.has_quorum(chunk) || self.is_salvageable(chunk))
    }
}
