//! Blocks that no copy can give although all copies are there.

use super::Reader;
use crate::gateway::chunk::{Chunk, Slot, Slots};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::PeerError;
use crate::ports::Runtime;
use levee_proto::Version;
use std::ops::Range;
use std::rc::Rc;
use tracing::error;

/// The result of reading an entry again that no member could provide.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Retried {
    NotLost,
    /// A member did not respond, so it may still be able to read the entry.
    NoResponse,
    Lost,
}

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// Whether something that the head reads of these blocks is lost. They are held by the caller.
    pub(super) async fn is_lost(&self, chunk: &Rc<Chunk>, blocks: &Range<u32>) -> bool {
        for (block, version) in chunk.lost(blocks) {
            if self.is_read_by_head(chunk, block, version).await
                && self.retry_bad(chunk, block, version).await == Retried::Lost
            {
                let volume = self.volume.name();
                error!(%volume, chunk = %chunk.id, block, "unreadable in all copies: the guest gets an I/O error");
                return true;
            }
        }
        false
    }

    /// Whether no newer version of the block hides this one from the head.
    async fn is_read_by_head(&self, chunk: &Rc<Chunk>, block: u32, version: Version) -> bool {
        if self.volume.versions.head() == Version::FIRST {
            return true;
        }
        let view = self.volume.versions.head_view();
        for (slot, _) in chunk.members() {
            let Ok(entries) = self.peers.list_block(chunk, slot, block).await else { return false };
            if entries.iter().any(|e| e.version > version && view.sees(e.version)) {
                return false;
            }
        }
        view.sees(version)
    }

    /// Has the members that could not read an entry try once more.
    pub async fn retry_bad(&self, chunk: &Rc<Chunk>, block: u32, version: Version) -> Retried {
        self.retry_without(chunk, block, version, Slots::NONE).await
    }

    /// The same, but the `dead` members do not count while they are unreachable.
    pub async fn retry_without(&self, chunk: &Rc<Chunk>, block: u32, version: Version, dead: Slots) -> Retried {
        let mut holders = chunk.bad_holders(block, version);
        holders.retain(|slot| !dead.contains(*slot));
        let retried = self.retry_at(chunk, holders, block, version).await;
        let is_lost = chunk.lost_without(&(block..block + 1), dead).contains(&(block, version));
        if is_lost { retried } else { Retried::NotLost }
    }

    /// Reads an entry from these members, until one succeeds. The result says nothing about the other members.
    pub(super) async fn retry_at(&self, chunk: &Rc<Chunk>, slots: Vec<Slot>, block: u32, version: Version) -> Retried {
        let mut all_failed = true;
        for slot in slots {
            let as_evidence = !chunk.has_adopted(slot);
            match self.read_version(chunk, slot, block..block + 1, version, as_evidence).await {
                Ok(_) => {
                    chunk.is_good_again(slot, block, version);
                    self.peers.session_of(chunk, slot).changed.notify();
                    return Retried::NotLost;
                }
                Err(PeerError::Refused(..)) => {}
                Err(PeerError::Lost) => all_failed &= crate::mutant!("a retry without a response counts as failed"),
            }
        }
        if all_failed { Retried::Lost } else { Retried::NoResponse }
    }
}
