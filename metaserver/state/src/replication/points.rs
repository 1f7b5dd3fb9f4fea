//! Taking and dropping recovery points, and returning volumes to them.

use crate::machine::{Parent, Point, ReplicatedGroup, State, conflict};
use levee_probe::mutant;
use levee_proto::api::{MAX_POINTS, POINT_PREFIX, Problem, SnapshotName, SnapshotState, snapshot_uuid};
use levee_proto::{Version, View, VolumeId};
use std::collections::BTreeMap;
use uuid::Uuid;

/// Snapshots that can be taken: the key, the volume, and its next version.
pub(super) struct Planned {
    name: String,
    is_point: bool,
    volumes: Vec<(Uuid, VolumeId, Version)>,
}

/// Volumes that can be rolled back, each with its new view.
pub(super) type Rewind = Vec<(VolumeId, View)>;

impl State {
    pub(super) fn replicated(&self, id: Uuid) -> &ReplicatedGroup {
        &self.tables.replication.groups[&id]
    }

    pub(super) fn replicated_mut(&mut self, id: Uuid) -> &mut ReplicatedGroup {
        self.tables.replication.groups.get_mut(&id).expect("the command has found the group")
    }

    /// An id that no cluster gives out again, not even after a recovery. No snapshot has version 0.
    pub(super) fn new_uuid(&mut self) -> Uuid {
        snapshot_uuid(self.cluster().unwrap_or_default(), VolumeId(self.tables.last.next_group()), Version(0), 0)
    }

    /// Checks that all members can get a hidden snapshot.
    pub(super) fn plan_point(&self, id: Uuid) -> Result<Planned, Problem> {
        self.plan_snapshots(id, self.replicated(id).keyed_volumes(), None)
    }

    /// Checks that the volumes can get a snapshot that users see, and returns its name too.
    pub(super) fn plan_unshipped(
        &self,
        id: Uuid,
        volumes: Vec<(Uuid, VolumeId)>,
    ) -> Result<(String, Planned), Problem> {
        let is_free =
            |name: &String| volumes.iter().all(|(_, id)| self.tables.volumes[id].history().named(name).is_none());
        let name = (1_u32..).map(|number| format!("unshipped-{number}")).find(is_free).unwrap_or_default();
        Ok((name.clone(), self.plan_snapshots(id, volumes, Some(name))?))
    }

    fn plan_snapshots(
        &self,
        id: Uuid,
        volumes: Vec<(Uuid, VolumeId)>,
        visible: Option<String>,
    ) -> Result<Planned, Problem> {
        self.check_version_is_known()?;
        let group = self.replicated(id);
        if group.points.len() >= MAX_POINTS {
            return Err(conflict(format!("group '{}' has {MAX_POINTS} undelivered recovery points", group.name)));
        }
        let is_point = visible.is_none();
        let name =
            visible.unwrap_or_else(|| format!("{POINT_PREFIX}{:x}.{:x}", id.as_fields().0, self.tables.last.group));
        let next = |(key, volume): (Uuid, VolumeId)| {
            let wanted = SnapshotName { volume: self.tables.volumes[&volume].name.clone(), snapshot: name.clone() };
            Ok((key, volume, self.check_snapshot(volume, &wanted)?))
        };
        let volumes = volumes.into_iter().map(next);
        Ok(Planned { volumes: volumes.collect::<Result<_, Problem>>()?, name, is_point })
    }

    /// Takes the snapshots. `are_in_use`: guests may be writing, so the gateways must agree on one moment.
    pub(super) fn take_snapshots(&mut self, planned: Planned, are_in_use: bool) -> BTreeMap<Uuid, Version> {
        let (now_ms, mut versions) = (self.clock_ms(), BTreeMap::new());
        // The next hidden snapshots need another name.
        self.tables.last.next_group();
        for (key, id, next) in &planned.volumes {
            self.update_volume(*id, |volume| {
                versions.insert(*key, volume.version);
                volume.freeze(*next, &planned.name, None, now_ms).is_point = planned.is_point;
            });
        }
        let ids: Vec<VolumeId> = planned.volumes.iter().map(|(_, id, _)| *id).collect();
        if are_in_use && ids.len() > 1 {
            self.begin_group(&ids);
        }
        ids.into_iter().for_each(|id| self.versions_moved(id));
        versions
    }

    /// Takes a point of this site's own data.
    pub(super) fn take_point(&mut self, id: Uuid, planned: Planned, are_in_use: bool, is_final: bool) {
        let versions = self.take_snapshots(planned, are_in_use);
        let (term, current_ms) = (self.replicated(id).term, self.clock_ms());
        let point = Point { id: self.new_uuid(), term, is_final, is_doubtful: false, current_ms, versions };
        self.replicated_mut(id).points.push(point);
    }

    /// Drops the points for which `is_kept` is false; it also gets their position.
    pub(super) fn keep_points(&mut self, id: Uuid, is_kept: impl Fn(&State, usize, &Point) -> bool) {
        let all = self.replicated(id).points.iter().cloned().enumerate();
        let (kept, dropped): (Vec<_>, Vec<_>) = all.partition(|(at, point)| is_kept(self, *at, point));
        self.replicated_mut(id).points = kept.into_iter().map(|(_, point)| point).collect();
        for (key, version) in dropped.into_iter().flat_map(|(_, point)| point.versions) {
            self.drop_point_snapshot(Parent { volume: self.replicated(id).members[&key].volume, version });
        }
    }

    /// Drops points whose snapshots were given up with their group.
    pub(super) fn drop_broken_points(&mut self, id: Uuid) {
        self.keep_points(id, |state, _, point| {
            let snapshot = |key: &Uuid| state.point_snapshot(state.replicated(id), point, *key);
            point.versions.keys().all(|key| snapshot(key).is_some_and(|s| s.state != SnapshotState::Deleting))
        });
    }

    /// A snapshot that users see stays, and so does one with clones from a drill.
    pub(super) fn drop_point_snapshot(&mut self, of: Parent) {
        self.drop_reader(of);
        match self.snapshot_at(of).filter(|snapshot| snapshot.is_point) {
            Some(snapshot) if snapshot.children > 0 => {
                self.update_snapshot(of, |snapshot| snapshot.state = SnapshotState::Deleting);
            }
            Some(_) => self.drop_snapshot(of.volume, of.version),
            None => {}
        }
    }

    /// Detaches a snapshot if a replicator has attached it.
    pub(super) fn drop_reader(&mut self, of: Parent) {
        let Some(reader) = self.snapshot_at(of).and_then(|snapshot| snapshot.reader) else { return };
        let owner = self.tables.volumes[&reader].temporary_use().map(|used| used.owner);
        if owner.is_some() && owner == self.tables.volumes[&of.volume].replication {
            self.remove_volume(reader);
            self.update_snapshot(of, |snapshot| snapshot.reader = None);
        }
    }

    pub(super) fn newest_complete(&self, id: Uuid) -> Option<&Point> {
        let group = self.replicated(id);
        group.points.iter().rfind(|point| self.is_complete(group, point))
    }

    /// Checks that these members can return to the point. Those that it lacks are left out.
    pub(super) fn plan_rewind(&self, id: Uuid, point: &Point, keys: &[Uuid]) -> Result<Rewind, Problem> {
        self.check_version_is_known()?;
        let group = self.replicated(id);
        let found = keys.iter().filter_map(|key| Some((key, self.point_snapshot(group, point, *key)?)));
        let plan = found.map(|(key, snapshot)| {
            let member = group.members[key].volume;
            let volume = &self.tables.volumes[&member];
            let name = SnapshotName { volume: volume.name.clone(), snapshot: snapshot.name.clone() };
            Ok((member, self.view_after_rollback(volume, &name, snapshot.view(point.versions[key]))?))
        });
        plan.collect()
    }

    /// The volumes keep their sizes, so that no later snapshot loses chunks.
    pub(super) fn rewind(&mut self, plan: Rewind) {
        for (id, view) in plan {
            self.drop_attachment(id);
            self.update_volume(id, |volume| volume.set_view(&view));
            self.prune_due(id);
        }
    }

    /// Checks that members can leave a group without keeping half a transfer.
    pub(super) fn plan_leaving(&self, id: Uuid, keys: &[Uuid]) -> Result<Rewind, Problem> {
        let group = self.replicated(id);
        // The volumes of a suspended standby may have had guests in the lost part of the state.
        let point = self.newest_complete(id).filter(|_| group.is_dirty && group.suspended.is_none());
        point.map_or(Ok(Vec::new()), |point| self.plan_rewind(id, point, keys))
    }

    /// Returns the versions of the member's snapshots, which the caller has to drop.
    pub(super) fn take_out_of_points(&mut self, id: Uuid, key: Uuid) -> Vec<Version> {
        let group = self.replicated_mut(id);
        let versions = group.points.iter_mut().filter_map(|point| point.versions.remove(&key)).collect();
        group.points.retain(|point| !point.versions.is_empty());
        group.delivered = group.delivered.filter(|point| group.point(*point).is_some());
        versions
    }

    /// The volume becomes an ordinary one. If it was never received completely, it is deleted, unless it has snapshots.
    pub(super) fn remove_member(&mut self, id: Uuid, key: Uuid) {
        let (versions, group) = (self.take_out_of_points(id, key), self.replicated_mut(id));
        group.missing.retain(|missing| missing.key != key);
        group.verification.iter_mut().for_each(|last| _ = last.differing_bytes.remove(&key));
        group.transfer = None;
        let Some(member) = group.members.remove(&key) else { return };
        versions.into_iter().for_each(|version| self.drop_point_snapshot(Parent { volume: member.volume, version }));
        self.drop_own_attachment(member.volume);
        self.update_volume(member.volume, |volume| volume.replication = None);
        if member.is_partial && self.volume(member.volume).is_some_and(|it| it.history().snapshots.is_empty()) {
            self.update_volume(member.volume, |volume| volume.protected = false);
            self.destroy(member.volume);
        } else if member.is_partial && self.has_site_protocol_2() && !mutant!("half an adopted volume can be used") {
            self.mark_incomplete(id, member.volume);
        }
    }

    /// Detaches a volume if a replicator has attached it.
    pub(super) fn drop_own_attachment(&mut self, id: VolumeId) {
        if self.volume(id).is_some_and(|volume| volume.is_receiving()) {
            self.update_volume(id, |volume| volume.temporary = None);
            self.drop_attachment(id);
        }
    }
}
