//! How redundant a volume is.

use super::Volume;
use crate::gateway::chunk::Chunk;
use crate::ports::Runtime;
use crate::probe;
use std::rc::Rc;

/// How redundant a volume is right now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Chunks of which every copy is up to date.
    pub healthy: u32,
    /// Chunks with at least one copy away or behind.
    pub degraded: u32,
    /// Of these: chunks with fewer copies that are up to date than they should have. The others have one more, which is
    /// being made.
    pub short: u32,
    /// Of these: chunks that are served, and too few of whose copies can be reached to acknowledge a write.
    pub unwritable: u32,
    /// Chunks that wait for a quorum and are not served, and new ones.
    pub waiting: u32,
    /// Of these: empty chunks whose replicas are being created. It is normal for them, and over in a moment.
    pub new: u32,
}

impl Health {
    /// Whether each chunk has all its copies, up to date.
    pub fn is_whole(&self) -> bool {
        self.degraded + self.waiting == 0
    }
}

impl<R: Runtime> Volume<R> {
    /// Chunks about which something may have to be done. All others are served, and have all their copies.
    pub fn needing_attention(&self) -> Vec<Rc<Chunk>> {
        let (copies, epoch) = (usize::from(self.copies()), self.epoch());
        let is_quiet = |chunk: &Chunk| chunk.is_quiet(copies, epoch);
        let found = self.chunks.needing_attention(is_quiet);
        if probe::is_simulated() {
            let all = self.chunks.borrow();
            let count = all.iter().flatten().filter(|chunk| !is_quiet(chunk)).count();
            assert_eq!(count, found.len(), "a chunk has changed, and it was not noted");
        }
        found
    }

    /// Counts chunks by redundancy.
    pub fn health(&self) -> Health {
        self.health_with(Chunk::is_just_allocated)
    }

    /// The same for a caller that knows better which chunks are [new](Health::new).
    pub fn health_with(&self, is_new: impl Fn(&Chunk) -> bool) -> Health {
        let found = self.needing_attention();
        let mut health = Health { healthy: self.chunks.count() - found.len() as u32, ..Health::default() };
        for chunk in found {
            let is_new = is_new(&chunk);
            if is_new || !chunk.is_served() {
                health.waiting += 1;
                health.new += u32::from(is_new);
            } else if chunk.is_healthy() && !chunk.has_degraded_pack() && chunk.copies() >= usize::from(self.copies()) {
                health.healthy += 1;
            } else {
                health.degraded += 1;
                health.short += u32::from(self.is_short(&chunk));
                health.unwritable += u32::from(chunk.live_members() < self.min_copies());
            }
        }
        health
    }

    /// Replicas that are to be put elsewhere.
    pub fn leaving_replicas(&self) -> usize {
        let leaving = self.leaving.borrow();
        if leaving.is_empty() {
            return 0;
        }
        self.chunks.all().iter().map(|c| c.leaving(&leaving)).sum()
    }

    /// Whether a chunk has fewer copies that are up to date, or fewer sound fragments, than it should.
    pub fn is_short(&self, chunk: &Chunk) -> bool {
        chunk.has_degraded_pack() || chunk.current_members() < usize::from(self.copies())
    }
}
