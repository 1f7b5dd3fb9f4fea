//! Snapshots by their names, and in the API's terms.

use crate::limits::MAX_ANCESTORS;
use crate::machine::level::HISTORIES;
use crate::machine::records::history::{Parent, Snapshot};
use crate::machine::records::volumes::Volume;
use crate::machine::refusals::{conflict, not_found};
use crate::machine::state::State;
use levee_proto::api::{Problem, Scope, SnapshotInfo, SnapshotName, SnapshotState, shown_name, snapshot_uuid};
use levee_proto::{Version, View, VolumeId};

impl State {
    pub(crate) fn snapshot(&self, id: VolumeId, name: &SnapshotName) -> Result<(Version, &Snapshot), Problem> {
        let found = self.tables.volumes.get(&id).and_then(|v| v.history().named(&name.snapshot));
        found.ok_or_else(|| {
            let shown = shown_name(&name.snapshot);
            not_found(format!(
                "volume '{0}' has no snapshot '{shown}': `levee snapshot list {0}` shows them",
                name.volume
            ))
        })
    }

    pub(crate) fn snapshot_at(&self, at: Parent) -> Option<&Snapshot> {
        self.volume(at.volume)?.history().snapshots.get(&at.version)
    }

    pub(crate) fn find_snapshot(&self, id: VolumeId, name: &str) -> Option<SnapshotInfo> {
        let (version, snapshot) = self.tables.volumes.get(&id)?.history().named(name)?;
        Some(self.snapshot_info(id, version, snapshot))
    }

    /// One snapshot, by its name.
    pub fn snapshot_named(&self, name: &SnapshotName) -> Result<SnapshotInfo, Problem> {
        let id = self.user_volume_id(&name.volume)?;
        let (version, snapshot) = self.snapshot(id, name)?;
        Ok(self.snapshot_info(id, version, snapshot))
    }

    /// At most `limit` snapshots, of one volume or of all, in order of the volumes' ids and of versions.
    pub fn snapshots_after(
        &self,
        volume: Option<&str>,
        after: (VolumeId, Version),
        limit: usize,
    ) -> Result<Vec<(VolumeId, SnapshotInfo)>, Problem> {
        self.snapshots_in(Scope::CLUSTER, volume, after, limit)
    }

    /// The same within a scope.
    pub fn snapshots_in(
        &self,
        scope: Scope<'_>,
        volume: Option<&str>,
        after: (VolumeId, Version),
        limit: usize,
    ) -> Result<Vec<(VolumeId, SnapshotInfo)>, Problem> {
        let only = volume.map(|name| self.user_volume_id(name)).transpose()?;
        let first = only.unwrap_or(after.0).max(after.0);
        let ids = self.index.snapshotted.range(first..).filter(|id| only.is_none_or(|only| only == **id));
        let volumes = ids.filter_map(|id| Some((*id, self.tables.volumes.get(id)?))).filter(|(_, v)| !v.is_hidden());
        let all = volumes.filter(|(_, v)| scope.covers(&v.name)).flat_map(|(id, v)| {
            let rest = v.history().snapshots.iter().filter(move |(version, s)| (id, **version) > after && !s.is_point);
            rest.map(move |(version, s)| (id, self.snapshot_info(id, *version, s)))
        });
        Ok(all.take(limit).collect())
    }

    fn snapshot_info(&self, id: VolumeId, version: Version, snapshot: &Snapshot) -> SnapshotInfo {
        let of = &self.tables.volumes[&id];
        // Answers are stored with idempotency keys, so all members must produce the same one.
        let cluster = self.cluster().filter(|_| self.level() >= HISTORIES);
        let mirrors = snapshot.mirrors.iter().filter(|id| self.ready_mirror(**id).is_some()).count();
        SnapshotInfo {
            volume: of.name.clone(),
            name: snapshot.name.clone(),
            uuid: cluster.map(|cluster| snapshot_uuid(cluster, id, version, snapshot.created_ms)),
            content: snapshot.content,
            version,
            size: snapshot.size,
            state: snapshot.state,
            created_ms: snapshot.created_ms,
            clones: snapshot.children,
            read_copies: u32::from(of.copies) * (1 + mirrors as u32),
            image: snapshot.image.as_deref().cloned(),
            labels: snapshot.labels.clone(),
            protected: snapshot.protected,
        }
    }

    /// A mirror, and what is read of it, if it is complete.
    pub(crate) fn ready_mirror(&self, id: VolumeId) -> Option<(&Volume, View)> {
        let volume = self.tables.volumes.get(&id)?;
        let (version, snapshot) = volume.history().snapshots.first_key_value()?;
        (snapshot.state == SnapshotState::Done).then(|| (volume, snapshot.view(*version)))
    }

    /// Whether there can be clones of it, or a rollback to it.
    pub(crate) fn check_usable(&self, name: &SnapshotName, snapshot: &Snapshot) -> Result<(), Problem> {
        match snapshot.state {
            SnapshotState::Done => Ok(()),
            SnapshotState::Pending => {
                Err(conflict(format!("snapshot {name} is not complete yet: try again in a moment")))
            }
            SnapshotState::Deleting => Err(conflict(format!(
                "snapshot {name} was deleted; it is kept only for {} that still need it",
                clones(snapshot.children)
            ))),
        }
    }

    /// The volume, then its ancestors.
    pub fn with_ancestors(&self, id: VolumeId) -> impl Iterator<Item = (VolumeId, &Volume)> {
        let find = |id| Some((id, self.volume(id)?));
        std::iter::successors(find(id), move |(_, volume)| find(volume.parent?.volume))
    }

    /// How many parents, their parents and so on the volume has.
    pub(crate) fn ancestors(&self, volume: &Volume) -> usize {
        let parent = |v: &&Volume| self.tables.volumes.get(&v.parent?.volume);
        std::iter::successors(Some(volume), parent).count() - 1
    }

    /// Whether there can be volumes that continue from this one's snapshots.
    pub(crate) fn check_depth(&self, volume: &Volume) -> Result<(), Problem> {
        if self.ancestors(volume) < MAX_ANCESTORS {
            return Ok(());
        }
        Err(conflict(format!(
            "volume '{}' is a clone of a clone, {MAX_ANCESTORS} times over: `levee volume flatten` makes one of them \
             independent of its parent",
            volume.name
        )))
    }
}

pub(crate) fn clones(count: u64) -> String {
    if count == 1 { "1 clone".into() } else { format!("{count} clones") }
}

/// Snapshots that are in the way of something, for a person: the last one, and how many more. `None`: there is none.
pub(crate) fn named<'a>(snapshots: impl Iterator<Item = &'a Snapshot>) -> Option<String> {
    let names: Vec<&str> = snapshots.map(|s| s.name.as_str()).collect();
    Some(match names.as_slice() {
        [] => return None,
        [only] => format!("snapshot '{only}'"),
        [others @ .., last] => format!("snapshot '{last}' and {} more", others.len()),
    })
}
