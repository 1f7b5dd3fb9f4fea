//! Pruning: what no live view reads is dropped, in the background.
//!
//! It comes into being when a snapshot is deleted, and, from then on, whenever the head overwrites what only the
//! deleted snapshot's version shows. Replicas decide entry by entry, up to their commit point, which is the same on all
//! members: so what one of them drops, the others hold or have dropped as well.
//!
//! Only chunks all of whose members are up to date are pruned: the commit point of others does not move. Their
//! space is freed by `reclaim.rs`.

use super::commit::Commits;
use crate::gateway::chunk::{Chunk, Mark, Swap, distinct_readings};
use crate::gateway::cluster::{Accomplished, Cluster};
use crate::gateway::peers::{ByCore, PeerError, Peers};
use crate::gateway::snapshots::Snapshots;
use crate::gateway::volume::{SLICE, Volume, live_views};
use crate::ports::Runtime;
use crate::sync::{timeout, yield_now};
use levee_proto::api::VolumeVersions;
use levee_proto::wire::MAX_PRUNE;
use levee_proto::{Version, View};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Replicas in one request: each may be a walk over all its entries.
const REPLICAS: usize = 8;
const _: () = assert!(REPLICAS <= MAX_PRUNE);
/// Between looks at chunks that cannot be pruned yet.
const POLL: Duration = Duration::from_millis(500);
/// What the head overwrites is looked for so often.
const INTERVAL: Duration = Duration::from_secs(60);
/// Between requests, so that guests have their turn.
const PAUSE: Duration = Duration::from_millis(1);

pub struct Pruning<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
    pub snapshots: Rc<Snapshots<R, C>>,
    pub commits: Rc<Commits<R, C>>,
}

impl<R: Runtime, C: Cluster> Pruning<R, C> {
    /// Prunes for as long as the gateway runs.
    pub async fn run(&self) {
        let (volume, versions, mut reused_for, mut unpruned) = (&self.volume, &self.volume.versions, None, 0);
        while !volume.is_stopped() {
            volume.catch_up_census().await;
            let changed = volume.changed.listen();
            let told = versions.told();
            if versions.head() == Version::FIRST {
                changed.await;
                continue;
            }
            let left = self.prune_chunks(&told, reused_for.replace(told.number) != Some(told.number)).await;
            if !told.prune {
                self.until_due(&told).await;
                continue;
            }
            if left == 0 && versions.told().number == told.number && self.are_packs_pruned(&told, &mut unpruned) {
                self.snapshots.accomplished(Accomplished::Pruned(told.number)).await;
            }
            if versions.told().number == told.number {
                volume.pause(POLL).await;
            }
        }
    }

    /// Packs lose the entries of hidden ranges by merging. One that is being committed may have such entries.
    /// The search begins at `unpruned`, where the last one has ended.
    fn are_packs_pruned(&self, told: &VolumeVersions, unpruned: &mut u32) -> bool {
        let views = live_views(told);
        let is_pruned = |chunk: &Rc<Chunk>| {
            chunk.swap() == Swap::None && chunk.pack.as_ref().is_none_or(|pack| pack.is_pruned(&views) == Some(true))
        };
        let census = self.volume.census();
        let found = self.volume.chunks.at(census.marked(Mark::Allocated).cycle_from(*unpruned)).find(|c| !is_pruned(c));
        *unpruned = found.as_ref().map_or(0, |chunk| chunk.index);
        found.is_none() || crate::mutant!("pruning ignores packs")
    }

    /// Waits until the meta server wants something pruned, or it is time to look again.
    async fn until_due(&self, told: &Rc<VolumeVersions>) {
        let (rt, versions) = (&self.volume.rt, &self.volume.versions);
        let end = rt.now() + INTERVAL;
        while !self.volume.is_stopped() && rt.now() < end && !versions.told().prune {
            let changed = self.volume.changed.listen();
            if !Rc::ptr_eq(told, &versions.told()) {
                return self.volume.pause(POLL).await;
            }
            // Never so short that clocks do not show it.
            timeout(rt, end.saturating_sub(rt.now()).max(POLL), changed).await;
        }
    }

    /// Prunes the chunks that can be; how many cannot yet. `is_first`: this is the first pass for these views.
    async fn prune_chunks(&self, told: &Rc<VolumeVersions>, is_first: bool) -> usize {
        let (keep, number, epoch) = (live_views(told), told.number, self.volume.epoch());
        let mut counted = BTreeMap::new();
        let mut readings =
            |c: &Chunk| *counted.entry(c.newest()).or_insert_with(|| distinct_readings(&keep, c.newest()));
        if is_first {
            for slice in self.volume.marked(Mark::PruneDue).chunks(SLICE) {
                slice.iter().for_each(|c| c.reuse_pruning(number, readings(c)));
                if slice.len() == SLICE {
                    self.volume.update_census();
                    yield_now().await;
                }
                if self.volume.versions.told().number != number {
                    // Any number but zero starts another pass.
                    return 1;
                }
            }
        }
        let due = self.volume.marked(Mark::Prunable);
        let mut left = self.volume.count(Mark::PruneDue) as usize - due.len();
        self.commits.commit_unwritten(&due).await;
        for part in due.chunks(REPLICAS) {
            if self.volume.is_stopped() || self.volume.versions.told().number != number {
                return due.len();
            }
            let ready: Vec<_> =
                part.iter().filter_map(|c| Some((c.ready_to_prune(number, readings(c), epoch)?, c))).collect();
            left += part.len() - ready.len();
            if ready.is_empty() {
                continue;
            }
            match self.prune_replicas(ready.iter().map(|(_, chunk)| *chunk), &keep).await {
                true => ready.iter().for_each(|(pass, c)| c.pruned(*pass)),
                false => left += ready.len(),
            }
            self.volume.pause(PAUSE).await;
        }
        left
    }

    /// Has all replicas of chunks pruned; whether all were.
    async fn prune_replicas(&self, chunks: impl Iterator<Item = &Rc<Chunk>>, keep: &[View]) -> bool {
        let mut by_core = ByCore::new();
        for chunk in chunks {
            for (_, place) in chunk.members() {
                self.peers.sort(&mut by_core, place, chunk.id, (place.disk, chunk.id, place.replica));
            }
        }
        let mut all = true;
        for ((disk, core), replicas) in by_core {
            match self.peers.prune(disk, core, keep.to_vec(), replicas).await {
                Ok(dropped) => self.volume.versions.advance(dropped + 1),
                Err(PeerError::Lost) if self.peers.fenced(disk).is_none() => return false,
                // Something happened to a replica, which other requests find out and deal with.
                Err(_) => all = false,
            }
        }
        all
    }
}
