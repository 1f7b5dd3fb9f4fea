//! Mirrors: more copies of what many clones read.
//!
//! A *mirror* is a volume that users do not see, made of a snapshot as a clone is, and flattened at once: it has all
//! that the snapshot shows in chunks of its own, on other disks and cores. When it is complete a snapshot of it is
//! taken, and from then on the gateways of clones read from either. So everything that holds for volumes holds for it:
//! where its copies are placed, that they are repaired, scrubbed, moved from drained disks. It needs the snapshot only
//! until it is flattened, and it goes when there are not many clones any more.
//!
//! Invariants: a mirror belongs to one snapshot that is there; nobody attaches it but the cluster itself; it is no
//! clone that the snapshot counts.

use crate::limits::{MAX_SNAPSHOT_MIRRORS, MAX_VOLUMES, MIRROR_CLONES};
use crate::machine::{History, Parent, State, Volume, mirror_name};
use levee_proto::VolumeId;
use levee_proto::api::DiskState;

/// The name of its only snapshot.
const SNAPSHOT: &str = "mirror";
/// How many mirrors so many clones deserve: each step doubles the copies that can be read.
fn deserved(clones: u64) -> usize {
    let steps = MIRROR_CLONES.iter().filter(|least| clones >= **least).count();
    ((1 << steps) - 1).min(MAX_SNAPSHOT_MIRRORS)
}

impl State {
    /// After the number of clones has changed. Mirrors go when there are less than half of the clones for which they
    /// came.
    pub(crate) fn adjust_mirrors(&mut self, parent: Parent) {
        let Some(snapshot) = self.snapshot_at(parent) else { return };
        let clones = if self.is_read_from_packs(parent.volume) { 0 } else { snapshot.children };
        let mut have = snapshot.mirrors.len();
        while have > deserved(clones.saturating_mul(2)) {
            self.drop_mirror(parent);
            have -= 1;
        }
        while have < deserved(clones) && self.has_room_for_mirror(parent, have + 1) {
            self.add_mirror(parent);
            have += 1;
        }
    }

    /// Clones read a packed chunk from its fragments, which are spread over more disks than copies are.
    fn is_read_from_packs(&self, id: VolumeId) -> bool {
        let cold = self.volume(id).and_then(|volume| self.cold_info(volume));
        self.level() >= crate::machine::AGED_PACKS && cold.is_some_and(|cold| cold.packs > 0)
    }

    pub(crate) fn drop_unread_mirrors(&mut self, volume: VolumeId) {
        let snapshots = self.tables.volumes[&volume].history().snapshots.iter();
        let mirrored = snapshots.filter(|(_, it)| !it.mirrors.is_empty() && self.is_read_from_packs(volume));
        for version in mirrored.map(|(version, _)| *version).collect::<Vec<_>>() {
            self.adjust_mirrors(Parent { volume, version });
        }
    }

    /// More copies than disks make nothing faster, and no mirror is worth the last half of the room.
    fn has_room_for_mirror(&self, parent: Parent, count: usize) -> bool {
        let Some(volume) = self.tables.volumes.get(&parent.volume) else { return false };
        let usable = || self.tables.disks.values().filter(|d| d.state() == DiskState::InService);
        let copies = usize::from(volume.copies);
        let (slots, placed) = usable().fold((0, 0), |(slots, placed), d| (slots + d.slots(), placed + d.placed));
        let needed = (volume.chunks.len() * copies) as u64;
        (count + 1) * copies <= usable().count()
            && (placed + needed) * 2 <= slots
            && self.tables.volumes.len() < MAX_VOLUMES
            && self.check_depth(volume).is_ok()
    }

    fn add_mirror(&mut self, parent: Parent) {
        let Some(of) = self.tables.volumes.get(&parent.volume) else { return };
        let Some(size) = of.history().snapshots.get(&parent.version).map(|s| s.size) else { return };
        let id = self.tables.last.next_volume();
        let mirror = Volume {
            geometry: of.geometry,
            parent: Some(parent),
            history: Some(Box::new(History { flatten: true, mirror: Some(parent), number: 1, ..History::default() })),
            class: of.class,
            project: of.project.clone(),
            ..Volume::new(mirror_name(id), size, of.copies, of.min_copies)
        };
        self.insert_volume(id, mirror);
        self.update_snapshot(parent, |snapshot| snapshot.mirrors.push(id));
    }

    /// The newest one.
    fn drop_mirror(&mut self, parent: Parent) {
        if let Some(id) = self.update_snapshot(parent, |snapshot| snapshot.mirrors.pop()).flatten() {
            self.remove_volume(id);
        }
    }

    /// The snapshot goes away.
    pub(crate) fn drop_mirrors(&mut self, parent: Parent) {
        while self.snapshot_at(parent).is_some_and(|snapshot| !snapshot.mirrors.is_empty()) {
            self.drop_mirror(parent);
        }
    }

    /// It has everything now, and is never written again.
    pub(crate) fn freeze_mirror(&mut self, id: VolumeId) {
        self.update_volume(id, |volume| _ = volume.version.next().map(|next| volume.freeze(next, SNAPSHOT, None, 0)));
        self.versions_moved(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_double_as_clones_become_many() {
        let copies = |clones| 3 * (1 + deserved(clones));
        assert_eq!([0, 63, 64, 511, 512, 4095, 4096, 1 << 40].map(copies), [3, 3, 6, 6, 12, 12, 24, 24]);
    }
}
