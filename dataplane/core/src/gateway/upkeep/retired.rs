//! Heals damaged chunks from their retired replicas, and releases those that are no longer needed.
//!
//! Invariants:
//! - A retired copy has missed writes, so its data is used only for an entry that a member lists with the same seq and
//!   checksum.
//! - Nothing is released while the chunk has unreadable blocks, or may have some that only an earlier gateway knew of.
//!   The exception is a copy that cannot give those blocks either, and whose disk a repair needs.

use super::scrub::Scrub;
use crate::gateway::chunk::{Chunk, Mark, Pack, Retired, Slot};
use crate::gateway::cluster::Cluster;
use crate::gateway::io::Reader;
use crate::gateway::peers::{PeerError, Peers};
use crate::gateway::volume::{Invalid, Volume};
use crate::ports::Runtime;
use levee_proto::api::{FragmentInfo, MAX_COPIES, ReplicaChange, ReplicaPlace, RetiredReplica};
use levee_proto::wire::Scope;
use levee_proto::{ReplicaId, Version};
use std::rc::Rc;
use std::time::Duration;
use tracing::info;

const POLL: Duration = Duration::from_millis(500);
/// Chunks in one request.
const BATCH: usize = 64;

pub struct RetiredReplicas<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
    pub reader: Rc<Reader<R, C>>,
    pub scrub: Rc<Scrub<R, C>>,
}

impl<R: Runtime, C: Cluster> RetiredReplicas<R, C> {
    /// Runs for as long as the gateway does.
    pub async fn run(&self) {
        while !self.volume.is_stopped() {
            let (changed, damaged) = (self.volume.changed.listen(), self.with_retired(Mark::Damaged));
            let needed = damaged.iter().flat_map(|(_, retired)| &retired.replicas);
            self.volume.chunks.consulted.replace(needed.map(|it| it.place.disk).collect());
            if self.volume.count(Mark::Retired) == 0 {
                changed.await;
                continue;
            }
            for (chunk, retired) in damaged.iter().filter(|_| !self.volume.is_stopped()) {
                self.heal(chunk, retired).await;
            }
            for batch in self.with_retired(Mark::Refilled).chunks(BATCH) {
                self.release(batch).await;
            }
            self.volume.pause(POLL).await;
        }
    }

    fn with_retired(&self, mark: Mark) -> Vec<(Rc<Chunk>, Retired)> {
        self.volume.marked(mark).into_iter().filter_map(|chunk| chunk.retired().map(|it| (chunk, it))).collect()
    }

    async fn heal(&self, chunk: &Rc<Chunk>, retired: &Retired) {
        let mut reachable = retired.replicas.clone();
        reachable.retain(|it| self.peers.session(it.place).is_up());
        chunk.pack.iter().for_each(|pack| self.offer_fragments(pack, &reachable));
        let sessions = reachable.iter().map(|it| (it.place.disk, self.peers.session(it.place).generation.get()));
        let (entries, mut is_exhausted) = (chunk.unreadable_entries(), true);
        let attempt = Some((sessions.collect(), entries.len()));
        if attempt == retired.exhausted {
            return;
        }
        chunk.update_retired(|retired| retired.exhausted = None);
        let copies: Vec<_> = reachable.iter().filter(|it| it.fragment.is_none()).map(|it| it.place).collect();
        for (block, version) in entries.into_iter().filter(|_| !copies.is_empty()) {
            // A replica must not get two repairs of a block at once.
            let is_free = |slot: &Slot| chunk.look(*slot, |m| m.is_source()) && chunk.begin_step(*slot);
            let Some(slot) = chunk.bad_holders(block, version).into_iter().find(is_free) else { return };
            let restored = self.restore(chunk, slot, (block, version), &copies).await;
            chunk.end_step(slot);
            is_exhausted &= restored == Ok(false);
            if restored == Ok(true) {
                info!(volume = %self.volume.name(), chunk = %chunk.id, block, "restored from a retired copy");
                self.reader.retry_bad(chunk, block, version).await;
                self.reader.heal_bad(chunk);
            }
        }
        chunk.update_retired(|retired| retired.exhausted = attempt.filter(|_| is_exhausted));
    }

    /// Fragments never change, so reads and repairs can use retired ones like the others.
    fn offer_fragments(&self, pack: &Pack, reachable: &[RetiredReplica]) {
        let fragment = |it: &RetiredReplica| {
            let ReplicaPlace { replica, node, disk } = it.place;
            Some(FragmentInfo { replica, node, disk, ..pack.fragment(it.fragment?)? })
        };
        let before = pack.retired.replace(reachable.iter().filter_map(fragment).collect());
        if pack.retired.borrow().iter().any(|fragment| !before.contains(fragment)) {
            pack.is_retry_due.set(true);
            self.volume.changed.notify();
        }
    }

    /// Returns whether a retired copy had the member's entry.
    async fn restore(
        &self,
        chunk: &Chunk,
        slot: Slot,
        (block, version): (u32, Version),
        copies: &[ReplicaPlace],
    ) -> Result<bool, PeerError> {
        let listed = self.peers.list_block(chunk, slot, block).await?;
        let Some(entry) = listed.into_iter().find(|entry| entry.version == version) else { return Ok(false) };
        for place in copies {
            if let Some(data) = self.peers.read_retired(chunk, *place, entry).await? {
                return self.peers.repair(chunk, slot, Scope::Named, vec![entry], data).await.map(|()| true);
            }
        }
        Ok(false)
    }

    async fn release(&self, batch: &[(Rc<Chunk>, Retired)]) {
        let mut checked = Vec::new();
        for (chunk, retired) in batch {
            if !self.unneeded(chunk, retired).is_empty() && self.check(chunk, retired).await {
                checked.push((chunk, retired));
            }
        }
        let change = |(chunk, retired): (&Rc<Chunk>, &Retired)| ReplicaChange {
            quorum: None,
            index: chunk.index,
            config: chunk.config(),
            remove: self.unneeded(chunk, retired),
            add: 0,
        };
        let changes: Vec<_> = checked.into_iter().map(change).filter(|change| !change.remove.is_empty()).collect();
        if changes.is_empty() {
            return;
        }
        let waiting = "old copies wait for the meta server";
        let Some(response) = self.peers.change(&changes, waiting, |_| Ok::<_, Invalid>(())).await else { return };
        for info in &response.chunks {
            // The response may predate a change that has retired further ones.
            let was_named =
                |it: &RetiredReplica| changes.iter().any(|change| change.remove.contains(&it.place.replica));
            let Some(chunk) = self.volume.chunks.get(info.index) else { continue };
            chunk.update_retired(|retired| {
                retired.replicas.retain(|it| !was_named(it) || info.retired.contains(it));
            });
        }
    }

    /// All of them once the chunk is complete. Before that, those on disks that a refused replacement could use.
    fn unneeded(&self, chunk: &Chunk, retired: &Retired) -> Vec<ReplicaId> {
        let leaving = self.volume.leaving.borrow();
        if !chunk.is_refilled(&leaving) {
            return Vec::new();
        }
        let is_refused = chunk.refused_at.get().is_some() || self.volume.counters.pack_problem.borrow().is_some();
        let (is_damaged, is_short) = (chunk.has_damage(), self.volume.is_short(chunk));
        let is_exhausted = |it: &RetiredReplica| {
            let Some((asked, entries)) = retired.exhausted.as_ref().filter(|_| it.fragment.is_none()) else {
                return false;
            };
            *entries == chunk.unreadable_entries().len() && asked.iter().any(|(disk, _)| *disk == it.place.disk)
        };
        let unneeded = retired.replicas.iter().filter(|it| match is_short {
            true => is_refused && leaving.is_in_service(&it.place) && (!is_damaged || is_exhausted(it)),
            false => !is_damaged,
        });
        unneeded.map(|it| it.place.replica).take(MAX_COPIES.into()).collect()
    }

    /// Whether all damage in the remaining copies is known. Scrubs them if necessary.
    async fn check(&self, chunk: &Rc<Chunk>, retired: &Retired) -> bool {
        if retired.is_checked && !self.volume.is_short(chunk) && !self.volume.suspects.is_damaged(chunk) {
            return true;
        }
        self.scrub.find_all_damage(chunk).await
    }
}
