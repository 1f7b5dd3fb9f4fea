//! Freeing space where ordinary pruning cannot: in chunks that are degraded, or whose writes wait for space.
//!
//! Their commit point stands still, so the gateway lists the members and decides itself (`takeover/garbage.rs`). What
//! hides an entry must have been acknowledged. A member on a full disk also drops what is hidden, or was discarded, by
//! writes that it has missed: it needs that space to receive them.

use super::compare::Settled;
use crate::gateway::chunk::{Chunk, Mark, Slot, Slots};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::Peers;
use crate::gateway::takeover::FinalEntries;
use crate::gateway::volume::Volume;
use crate::ports::Runtime;
use levee_proto::wire::BlockEntry;
use levee_proto::{ChunkId, Seq, Version};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(500);
/// Between two passes over a chunk. While a disk is full, the pause starts short, and doubles if nothing is freed.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// What decides the outcome of a pass, apart from the entries. If it changes, the next pass is due at once.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Inputs {
    versions: u64,
    members: Slots,
    full: Slots,
    /// Somebody waits for the space, as far as this gateway knows.
    is_urgent: bool,
}

/// The last pass over a chunk.
struct Pass {
    inputs: Inputs,
    ended: Duration,
    pause: Duration,
    /// How many writes the chunk had received; `None` while the first pass is put off.
    writes: Option<u64>,
}

pub struct Reclaiming<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
}

impl<R: Runtime, C: Cluster> Reclaiming<R, C> {
    /// Runs for as long as the gateway does. It is idle unless a disk is full, the meta server waits for pruning, or a
    /// chunk with several versions is degraded.
    pub async fn run(&self) {
        let (volume, mut passes, mut cursor) = (&self.volume, BTreeMap::new(), 0);
        while !volume.is_stopped() && !crate::mutant!("only healthy chunks are pruned") {
            let (changed, told) = (volume.changed.listen(), volume.versions.told());
            let is_any_full = !self.peers.full_disks().is_empty();
            let is_wanted =
                is_any_full || told.prune || (told.version > Version::FIRST && volume.count(Mark::Behind) > 0);
            if !is_wanted {
                passes.clear();
                changed.await;
                continue;
            }
            volume.pause(POLL).await;
            let mark = if is_any_full { Mark::Allocated } else { Mark::Behind };
            for chunk in volume.next_slice(|census| census.marked(mark), &mut cursor) {
                self.reclaim_if_due(&chunk, &mut passes).await;
            }
        }
    }

    async fn reclaim_if_due(&self, chunk: &Chunk, passes: &mut BTreeMap<ChunkId, Pass>) {
        let Some(inputs) = self.inputs(chunk) else { return };
        let last = passes.get(&chunk.id).filter(|last| last.inputs == inputs);
        let (now, writes) = (self.volume.rt.now(), Some(chunk.seqs_used()));
        if last.is_some_and(|last| now < last.ended + last.pause || (!inputs.is_urgent && last.writes == writes)) {
            return;
        }
        if last.is_none() && !inputs.is_urgent {
            // Most chunks are healthy again by then.
            passes.insert(chunk.id, Pass { inputs, ended: now, pause: MAX_PAUSE, writes: None });
            return;
        }
        let paced = self.volume.pace.begin().await;
        let dropped = self.reclaim(chunk, inputs).await;
        paced.end(0).await;
        let pause = match (dropped, last) {
            (Some(_), _) if inputs.full.is_empty() => MAX_PAUSE,
            (None | Some(0), Some(last)) => (last.pause * 2).min(MAX_PAUSE),
            _ => MIN_PAUSE,
        };
        passes.insert(chunk.id, Pass { inputs, ended: self.volume.rt.now(), pause, writes: dropped.and(writes) });
    }

    /// `None`: there is nothing to free in the chunk, or ordinary pruning does it.
    fn inputs(&self, chunk: &Chunk) -> Option<Inputs> {
        let (told, now) = (self.volume.versions.told(), self.volume.rt.now());
        let has_versions = told.version > Version::FIRST && chunk.is_prune_due(told.number, false);
        if !chunk.is_served() || self.volume.is_stopped() || (chunk.is_healthy() && !has_versions) {
            return None;
        }
        let session = |slot: &Slot| self.peers.session_of(chunk, *slot);
        let members: Slots = chunk.live_slots().iter().filter(|s| !session(s).evictions.is_quarantined()).collect();
        let full: Slots = members.iter().filter(|slot| session(slot).is_full(now)).collect();
        let is_urgent = !full.is_empty() || (told.prune && !chunk.is_healthy());
        // Other volumes may wait for the space.
        let is_wanted = is_urgent || (has_versions && !chunk.is_healthy());
        is_wanted.then_some(Inputs { versions: told.number, members, full, is_urgent })
    }

    /// Returns how many entries were dropped; `None` if a member failed.
    async fn reclaim(&self, chunk: &Chunk, inputs: Inputs) -> Option<usize> {
        let epoch = self.volume.epoch();
        let mut listings: Vec<(Slot, bool, Vec<BlockEntry>)> = vec![];
        for slot in inputs.members.iter().filter(|slot| chunk.look(*slot, |m| m.is_live())) {
            // Before it has adopted the epoch, a member may hold void entries.
            let has_adopted = chunk.has_adopted(slot) && !chunk.is_unknown(slot);
            listings.push((slot, has_adopted, self.peers.list(chunk, slot, Seq::ZERO).await.ok()?));
        }
        let (settled, keep) = (Settled::of(chunk, epoch), self.volume.versions.keep());
        let final_entries = |only: Option<Slot>| -> FinalEntries {
            let trusted = listings.iter().filter(|(slot, adopted, _)| *adopted && only.is_none_or(|one| one == *slot));
            let is_final =
                |entry: &&BlockEntry| settled.includes(entry) || crate::mutant!("unacknowledged writes hide");
            trusted.flat_map(|(.., entries)| entries).filter(is_final).copied().collect()
        };
        let mut dropped = 0;
        for (slot, _, entries) in listings.iter().filter(|(slot, ..)| chunk.look(*slot, |m| m.is_live())) {
            let known = final_entries((!inputs.full.contains(*slot)).then_some(*slot));
            let garbage = known.garbage(entries, &keep, epoch);
            if garbage.is_empty() {
                continue;
            }
            crate::reached!("space freed in a degraded chunk");
            self.peers.drop_data(chunk, *slot, &garbage).await.then_some(())?;
            self.volume.versions.advance(garbage.len() as u64);
            dropped += garbage.len();
        }
        Some(dropped)
    }
}
