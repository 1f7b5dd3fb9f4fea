//! What daemons hold, after a generation has begun: see [`crate::cluster::generations`].

use crate::cluster::histories::has_user_head;
use crate::limits::{MAX_DISKS_PER_NODE, MAX_ERAS, MAX_OPENS_LOST};
use crate::machine::{
    CALLERS, Change, Chunk, HISTORIES, Newer, OnNode, State, VANISHED_CHUNKS, fenced, invalid, no_node, unavailable,
};
use crate::placement::quorums::ALL_MUST_RESPOND;
use levee_proto::api::*;
use levee_proto::{ChunkId, Epoch, Fence, NodeId, Version, VolumeId};
use std::collections::BTreeMap;

/// What a node's disks hold, page by page; pages may come again.
impl Change for OnNode<Inventory> {
    type Answer = ();
    const LEVEL: u32 = CALLERS;
    const TAKES_KEY: bool = false;

    fn level(&self) -> u32 {
        let Inventory { replicas, histories, disks, stores_histories, .. } = &self.request;
        let has_positions = replicas.iter().any(|r| r.position.is_some());
        if histories.is_empty() && disks.is_none() && !stores_histories && !has_positions {
            Self::LEVEL
        } else {
            HISTORIES
        }
    }

    fn validate(&self) -> Result<(), Problem> {
        let request = &self.request;
        if request.replicas.len() > MAX_INVENTORY || request.fences.len() > MAX_INVENTORY {
            return Err(invalid(format!(
                "an inventory has at most {MAX_INVENTORY} replicas, and as many fences, at a time"
            )));
        }
        if request.histories.len() > MAX_HISTORIES || !request.histories.iter().all(HeldHistory::is_valid) {
            return Err(invalid(format!(
                "an inventory has at most {MAX_HISTORIES} histories, all of them well-formed"
            )));
        }
        if request.disks.as_ref().is_some_and(|disks| disks.len() > MAX_DISKS_PER_NODE) {
            return Err(invalid(format!("an inventory has at most {MAX_DISKS_PER_NODE} disks")));
        }
        let mut replicas = request.replicas.iter();
        let sound =
            |r: &HeldReplica| r.version < Version::MAX && r.chunk.0 <= MAX_SEEN_ID && r.replica.0 <= MAX_SEEN_ID;
        if !replicas.all(sound) || request.fences.iter().any(|fence| fence.epoch > Epoch::MAX) {
            return Err(invalid("an inventory names epochs or versions that nobody can have given out"));
        }
        Ok(())
    }

    fn weight(&self) -> usize {
        let histories = self.request.histories.iter().map(|h| 104 + h.head.hidden.len() * 24 + h.snapshots.len() * 11);
        let disks = self.request.disks.as_ref().map_or(0, Vec::len);
        let replicas: usize = self.request.replicas.iter().map(|r| if r.position.is_some() { 144 } else { 96 }).sum();
        replicas + self.request.fences.len() * 40 + disks * 11 + histories.sum::<usize>()
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let OnNode { node, request } = self;
        let node = *node;
        let registered = state.tables.nodes.get(&node).ok_or_else(|| no_node(node))?;
        if registered.incarnation != request.incarnation {
            let detail = format!("another daemon has registered as node {node} since: this one must stop");
            return Err(fenced(detail));
        }
        if request.generation != state.generation() {
            return Ok(());
        }
        for fence in &request.fences {
            if state.believes(node, fence.volume) {
                state.raise_fence(fence);
            }
        }
        for history in &request.histories {
            if state.generation() > 0 && state.believes(node, history.volume) {
                state.apply_history(history);
            }
        }
        state.note_unknown_versions(request);
        let mut by_volume: BTreeMap<VolumeId, Vec<HeldReplica>> = BTreeMap::new();
        let here = |r: &&HeldReplica| state.tables.disks.get(&r.disk).is_some_and(|disk| disk.node == node);
        for replica in request.replicas.iter().filter(here) {
            by_volume.entry(replica.volume).or_default().push(*replica);
        }
        for (volume, held) in by_volume {
            let was_whole = !state.tables.recovery.lost.contains_key(&volume);
            let (fragments, replicas): (Vec<_>, Vec<_>) =
                held.iter().partition(|r| FragmentRole::of(r.config).is_some());
            if state.believes(node, volume) {
                state.raise_version(volume, held.iter().map(|r| r.version).max().unwrap_or_default());
            }
            state.note_fragments(node, volume, &fragments);
            state.sort_out(node, volume, &replicas);
            state.note_unknown_replicas(volume, &held);
            if was_whole && state.level() >= HISTORIES && state.believes(node, volume) {
                state.stop_if_lost(volume);
            }
        }
        if request.complete {
            state.tables.recovery.awaited.remove(&node);
            state.cover_disks(node, request.disks.as_deref());
        }
        Ok(())
    }
}

impl State {
    /// Leaves out what some member could not apply. If disks store histories, the state is from before an upgrade, and
    /// the report must wait for the level: without the histories, lost rollbacks would go unnoticed.
    pub fn fit_inventory(&self, request: Inventory) -> Result<Inventory, Problem> {
        if self.level() >= HISTORIES {
            return Ok(request);
        }
        if request.stores_histories || request.replicas.iter().any(|r| r.position.is_some()) {
            return Err(unavailable(format!(
                "these disks need meta level {HISTORIES}, which begins once all meta servers are up and run Levee \
                 0.3.0 or later: see `levee meta list`"
            )));
        }
        Ok(Inventory { histories: vec![], disks: None, ..request })
    }

    /// Outside of a recovery, a node of a secured cluster has a say only about volumes that it stores.
    fn believes(&self, node: NodeId, volume: VolumeId) -> bool {
        !self.is_secured() || self.tables.recovery.waiting || self.holders(volume).contains(&node)
    }

    /// Whether nodes are making the first of their two reports to a state from a backup, which may lack some nodes.
    pub fn may_lack_nodes(&self) -> bool {
        self.is_collecting() && self.tables.recovery.from_backup
    }

    /// Whether reports are collected for [`crate::cluster::found_chunks`].
    fn is_collecting(&self) -> bool {
        self.level() >= HISTORIES && self.tables.recovery.waiting
    }

    /// The next epoch is above what a daemon refuses. Whoever was given a lower one by now is replaced. A fence that no
    /// gateway can have set is left behind by another era, as `recover-epochs` does it.
    pub(super) fn raise_fence(&mut self, held: &HeldFence) {
        let (era, is_collecting) = (self.era(held.volume), self.is_collecting());
        let Some(epoch) = self.volume(held.volume).map(|volume| volume.epoch) else { return };
        if is_collecting {
            let highest = self.tables.recovery.fenced.entry(held.volume).or_default();
            *highest = held.epoch.max(*highest);
        }
        let fence = Fence::new(held.era, held.epoch);
        if fence <= Fence::new(era, epoch) {
            return;
        }
        let is_spent = held.epoch.0 > epoch.0.saturating_add(MAX_OPENS_LOST);
        let needed = if is_spent { held.era.next() } else { Some(held.era) };
        if !is_spent {
            self.update_volume(held.volume, |volume| volume.epoch = epoch.max(held.epoch));
        }
        // One more era is one more entry, as many as there may be.
        let has_room = self.tables.eras.len() < MAX_ERAS || self.tables.eras.contains_key(&held.volume);
        if let Some(needed) = needed.filter(|needed| *needed > era && has_room) {
            self.tables.eras.insert(held.volume, needed);
        }
        if self.tables.volumes[&held.volume].attachment.as_ref().is_some_and(|a| a.opened_by.is_some()) {
            self.reattach(held.volume);
        }
    }

    /// Replicas of one volume on one node.
    fn sort_out(&mut self, node: NodeId, id: VolumeId, held: &[HeldReplica]) {
        let (is_collecting, mut found, mut is_new_volume) = (self.is_collecting(), vec![], false);
        let notes_filling = self.level() >= VANISHED_CHUNKS && self.tables.recovery.needs_reports(id);
        let State { tables, .. } = self;
        let (recovery, volume) = (&mut tables.recovery, tables.volumes.get(&id));
        let indexes: BTreeMap<ChunkId, u32> =
            volume.iter().flat_map(|v| &v.chunks).map(|(index, chunk)| (chunk.id, *index)).collect();
        for r in held {
            let deleted = tables.disks.get(&r.disk).is_some_and(|disk| disk.deletes_chunk(r.disk, r.chunk));
            // A salvage gives a pack a new successor with the same id, whose config numbers begin again.
            let this = ReplicaRef { disk: r.disk, chunk: r.chunk, replica: r.replica };
            let is_given_up = r.config.is_of_successor() && tables.disks[&r.disk].deletes.contains(&this);
            let may_be_newer = recovery.waiting && !is_given_up;
            if is_collecting && indexes.contains_key(&r.chunk) {
                recovery.note_adopted(r);
            }
            if notes_filling && indexes.contains_key(&r.chunk) {
                recovery.note_filling(r);
            }
            match (volume, indexes.get(&r.chunk)) {
                // Later, the chunk may have been served without it.
                (Some(volume), Some(index)) if may_be_newer && r.config > volume.chunks[index].config => {
                    let (index, config, replica, disk) = (*index, r.config, r.replica, r.disk);
                    recovery.newer.push(Newer { volume: id, index, config, replica, node, disk });
                }
                (Some(volume), Some(index)) if is_member(&volume.chunks[index], r) => {
                    if recovery.needs_reports(id) {
                        recovery.held.insert(r.replica);
                    }
                }
                _ if deleted => {}
                // If the chunk has returned, this replica was unknown then, and may have newer writes.
                (Some(v), index) if recovery.is_of_lost_chunk(r) && !recovery.superseded.contains(&r.chunk) => {
                    let is_harmless = recovery.tolerate_late(r, v.min_copies);
                    match index {
                        _ if r.chunk.0 <= recovery.settled(id).last_chunk => {}
                        _ if is_harmless => recovery.note_unknown(r.replica),
                        None if is_collecting => found.push(r),
                        _ => recovery.note_lost(id, r.chunk),
                    }
                }
                _ => {
                    is_new_volume |= is_collecting && volume.is_none() && recovery.is_of_lost_part(r.chunk);
                    recovery.note_unknown(r.replica);
                }
            }
        }
        found.into_iter().for_each(|r| self.note_found(node, r));
        if is_new_volume {
            self.note_unknown_volume(id);
        }
    }

    /// A late report has shown that an open volume lacks a chunk.
    fn stop_if_lost(&mut self, id: VolumeId) {
        let attachment = self.tables.volumes.get(&id).and_then(|volume| volume.attachment.as_ref());
        if self.tables.recovery.lost.contains_key(&id) && attachment.is_some_and(|a| a.opened_by.is_some()) {
            self.reattach(id);
        }
    }

    /// Everything that was written is at this version or below, and the head sees it.
    fn raise_version(&mut self, id: VolumeId, version: Version) {
        let will_leap = self.level() >= HISTORIES && self.tables.recovery.waiting;
        let Some(volume) = self.volume(id) else { return };
        if volume.version >= version || volume.read_only {
            return;
        }
        if will_leap && has_user_head(volume) {
            let written = self.tables.recovery.written.entry(id).or_default();
            *written = version.max(*written);
            return;
        }
        self.update_volume(id, |volume| volume.version = version);
        self.prune_due(id);
        if self.tables.volumes[&id].attachment.as_ref().is_some_and(|a| a.opened_by.is_some()) {
            self.reattach(id);
        }
    }

    /// Once all have reported, chunks get the sets that they have come to have.
    pub(crate) fn go_on_recovering(&mut self) {
        let recovery = &self.tables.recovery;
        if !recovery.waiting || self.check_all_told().is_err() {
            return;
        }
        if self.level() >= HISTORIES && !recovery.second_round {
            self.begin_second_round();
            return self.go_on_recovering();
        }
        let recovery = &mut self.tables.recovery;
        (recovery.waiting, recovery.second_round) = (false, false);
        recovery.awaited.clear();
        if self.level() >= HISTORIES {
            self.restore_found_chunks();
            self.restore_found_fragments();
        }
        let mut newer = std::mem::take(&mut self.tables.recovery.newer);
        if self.level() >= HISTORIES {
            self.hold_for_missing_copies(&newer.iter().map(|r| (r.volume, r.index)).collect());
            self.leap_versions();
        }
        newer.sort_unstable();
        newer.dedup();
        newer.chunk_by(|a, b| (a.volume, a.index) == (b.volume, b.index)).for_each(|replicas| self.adopt_set(replicas));
        if self.level() >= VANISHED_CHUNKS {
            self.tables.recovery.held.extend(newer.iter().map(|r| r.replica));
            self.distrust_quorums();
            self.find_vanished_chunks();
        }
        self.trim_reports();
        self.tell(EventKind::Cluster, "cluster", "all nodes have reported their disks: volumes are opened again");
        self.touch_all();
    }

    /// A gateway of the lost part runs until its own node reports, and may have changed disks that had reported before.
    /// All have stopped now, so the second reports are final. Daemons report once for each generation.
    fn begin_second_round(&mut self) {
        let recovery = &mut self.tables.recovery;
        (recovery.second_round, recovery.from_backup) = (true, false);
        recovery.generation += 1;
        recovery.forget_reports();
        recovery.awaited = self.tables.nodes.keys().copied().collect();
        self.touch_all();
    }

    /// Of one chunk, by config number: all that can be in its newest set become its members.
    ///
    /// Only those know of a set who came with it: who stayed may have the number of an earlier one. So none is left out
    /// but those that are known to be gone, which had left. With more members more have to answer at a takeover, so
    /// that none of a smaller set's writes is missed. Those that are too many leave later.
    fn adopt_set(&mut self, replicas: &[Newer]) {
        let Some(Newer { volume: id, index, config, .. }) = replicas.last().copied() else { return };
        let Some(volume) = self.tables.volumes.get(&id) else { return };
        let Some(chunk) = volume.chunks.get(&index) else { return };
        let (min_copies, most) = (usize::from(self.fewest_members(volume)), self.most_recovered_members(volume));
        let quorum = chunk.quorum.map(|_| ALL_MUST_RESPOND);
        let newer = replicas.iter().rev().map(|r| ReplicaPlace { replica: r.replica, node: r.node, disk: r.disk });
        let may_stay = |place: &&ReplicaPlace| {
            let is_covered = self.level() < HISTORIES || self.tables.recovery.covered.contains(&place.disk);
            let told = is_covered && self.tables.disks.get(&place.disk).is_some_and(|disk| disk.death.is_none());
            !told || self.tables.recovery.held.contains(&place.replica)
        };
        let mut set: Vec<ReplicaPlace> = vec![];
        for place in newer.chain(chunk.replicas.iter().filter(may_stay).copied()) {
            if set.iter().all(|other| other.disk != place.disk) {
                set.push(place);
            }
        }
        let (chunk, pack, found) = (chunk.id, chunk.pack.clone(), set.len());
        set.truncate(most);
        let Some(next) = config.next().filter(|_| set.len() >= min_copies) else {
            return self.tables.recovery.note_lost(id, chunk);
        };
        self.put_set(id, index, Chunk { id: chunk, config: next, replicas: set, pack, quorum });
        self.note_recovered_members(id, found.min(most));
        if found > most {
            // Which of them were members last nobody can tell.
            self.tables.recovery.note_lost(id, chunk);
        }
    }

    fn put_set(&mut self, id: VolumeId, index: u32, new: Chunk) {
        let places = new.replicas.clone();
        let Some(old) = self.tables.volumes.chunks_mut(id).and_then(|chunks| chunks.insert(index, new)) else { return };
        for place in &old.replicas {
            self.uncount_copy(place.disk, old.id);
            if !places.contains(place) {
                self.tables.recovery.note_unknown(place.replica);
            }
        }
        for place in &places {
            let Some(disk) = self.tables.disks.get_mut(&place.disk) else { continue };
            // An earlier one of the same chunk must have gone before this one came.
            disk.retired.remove(&old.id);
            self.forget_deletes(place.disk, old.id);
            self.count_copy(place.disk, old.id);
        }
        self.refresh_evacuation(old.replicas.iter().chain(&places).map(|place| place.disk).collect::<Vec<_>>());
    }
}

fn is_member(chunk: &Chunk, held: &HeldReplica) -> bool {
    chunk.replicas.iter().any(|place| place.replica == held.replica && place.disk == held.disk)
}
