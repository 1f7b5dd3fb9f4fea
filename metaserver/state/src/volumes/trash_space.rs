//! Which volumes in the trash have to go before their time.

use crate::limits::MAX_TRASH;
use crate::machine::{Parent, State, Volume};
use levee_proto::api::{MAX_PURGED, SnapshotState};
use levee_proto::{DiskId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// The volumes in the trash, oldest first.
    pub fn trash(&self) -> impl ExactSizeIterator<Item = (VolumeId, &Volume)> {
        self.index.trash.iter().map(|(_, id)| (*id, &self.tables.volumes[id]))
    }

    /// Those that may go early. One that was in the trash at a recovery may have been undeleted in the part of the log
    /// that is lost, so it stays for its whole retention.
    fn evictable(&self) -> impl Iterator<Item = (VolumeId, &Volume)> {
        let since = (self.tables.recovery.generation, VolumeId(0));
        self.index.trash.range(since..).map(|(_, id)| (*id, &self.tables.volumes[id]))
    }

    /// The volumes beyond [`MAX_TRASH`]: the oldest of the project that has most, so that no project can push the
    /// volumes of others out.
    pub fn surplus_trash(&self) -> Vec<VolumeId> {
        let surplus = self.trash().len().saturating_sub(MAX_TRASH);
        if surplus == 0 {
            return Vec::new();
        }
        let mut projects: BTreeMap<_, Vec<VolumeId>> = BTreeMap::new();
        self.evictable().for_each(|(id, volume)| projects.entry(&volume.project).or_default().push(id));
        projects.into_values().max_by_key(Vec::len).into_iter().flatten().take(surplus.min(MAX_PURGED)).collect()
    }

    /// The project's oldest volumes that together keep `wanted` copies on these disks, and how many they keep. Volumes
    /// that keep nothing there are spared.
    pub fn trash_on(&self, project: &str, disks: &BTreeSet<DiskId>, wanted: usize) -> (Vec<VolumeId>, usize) {
        let mut clones: BTreeMap<Parent, u64> = BTreeMap::new();
        self.trash().filter_map(|(_, volume)| volume.parent).for_each(|parent| *clones.entry(parent).or_default() += 1);
        // For each parent: how many clones are left, and what goes with the last of them.
        let mut parents: BTreeMap<Parent, (u64, usize)> =
            clones.into_iter().map(|(parent, count)| (parent, (count, self.kept_by(parent, count, disks)))).collect();
        let (mut chosen, mut copies) = (Vec::new(), 0);
        for (id, volume) in self.evictable().filter(|(_, volume)| volume.owner() == project) {
            if copies >= wanted || chosen.len() == MAX_PURGED {
                break;
            }
            let own = copies_on(volume, disks);
            let parent = volume.parent.and_then(|parent| parents.get_mut(&parent)).filter(|(_, kept)| *kept > 0);
            if own > 0 || parent.is_some() {
                chosen.push(id);
                copies += own;
            }
            if let Some((left, kept)) = parent {
                *left -= 1;
                copies += if *left == 0 { *kept } else { 0 };
            }
        }
        (chosen, copies)
    }

    /// Copies on these disks with data that is freed when so many clones of a snapshot go: those of its mirrors, and of
    /// deleted ancestors.
    fn kept_by(&self, parent: Parent, clones: u64, disks: &BTreeSet<DiskId>) -> usize {
        let volume = &self.tables.volumes[&parent.volume];
        let snapshot = &volume.history().snapshots[&parent.version];
        if snapshot.children > clones {
            return 0;
        }
        let mirrors: usize = snapshot.mirrors.iter().map(|id| copies_on(&self.tables.volumes[id], disks)).sum();
        if snapshot.state != SnapshotState::Deleting {
            return mirrors;
        }
        // Whether the other clones of older ancestors are in the trash is not known here, so it is assumed.
        let above = volume.parent.filter(|_| volume.is_hidden());
        mirrors + copies_on(volume, disks) + above.map_or(0, |above| self.kept_by(above, u64::MAX, disks))
    }
}

fn copies_on(volume: &Volume, disks: &BTreeSet<DiskId>) -> usize {
    volume.places().filter(|(_, place)| disks.contains(&place.disk)).count()
}
