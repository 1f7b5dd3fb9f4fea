//! Keeps the [`Census`] up to date, a bounded part at a time.

use super::view::View;
use super::words::is_reachable;
use crate::Moment;
use crate::limits::{CONFIRM_WAIT, LARGE_MAP, REPAIR_SCAN, URGENT_SCAN};
use crate::observed::census::{Census, Counted, DiskSets, Shortfall, Walk, WalkInputs};
use crate::observed::reports::Observed;
use crate::policy::Policy;
use levee_meta_state::{Chunk, Spread, State, Volume};
use levee_probe::mutant;
use levee_proto::api::{DiskState, Flaws, PackInfo, ReplicaPlace};
use levee_proto::{DiskId, VolumeId};
use std::collections::BTreeSet;

/// To be called at each tick, and before health is shown to someone who may act on it.
pub fn count_copies(state: &State, observed: &mut Observed, policy: Policy, now: Moment, now_ms: u64) {
    let mut census = std::mem::take(&mut observed.census);
    let view = View::new(state, observed, policy, now, now_ms);
    let disks = disk_sets(&view);
    // The sweep can come too late to see a lost disk's copies in the map, since gateways replace them at once.
    if !census.disks.good.is_subset(&disks.good) || (census.is_after_loss(now) && census.uncounted > 0) {
        census.disk_lost_at = Some(now);
    }
    note_doubts(&view, &mut census);
    if disks != census.disks || census.changes == 0 {
        (census.disks, census.changes, census.uncounted) = (disks, census.changes + 1, state.counts()[2]);
    }
    sweep(&view, &mut census);
    observed.census = census;
}

/// A volume is in doubt for a moment whenever it is attached or detached. That is no news if it was complete before.
fn note_doubts(view: &View<'_>, census: &mut Census) {
    let is_calm = census.changes > 0 && (!census.is_after_loss(view.now) || mutant!("a lost disk raises no doubt"));
    let first = |id| {
        let has_run = view.state.doubt_of(id).is_some_and(|doubt| doubt.gateway.is_some() || doubt.is_final);
        if is_calm && has_run { view.now + CONFIRM_WAIT } else { view.now }
    };
    let doubtful = view.state.doubted_volumes().filter_map(|id| match view.flaws(id) {
        flaws if flaws.degraded_chunks > 0 || !flaws.damaged.is_empty() => Some((id, view.now)),
        // Its gateway may put empty copies into the map before its first report.
        _ if census.of(id).degraded > 0 => view.lacks_proof(id).then_some((id, view.now)),
        _ => view.lacks_proof(id).then(|| (id, census.doubtful.get(&id).map_or(first(id), |at| first(id).min(*at)))),
    });
    census.doubtful = doubtful.collect();
}

fn disk_sets(view: &View<'_>) -> DiskSets {
    let mut sets = DiskSets::default();
    for (id, disk) in view.state.disks() {
        let (is_reachable, is_alive) = (is_reachable(view, id, disk), disk.death.is_none());
        sets.reachable.extend(is_reachable.then_some(id));
        sets.good.extend((is_reachable && is_alive).then_some(id));
        sets.excused.extend((!is_reachable && is_alive && view.is_maintained(disk.node)).then_some(id));
        sets.leaving.extend((disk.state() != DiskState::InService).then_some(id));
    }
    sets
}

fn sweep(view: &View<'_>, census: &mut Census) {
    let (state, spread) = (view.state, Spread::of(view.state));
    let mut sweep = Sweep { view, layout: spread.fingerprint(), spread, budget: usize::MAX };
    census.volumes.retain(|id, _| state.volume(*id).is_some());
    census.walks.retain(|id, _| state.volume(*id).is_some());
    // A repair that has ended must not be started again for what it has done.
    let closed: Vec<(VolumeId, &Volume)> = (census.volumes.iter())
        .filter_map(|(id, counted)| Some((*id, state.volume(*id).filter(|it| Some(it.epoch) != counted.closed_at)?)))
        .filter(|(_, volume)| !volume.is_open())
        .collect();
    for (id, volume) in closed {
        census.walks.remove(&id);
        sweep.recount(census, id, volume);
    }

    let start = census.cursor;
    sweep.budget = if census.uncounted > 0 { URGENT_SCAN } else { REPAIR_SCAN };
    let earlier = state.volumes_above(VolumeId(0)).take_while(|(id, _)| *id <= start);
    for (id, volume) in state.volumes_above(start).chain(earlier) {
        if sweep.budget == 0 || !sweep.recount(census, id, volume) {
            return;
        }
        (census.cursor, census.uncounted) = (id, census.uncounted.saturating_sub(1));
    }
    census.uncounted = 0;
}

struct Sweep<'a> {
    view: &'a View<'a>,
    spread: Spread<'a>,
    layout: u64,
    /// Volumes and chunks that may still be visited in this tick.
    budget: usize,
}

impl Sweep<'_> {
    /// Returns whether the volume is counted. If not, the next tick continues.
    fn recount(&mut self, census: &mut Census, id: VolumeId, volume: &Volume) -> bool {
        let (flaws, is_large) = (self.view.flaws(id), volume.chunks.len() > LARGE_MAP);
        let (state, disks, behind) = (self.view.state, &census.disks, &flaws.behind);
        let mut counter = Counter { state, disks, behind, found: Shortfall::default() };
        if is_large {
            let inputs = self.inputs(census.changes, volume, &flaws);
            // A map that keeps changing would never be read to its end otherwise.
            let holds = |it: &Walk| it.inputs == inputs || (it.next.is_some() && it.inputs.disks == inputs.disks);
            let old = census.walks.remove(&id).filter(holds);
            let mut walk = old.unwrap_or(Walk { inputs, next: Some(0), found: Shortfall::default() });
            counter.found = walk.found;
            let most = self.budget;
            walk.next = walk.next.and_then(|from| self.walk(&mut counter, volume, &flaws, from, most));
            walk.found = counter.found;
            if census.walks.entry(id).or_insert(walk).next.is_some() {
                return false;
            }
        } else {
            self.walk(&mut counter, volume, &flaws, 0, usize::MAX);
        }
        self.budget = self.budget.saturating_sub(1);
        counter.add_waiting(&flaws);
        let is_scrub_due = self.view.is_unattended(volume) && volume.is_scrub_due(self.view.now_ms);
        let shortfall = Shortfall { is_scrub_due, ..counter.found };
        if shortfall == Shortfall::default() {
            census.volumes.remove(&id);
        } else {
            let closed_at = (!volume.is_open()).then_some(volume.epoch);
            census.volumes.insert(id, Counted { closed_at, shortfall });
        }
        true
    }

    fn inputs(&self, disk_changes: u64, volume: &Volume, flaws: &Flaws) -> WalkInputs {
        WalkInputs {
            map: volume.chunks.revision().clone(),
            disks: (disk_changes, self.layout),
            behind: flaws.behind.clone(),
            has_lost_version: flaws.lost_version.is_some(),
            is_offline: self.is_offline(volume),
            storage: (volume.copies, volume.min_copies, volume.class),
            storage_change: volume.storage_change.clone(),
            has_reservation: volume.cold.as_ref().is_some_and(|cold| cold.reserved.is_some()),
        }
    }

    /// Whether the node of its user is down; `None`: it has no user, or that node is dead.
    fn is_offline(&self, volume: &Volume) -> Option<bool> {
        volume.user().filter(|_| !self.view.is_unattended(volume)).map(|user| self.view.is_down(user.node))
    }

    /// Counts at most `most` chunks from an index on, and returns the index of the next one.
    fn walk(
        &mut self,
        counter: &mut Counter<'_>,
        volume: &Volume,
        flaws: &Flaws,
        from: u32,
        most: usize,
    ) -> Option<u32> {
        let (state, disks, copies) = (self.view.state, counter.disks, usize::from(volume.copies));
        let lacks_quorum = |chunk: &Chunk| volume.lacks_quorum(chunk, |place| !disks.reachable.contains(&place.disk));
        let has_node = |chunk: &Chunk| {
            chunk.replicas.len() > copies || self.spread.has_free_node(chunk.replicas.iter().copied(), volume.class)
        };
        // A gateway changes a set only while the members that stay are up to date.
        let can_change = |chunk: &Chunk| {
            let absent =
                chunk.replicas.iter().filter(|it| !disks.reachable.contains(&it.disk) && !state.is_on_dead_disk(it));
            absent.count() <= usize::from(chunk.replicas.len() > copies) && !lacks_quorum(chunk)
        };
        let is_offline = self.is_offline(volume);
        let mut chunks = volume.chunks.range(from..);
        for (_, chunk) in chunks.by_ref().take(most) {
            self.budget = self.budget.saturating_sub(1);
            let lacks_copies = counter.count(chunk.replicas.iter().copied(), volume.copies, 1) < copies;
            let lacks_fragments = chunk.pack.as_ref().is_some_and(|pack| counter.count_pack(pack));
            // After a recovery, a set can have enough good members and still too many absent ones.
            let is_waiting = (lacks_copies || chunk.replicas.len() > copies) && lacks_quorum(chunk);
            let found = &mut counter.found;
            found.degraded += u32::from(lacks_copies || lacks_fragments || is_waiting);
            found.crowded += u32::from(self.spread.is_crowded(volume, chunk));
            if chunk.replicas.iter().any(|it| disks.leaving.contains(&it.disk)) {
                found.lacks_nodes |= !has_node(chunk);
                found.is_held_up |=
                    is_offline == Some(true) || !can_change(chunk) || (lacks_copies && flaws.lost_version.is_some());
            }
            if is_waiting {
                found.waiting += 1;
                found.stranded += u32::from(volume.lacks_quorum(chunk, |place| state.is_on_dead_disk(place)));
            }
        }
        let next = chunks.next().map(|(index, _)| *index);
        counter.found.needs_gateway = next.is_none()
            && is_offline.is_none()
            && state.needs_repair(volume, |chunk| has_node(chunk) && can_change(chunk));
        next
    }
}

struct Counter<'a> {
    state: &'a State,
    disks: &'a DiskSets,
    /// The record does not say which of the volume's copies there are incomplete, so it only affects the priority.
    behind: &'a BTreeSet<DiskId>,
    found: Shortfall,
}

impl Counter<'_> {
    /// Returns how many of the places are good. `needed` of them can give the data.
    fn count(&mut self, places: impl Iterator<Item = ReplicaPlace>, wanted: u8, needed: u8) -> usize {
        let (mut good, mut complete, mut excused) = (0, 0_usize, 0);
        for ReplicaPlace { disk, .. } in places {
            let is_good = self.disks.good.contains(&disk);
            good += usize::from(is_good);
            complete += usize::from(is_good && !self.behind.contains(&disk));
            excused += usize::from(self.disks.excused.contains(&disk));
        }
        if complete < usize::from(wanted) {
            let spare = complete.saturating_sub(needed.into());
            self.found.spare = Some(self.found.spare.map_or(spare, |least| least.min(spare)));
        }
        self.found.is_unexpected |= complete + excused < usize::from(wanted);
        good
    }

    /// What the last gateway could not take over stays blocked until one of the disks that it missed returns.
    fn add_waiting(&mut self, flaws: &Flaws) {
        if flaws.behind.is_empty() || !flaws.behind.is_disjoint(&self.disks.reachable) {
            return;
        }
        self.found.waiting = self.found.waiting.max(flaws.undecided_chunks);
        if flaws.behind.iter().all(|id| self.state.disk(*id).is_none_or(|disk| disk.death.is_some())) {
            self.found.stranded = self.found.stranded.max(flaws.undecided_chunks);
        }
    }

    /// Returns whether it lacks fragments.
    fn count_pack(&mut self, pack: &PackInfo) -> bool {
        let (places, width) = (pack.fragments.iter().map(|fragment| fragment.place()), pack.code.width());
        if places.clone().any(|place| self.disks.leaving.contains(&place.disk)) {
            self.found.widest_leaving = self.found.widest_leaving.max(width);
        }
        let good = self.count(places, width, pack.code.data);
        if good < usize::from(width) {
            self.found.packs.packs += 1;
            self.found.packs.unreadable += u32::from(good < usize::from(pack.code.data));
            self.found.packs.lost += u32::from(self.state.is_pack_lost(pack));
        }
        good < usize::from(width)
    }
}
