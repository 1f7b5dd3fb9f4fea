//! Finding and healing differences between copies.

use crate::gateway::chunk::{Chunk, Slot, Slots};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::Peers;
use crate::gateway::takeover::differences;
use crate::gateway::volume::Volume;
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_proto::wire::BlockEntry;
use levee_proto::{Epoch, Seq};
use std::collections::BTreeMap;
use std::rc::Rc;
use tracing::warn;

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

/// Finds the members that lack entries which others have, and has those sent to them. `None`: one could not be listed.
///
/// Only entries up to a seq are considered, which can never become void. Of these, the largest seq is right, however
/// few members have it: a replica can lose entries, but not invent them. So two copies need no majority.
pub async fn merge<R: Runtime, C: Cluster>(
    volume: &Volume<R>,
    peers: &Rc<Peers<R, C>>,
    chunk: &Chunk,
    members: &[Slot],
    up_to: Seq,
) -> Option<Slots> {
    let lists = join_all(members.iter().map(|slot| peers.list(chunk, *slot, Seq::ZERO))).await;
    let lists = lists.into_iter().collect::<Result<Vec<_>, _>>().ok()?;
    let mut newest = BTreeMap::<_, (BlockEntry, Slot)>::new();
    for (slot, entry) in members.iter().zip(&lists).flat_map(|(slot, list)| list.iter().map(move |e| (*slot, *e))) {
        let known = newest.entry((entry.block, entry.version)).or_insert((entry, slot));
        if entry.seq > known.0.seq {
            *known = (entry, slot);
        }
    }
    let (all, mut lacking): (Vec<_>, _) = (newest.values().map(|(entry, _)| *entry).collect(), Slots::NONE);
    let settled = Settled::of(chunk, volume.epoch());
    for (slot, list) in members.iter().zip(&lists) {
        for key in differences(list, &all, &volume.versions.keep(), |e| settled.includes(e)) {
            let (entry, holder) = &newest[&key];
            if entry.seq <= up_to && chunk.mark_lacking(*slot, *holder, key) {
                lacking.insert(*slot);
            }
        }
    }
    for slot in lacking.iter() {
        crate::reached!("a copy differed from the others");
        let disk = chunk.place(slot).disk;
        warn!(volume = %volume.name(), chunk = %chunk.id, %disk, "a copy lacks blocks; healing it");
        peers.session_of(chunk, slot).changed.notify();
    }
    Some(lacking)
}
