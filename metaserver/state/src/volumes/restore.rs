//! Backups that volumes begin with, and that are restored while these are in use.
//!
//! Such a backup is a volume that users do not see: of one that was deleted, and is kept for clones of its snapshot. So
//! it goes when the last of them is gone or independent. Its gateway, which the cluster opens as for any chore, copies
//! everything from the repository, and reads for clones meanwhile. When all of it is there, it is frozen.
//!
//! Restores of the same content from the same repository share that volume. One whose repository fails is redirected by
//! the next restore from another repository, so a good copy also rescues the volumes that wait for a lost one. A
//! healthy one is never redirected: its gateway may be unable to read the other repository.

use crate::limits::MAX_ADDRESS;
use crate::machine::{BACKUPS, History, Parent, RESTORE_SOURCES, Snapshot, State, Volume, hidden_name, invalid};
use crate::volumes::create::validate_size;
use levee_proto::api::{CreateClones, Encryption, Problem, RestoreSource, SnapshotState};
use levee_proto::{Version, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// Hexadecimal digits of a SHA-256.
const CONTENT_LEN: usize = 64;

/// What only the nodes know of the hidden volumes of earlier restores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreReports {
    /// They have damaged or lost data.
    pub damaged: BTreeSet<VolumeId>,
    /// Their repository cannot be read.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub stuck: BTreeSet<VolumeId>,
}

pub(crate) fn validate_source(source: &RestoreSource) -> Result<(), Problem> {
    let RestoreSource { repository, content, size, .. } = source;
    validate_size("of a backup", *size, crate::LEVEL)?;
    if repository.is_empty() || repository.len() > MAX_ADDRESS || repository.chars().any(char::is_control) {
        return Err(invalid(format!("a repository is named in 1 to {MAX_ADDRESS} bytes of plain text")));
    }
    if content.len() != CONTENT_LEN || !content.bytes().all(|b| b.is_ascii_hexdigit()) {
        return Err(invalid(format!("what a backup holds is named in {CONTENT_LEN} hexadecimal digits")));
    }
    Ok(())
}

impl State {
    /// The same backup, with at least as many copies. Projects share none: knowing its hash must not give access to it.
    pub(crate) fn find_backup(
        &self,
        source: &RestoreSource,
        pattern: &Volume,
        reports: &RestoreReports,
    ) -> Option<Parent> {
        let Volume { copies, min_copies, .. } = *pattern;
        let is_it = |id: &&VolumeId| {
            let volume = &self.tables.volumes[*id];
            let holds = volume.history().restore.as_ref().is_some_and(|has| has.content == source.content);
            let has_more = self.level() >= BACKUPS && volume.copies >= copies && volume.min_copies >= min_copies;
            holds
                && volume.project == pattern.project
                && self.encryption(**id) == pattern.key.as_ref().map(|_| Encryption::Encrypted)
                && (has_more || (volume.copies, volume.min_copies) == (copies, min_copies))
                && (self.level() < RESTORE_SOURCES || self.may_share(**id, source, reports))
        };
        let found = self.index.backups.iter().find(is_it);
        found.map(|id| Parent { volume: *id, version: Version::FIRST })
    }

    /// Whoever restores from another repository may distrust what came from the first one.
    fn may_share(&self, id: VolumeId, source: &RestoreSource, reports: &RestoreReports) -> bool {
        let (volume, recovery) = (&self.tables.volumes[&id], &self.tables.recovery);
        let has_loss = reports.damaged.contains(&id)
            || self.is_blocked(id)
            || recovery.settled.contains_key(&id)
            || volume.salvage.is_some()
            || self.has_lost_quorum(volume);
        let history = volume.history();
        let is_redirected = history.flatten && reports.stuck.contains(&id);
        !has_loss && (is_redirected || history.restore.as_ref().is_some_and(|has| has.repository == source.repository))
    }

    /// Makes the project's stuck restores of the same content read from `source`.
    pub(crate) fn redirect_restores(&mut self, source: &RestoreSource, pattern: &Volume, reports: &RestoreReports) {
        let stuck: Vec<VolumeId> = self.backups_of(&source.content).filter(|id| reports.stuck.contains(id)).collect();
        for id in stuck {
            let (volume, history) = (&self.tables.volumes[&id], self.tables.volumes[&id].history());
            let is_other = history.restore.as_ref().is_some_and(|current| current.repository != source.repository);
            if volume.project == pattern.project && history.flatten && is_other {
                self.update_volume(id, |volume| volume.history_mut().restore = Some(Box::new(source.clone())));
                // A gateway learns its source when it opens the volume.
                self.reattach(id);
            }
        }
    }

    /// The hidden volumes that hold this content.
    pub fn backups_of<'a>(&'a self, content: &'a str) -> impl Iterator<Item = VolumeId> + 'a {
        let restore = |id: &VolumeId| self.tables.volumes.get(id)?.history().restore.as_ref();
        self.index.backups.iter().copied().filter(move |id| restore(id).is_some_and(|has| has.content == content))
    }

    /// A backup that the cluster does not have yet; whoever calls this makes clones of it at once.
    pub(crate) fn add_backup(&mut self, request: &CreateClones, pattern: &Volume) -> Parent {
        let id = self.tables.last.next_volume();
        let source = request.restore.clone().map(Box::new);
        let size = source.as_ref().map_or(pattern.size, |source| source.size);
        let snapshot = Snapshot::new(request.from.to_string(), size, SnapshotState::Deleting, self.clock_ms());
        let snapshots = BTreeMap::from([(Version::FIRST, snapshot)]);
        let history =
            History { number: 1, flatten: true, deleted: true, restore: source, snapshots, ..History::default() };
        let Volume { copies, min_copies, .. } = *pattern;
        let volume = Volume {
            history: Some(Box::new(history)),
            project: pattern.project.clone(),
            key: pattern.key.clone(),
            ..Volume::new(hidden_name(id), size, copies, min_copies)
        };
        self.insert_volume(id, volume);
        Parent { volume: id, version: Version::FIRST }
    }

    /// Its gateway has copied everything, and writes nothing any more.
    pub(crate) fn freeze_backup(&mut self, id: VolumeId) {
        let Some(version) = self.volume(id).filter(|v| v.history().flatten).map(|v| v.version) else { return };
        let next = version.next().unwrap_or(version);
        self.update_volume(id, |volume| (volume.history_mut().flatten, volume.version) = (false, next));
        self.versions_moved(id);
    }

    /// By which id a backup is still being read from its repository.
    pub(crate) fn restore_of(&self, parent: Parent) -> Option<Uuid> {
        let history = self.tables.volumes.get(&parent.volume)?.history();
        history.restore.as_ref().filter(|_| history.flatten).map(|source| source.id)
    }

    /// The repository from which the volume's parent is still being restored.
    pub(crate) fn restoring_from(&self, volume: &Volume) -> Option<String> {
        let history = self.tables.volumes.get(&volume.parent?.volume)?.history();
        history.restore.as_ref().filter(|_| history.is_restoring()).map(|source| source.repository.clone())
    }
}
