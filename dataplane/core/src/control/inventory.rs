//! What the disks of a daemon hold, reported to meta servers whose state may be too old to know it.

use crate::ports::{Disk, Runtime};
use crate::store::{ReplicaMeta, Shard};
use levee_proto::api::{
    FragmentRole, HeldFence, HeldHistory, HeldPosition, HeldReplica, Inventory, MAX_HISTORIES, MAX_INVENTORY,
};
use levee_proto::{DiskId, Fence, Version, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Replicas, and the highest fence and the newest history of each volume.
#[derive(Debug, Default)]
pub struct Holdings {
    replicas: Vec<HeldReplica>,
    fences: BTreeMap<VolumeId, Fence>,
    histories: BTreeMap<VolumeId, HeldHistory>,
    disks: BTreeSet<DiskId>,
    /// Disks of which some shard could not be read.
    unread: BTreeSet<DiskId>,
    stores_histories: bool,
}

impl Holdings {
    /// Notes that the report lacks all or some of a disk's replicas.
    pub fn skip_disk(&mut self, disk: DiskId) {
        self.unread.insert(disk);
    }

    /// Adds the fences and histories that a shard holds.
    pub fn add_volumes<D: Disk, R: Runtime>(&mut self, disk: DiskId, shard: &Shard<D, R>) {
        self.disks.insert(disk);
        self.stores_histories |= shard.stores_histories();
        shard.fences().into_iter().for_each(|(volume, fence)| self.add_fence(volume, fence));
        shard.histories().into_iter().for_each(|history| self.add_history(history));
    }

    /// Adds some of a shard's replicas. Each costs a look at thousands of entries.
    pub fn add_replicas<'a, D: Disk, R: Runtime>(
        &mut self,
        disk: DiskId,
        shard: &Shard<D, R>,
        replicas: impl IntoIterator<Item = &'a ReplicaMeta>,
    ) {
        // A recovery takes any fragment that is reported for complete.
        let is_useless =
            |r: &ReplicaMeta| FragmentRole::of(r.config).is_some() && (r.damaged || r.sealed < Version::FIRST);
        let replicas = replicas.into_iter().filter(|r| !is_useless(r));
        self.replicas.extend(replicas.map(|r| HeldReplica {
            disk,
            volume: r.volume,
            chunk: r.chunk,
            replica: r.replica,
            config: r.config,
            version: shard.newest_version(r.chunk),
            position: r.index.map(|index| HeldPosition { index, adopted: r.adopted }),
        }));
    }

    /// Adds what another core's disks hold.
    pub fn join(&mut self, other: Holdings) {
        self.replicas.extend(other.replicas);
        self.disks.extend(other.disks);
        self.unread.extend(other.unread);
        self.stores_histories |= other.stores_histories;
        other.fences.into_iter().for_each(|(volume, fence)| self.add_fence(volume, fence));
        other.histories.into_values().for_each(|history| self.add_history(history));
    }

    fn add_history(&mut self, history: HeldHistory) {
        if crate::mutant!("recovery ignores deleted snapshots") && history.head.hidden.is_empty() {
            return;
        }
        self.histories.entry(history.volume).and_modify(|known| _ = known.merge(&history)).or_insert(history);
    }

    fn add_fence(&mut self, volume: VolumeId, fence: Fence) {
        let highest = self.fences.entry(volume).or_insert(fence);
        *highest = fence.max(*highest);
    }

    /// Number of replicas.
    pub fn count(&self) -> usize {
        self.replicas.len()
    }

    /// The requests that report all of it, in the order in which they are to be sent. `incarnation`: of the process
    /// that has registered.
    pub fn reports(&self, incarnation: Uuid, generation: u64) -> Vec<Inventory> {
        let held = |(volume, f): (&VolumeId, &Fence)| HeldFence { volume: *volume, era: f.era(), epoch: f.epoch() };
        let fences: Vec<HeldFence> = self.fences.iter().map(held).collect();
        let report = |replicas: &[HeldReplica], fences: &[HeldFence], complete: bool| Inventory {
            incarnation,
            generation,
            replicas: replicas.to_vec(),
            fences: fences.to_vec(),
            histories: vec![],
            disks: complete.then(|| self.disks.difference(&self.unread).copied().collect()),
            stores_histories: self.stores_histories,
            complete,
        };
        let of_fences = fences.chunks(MAX_INVENTORY).map(|some| report(&[], some, false));
        let of_replicas = self.replicas.chunks(MAX_INVENTORY).map(|some| report(some, &[], false));
        let histories: Vec<HeldHistory> = self.histories.values().cloned().collect();
        let of_histories = histories
            .chunks(MAX_HISTORIES)
            .map(|some| Inventory { histories: some.to_vec(), ..report(&[], &[], false) });
        of_fences.chain(of_histories).chain(of_replicas).chain([report(&[], &[], true)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::{Version, View};

    #[test]
    fn a_deletion_that_one_shard_has_recorded_is_reported() {
        let history = |views: &[u32]| {
            let views: Vec<View> = views.iter().map(|version| View::of(Version(*version))).collect();
            HeldHistory::of_views(VolumeId(1), &views).unwrap()
        };
        let mut holdings = Holdings::default();
        for views in [&[1, 2, 3][..], &[2, 3], &[1, 2, 3]] {
            holdings.add_history(history(views));
        }
        let reported: Vec<_> = holdings.reports(Uuid::nil(), 1).into_iter().flat_map(|r| r.histories).collect();
        assert_eq!(reported, [history(&[2, 3])]);
        assert!(reported[0].has_deleted(Version(1)));
    }
}
