//! Whether two copies hold the same.

use crate::gateway::chunk::{Chunk, Slot};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::Peers;
use crate::gateway::takeover::differences;
use crate::gateway::volume::Volume;
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_proto::wire::BlockEntry;
use levee_proto::{Epoch, Seq};
use std::rc::Rc;

/// Which of a decided chunk's entries can never become void: those of older epochs are part of what was decided; what
/// this epoch writes may become void at the next takeover, until it is acknowledged.
pub struct Settled {
    next: Seq,
    /// In order.
    unacknowledged: Vec<Seq>,
}

impl Settled {
    pub fn of(chunk: &Chunk, epoch: Epoch) -> Settled {
        let (unacknowledged, next) = chunk.unacknowledged(epoch);
        Settled { next, unacknowledged }
    }

    pub fn includes(&self, e: &BlockEntry) -> bool {
        e.seq < self.next && self.unacknowledged.binary_search(&e.seq).is_err()
    }
}

/// Whether two members hold the same, but for entries that no live view needs. `is_settled`: an entry of the other can
/// never become void.
pub async fn are_alike<R: Runtime, C: Cluster>(
    volume: &Volume<R>,
    peers: &Rc<Peers<R, C>>,
    chunk: &Chunk,
    [member, other]: [Slot; 2],
    is_settled: impl Fn(&BlockEntry) -> bool,
) -> bool {
    let lists = join_all([member, other].map(|slot| peers.list(chunk, slot, Seq::ZERO))).await;
    let [Ok(theirs), Ok(ours)] = &lists[..] else { return false };
    differences(theirs, ours, &volume.versions.keep(), is_settled).is_empty()
}
