//! Snapshots, rollbacks, flattening and deletions in the lost part of the state: see [`crate::cluster::generations`].
//!
//! Disks record the live views of a volume before they hold anything that depends on them ([`HeldHistory`]). A recovery
//! repeats what these show, and holds a volume where it cannot. Reports may come in any order, and repeatedly.
//!
//! Invariants:
//! - While nodes report, a volume's version is that of the state or of a reported history. So a history with a higher
//!   version is from the lost part, and its head is what guests last saw.
//! - Afterwards versions leap beyond the lost part. So no later snapshot has the version of a lost one, and no history
//!   of the lost part applies to a later snapshot.

use crate::limits::{RECOVERY_VERSION_MS, RECOVERY_VERSIONS};
use crate::machine::{Parent, State, Volume};
use levee_proto::api::{EventKind, HeldHistory, HoldReason, Severity, SnapshotState};
use levee_proto::{Version, VolumeId};

/// A clock that is far ahead must leave enough versions.
const MAX_VERSION_BY_TIME: u64 = 1 << 31;

/// Whether users can write to it, take snapshots of it and roll it back, now or after it has left the trash.
pub(crate) fn has_user_head(volume: &Volume) -> bool {
    !volume.read_only && !volume.history().deleted && volume.history().mirror.is_none()
}

impl State {
    pub(crate) fn apply_history(&mut self, history: &HeldHistory) {
        let Some(volume) = self.tables.volumes.get(&history.volume) else { return };
        let recovery = &self.tables.recovery;
        // Outside of a recovery, a node has no say about snapshots that were taken after it.
        let deleted = volume.history().snapshots.iter().filter(|(version, snapshot)| {
            history.has_deleted(**version) && (recovery.waiting || snapshot.created_ms < recovery.generation)
        });
        let deleted: Vec<Version> = deleted.map(|(version, _)| *version).collect();
        let is_flattened =
            volume.parent.is_some() && history.freed_at >= recovery.settled(history.volume).version.max(Version::FIRST);
        if has_user_head(volume) {
            self.apply_head(history);
            if is_flattened {
                self.hold(history.volume, HoldReason::Flattened);
            }
        }
        let recovery = &mut self.tables.recovery;
        if history.freed_at >= Version::FIRST && recovery.needs_reports(history.volume) {
            recovery.freed.insert(history.volume);
        }
        deleted.into_iter().for_each(|version| self.repeat_deletion(Parent { volume: history.volume, version }));
    }

    fn apply_head(&mut self, HeldHistory { volume: id, head, .. }: &HeldHistory) {
        let Some(volume) = self.volume(*id) else { return };
        let is_rollback = head.last_hidden() > volume.view().last_hidden();
        if self.tables.recovery.waiting && head.version > volume.version && head.version < Version::MAX {
            let name = volume.name.clone();
            self.update_volume(*id, |volume| volume.set_view(head));
            self.prune_due(*id);
            if is_rollback {
                let text = "was rolled back before the meta servers were lost: the rollback is restored from its disks";
                self.note(EventKind::Volume, Severity::Warning, &name, text);
            }
        } else if is_rollback && head.version >= self.tables.recovery.settled(*id).version {
            // Guests may have used the volume without the rollback since.
            self.hold(*id, HoldReason::RolledBack);
        }
    }

    /// The snapshot's data may be pruned, so nothing may read it.
    fn repeat_deletion(&mut self, parent: Parent) {
        let Some(snapshot) = self.snapshot_at(parent) else { return };
        let (name, reader, has_clones) = (snapshot.name.clone(), snapshot.reader, snapshot.children > 0);
        let is_news = snapshot.state != SnapshotState::Deleting;
        self.update_snapshot(parent, |it| (it.reader, it.state, it.protected) = (None, SnapshotState::Deleting, false));
        if let Some(reader) = reader {
            self.remove_volume(reader);
        }
        if has_clones {
            self.drop_mirrors(parent);
            let clones = self.tables.volumes.iter().filter(|(_, volume)| volume.parent == Some(parent));
            let clones = clones.filter(|(id, _)| !self.tables.recovery.settled(**id).parent_deleted);
            let clones: Vec<VolumeId> = clones.map(|(id, _)| *id).collect();
            clones.into_iter().for_each(|clone| self.hold(clone, HoldReason::ParentDeleted));
            self.versions_moved(parent.volume);
        } else {
            self.drop_snapshot(parent.volume, parent.version);
        }
        if is_news {
            let subject = format!("{}@{name}", self.tables.volumes[&parent.volume].name);
            let text = "was deleted before the meta servers were lost, as its disks show: it is deleted again";
            self.note(EventKind::Snapshot, Severity::Warning, &subject, text);
        }
    }

    pub(crate) fn hold(&mut self, id: VolumeId, reason: HoldReason) {
        let recovery = &mut self.tables.recovery;
        if recovery.accepted.contains(&id) || (recovery.blocked.contains_key(&id) && !recovery.is_unchecked(id)) {
            return;
        }
        recovery.blocked.insert(id, reason);
        if self.tables.volumes[&id].attachment.as_ref().is_some_and(|a| a.opened_by.is_some()) {
            self.reattach(id);
        }
    }

    /// Moves each head beyond every version of the lost part, also those that never reached a disk.
    pub(crate) fn leap_versions(&mut self) {
        let written = std::mem::take(&mut self.tables.recovery.written);
        let ids = self.tables.volumes.iter().filter(|(_, volume)| has_user_head(volume));
        for id in ids.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.leap_version(id, written.get(&id).copied());
        }
    }

    /// `written`: the highest version on disks, if that may be above the volume's.
    pub(super) fn leap_version(&mut self, id: VolumeId, written: Option<Version>) {
        let by_time = (self.generation() / RECOVERY_VERSION_MS).min(MAX_VERSION_BY_TIME) as u32;
        self.update_volume(id, |volume| {
            let highest = written.map_or(volume.version, |version| volume.version.max(version));
            volume.version = Version(highest.0.saturating_add(RECOVERY_VERSIONS).clamp(by_time, Version::MAX.0 - 1));
        });
        if written.is_some() {
            self.prune_due(id);
        }
    }
}
