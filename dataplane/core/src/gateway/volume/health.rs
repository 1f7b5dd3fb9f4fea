//! How redundant a volume is.

use super::Volume;
use crate::gateway::chunk::{Chunk, Mark};
use crate::ports::Runtime;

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
    /// Of the waiting ones: chunks whose takeover has not decided their state.
    pub undecided: u32,
}

impl Health {
    /// Chunks with too few good copies or fragments, as reported and recorded.
    pub fn degraded_chunks(&self) -> u32 {
        self.short + self.waiting - self.new
    }

    /// Of these: chunks that cannot be written, or not even be read, before more copies can be reached.
    pub fn waiting_chunks(&self) -> u32 {
        self.unwritable + self.waiting - self.new
    }

    /// Chunks that have all their copies, and one more that is being made.
    pub fn moving_chunks(&self) -> u32 {
        self.degraded - self.short
    }

    /// Whether each chunk has all its copies, up to date.
    pub fn is_whole(&self) -> bool {
        self.degraded + self.waiting == 0
    }

    /// Whether all chunks of earlier epochs are served.
    pub fn is_taken_over(&self) -> bool {
        self.waiting == self.new
    }
}

impl<R: Runtime> Volume<R> {
    /// Counts chunks by redundancy.
    pub fn health(&self) -> Health {
        self.health_with(Chunk::is_just_allocated)
    }

    /// The same for a caller that knows better which young chunks are [new](Health::new).
    pub fn health_with(&self, is_new: impl Fn(&Chunk) -> bool) -> Health {
        let (new, census) = (self.marked(Mark::Young), self.census());
        let new: Vec<_> = new.iter().filter(|chunk| is_new(chunk)).collect();
        let count = |mark| census.marked(mark).len() - new.iter().filter(|chunk| chunk.has_mark(mark)).count() as u32;
        let (degraded, unserved) = (count(Mark::Degraded), count(Mark::Unserved));
        Health {
            healthy: count(Mark::Allocated) - degraded - unserved,
            degraded,
            short: count(Mark::Short),
            unwritable: count(Mark::Unwritable),
            waiting: unserved + new.len() as u32,
            new: new.len() as u32,
            undecided: count(Mark::InDoubt),
        }
    }

    /// Whether a chunk has fewer copies that are up to date, or fewer sound fragments, than it should.
    pub fn is_short(&self, chunk: &Chunk) -> bool {
        chunk.is_short(self.copies().into())
    }
}
