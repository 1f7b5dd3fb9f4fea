//! The volumes of a standby that do not simply follow: those that it could not create, and those that are too large.

use crate::machine::{
    Answer, BY_ADOPTION, Change, Operation, Parent, ReplicatedMember, SITE_PROTOCOL_2, State, Thing, Volume, conflict,
};
use crate::replication::groups::{OnGroup, members_changed};
use crate::replication::validate::{validate_count, validate_members};
use levee_proto::VolumeId;
use levee_proto::api::{JobKind, MissingVolume, Problem, ReplicationGroup, Severity, SiteRole, VolumeJob};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Makes existing volumes the standbys of the primary's volumes with their names. A snapshot keeps what they hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptVolumes(pub Vec<String>);

impl Change for OnGroup<AdoptVolumes> {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = SITE_PROTOCOL_2;

    fn validate(&self) -> Result<(), Problem> {
        validate_members(&self.request.0)
    }

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        let (id, group) = state.replicated_group(&self.name)?;
        if group.role != SiteRole::Standby || group.suspended.is_some() {
            return Err(conflict(format!("group '{}' is not a standby that follows its primary", self.name)));
        }
        let wanted = self.request.0.iter().filter(|name| state.member_key(group, name).is_err());
        let adopted = wanted.map(|name| state.adoptable(id, name)).collect::<Result<Vec<_>, _>>()?;
        if !adopted.is_empty() {
            validate_count(group.members.len() + adopted.len())?;
            let (unshipped, planned) = state.plan_unshipped(id, adopted.clone())?;
            state.end_session(id);
            state.take_snapshots(planned, false);
            for (key, volume) in adopted {
                state.tables.jobs.remove(&volume);
                state.add_member(id, key, ReplicatedMember { volume, is_partial: true });
            }
            let text = format!("has adopted {}; the snapshots {unshipped} keep their data", self.request.0.join(", "));
            state.tell_of_group(id, Severity::Info, text);
            let group = state.replicated_mut(id);
            group.missing.retain(|missing| !group.members.contains_key(&missing.key));
            (group.transfer, group.problem, group.unshipped) = (None, None, Some(unshipped));
        }
        Ok(state.group_info(id, state.clock_ms()))
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        members_changed(answer, state)
    }
}

impl State {
    fn adoptable(&self, id: Uuid, name: &str) -> Result<(Uuid, VolumeId), Problem> {
        let (group, volume) = (self.replicated(id), self.user_volume_id(name)?);
        let Some(offered) = group.missing.iter().find(|missing| missing.name == name) else {
            return Err(conflict(format!("the primary of group '{}' has offered no volume '{name}'", group.name)));
        };
        self.admit(volume, Operation::Replicate)?;
        self.admit(volume, Operation::Rejoin)?;
        if offered.encrypted && self.tables.volumes[&volume].key.is_none() {
            return Err(conflict(format!("volume '{name}' is encrypted at the primary, but not here")));
        }
        Ok((offered.key, volume))
    }

    /// An adopted volume holds parts of two disks until its first transfer ends, so it counts as an unfinished import.
    pub(super) fn mark_incomplete(&mut self, id: Uuid, volume: VolumeId) {
        let (now_ms, by) = (self.clock_ms(), BY_ADOPTION.to_string());
        let job = VolumeJob { id, kind: JobKind::Import, by, since_ms: now_ms, renewed_ms: now_ms, stream: None };
        self.tables.jobs.insert(volume, job);
        let name = &self.tables.volumes[&volume].name;
        let text = format!("has left volume '{name}' incomplete: {}", self.remedy_for_half_adoption(volume));
        self.tell_of_group(id, Severity::Warning, text);
    }

    /// A planned switch must not enlarge a guest's disk, which could then never shrink again.
    pub(super) fn check_sizes(&self, id: Uuid) -> Result<(), Problem> {
        let group = self.replicated(id);
        let point = group.points.last().filter(|_| self.has_site_protocol_2());
        for (key, version) in point.iter().flat_map(|point| &point.versions) {
            let of = Parent { volume: group.members[key].volume, version: *version };
            let Volume { name, size, .. } = &self.tables.volumes[&of.volume];
            let smaller = self.snapshot_at(of).map(|snapshot| snapshot.size).filter(|at_point| at_point < size);
            if let Some(why) = smaller.and_then(|size| self.why_not_shrink(of.volume, size)) {
                return Err(conflict(format!(
                    "volume '{name}' is larger than at the other site because of {why}, or keep the size with --force"
                )));
            }
        }
        Ok(())
    }

    pub(super) fn set_missing(&mut self, id: Uuid, volumes: &[MissingVolume]) {
        let group = self.replicated_mut(id);
        let is_standby = group.role == SiteRole::Standby;
        let lacked = volumes.iter().filter(|it| group.members.contains_key(&it.key) != is_standby).cloned().collect();
        let known = std::mem::replace(&mut group.missing, lacked);
        for new in group.missing.clone().iter().filter(|it| known.iter().all(|old| old.key != it.key)) {
            self.tell_of_group(id, Severity::Error, format!("cannot replicate volume '{}': {}", new.name, new.reason));
        }
    }

    /// Gives the volumes, which must equal the newest point, its sizes. They may have grown in an abandoned history.
    pub(super) fn shrink_to_point(&mut self, id: Uuid) {
        let group = self.replicated(id);
        let point = group.points.last().filter(|point| self.has_site_protocol_2() && self.is_complete(group, point));
        let versions = point.iter().flat_map(|point| &point.versions);
        let all: Vec<_> =
            versions.map(|(key, at)| Parent { volume: group.members[key].volume, version: *at }).collect();
        for of in all {
            let present = self.tables.volumes[&of.volume].size;
            let can_shrink = |size: &u64| *size < present && self.why_not_shrink(of.volume, *size).is_none();
            let Some(size) = self.snapshot_at(of).map(|it| it.size).filter(can_shrink) else { continue };
            // A gateway never shrinks, so the volume needs a new one.
            let is_receiving = self.tables.volumes[&of.volume].is_receiving();
            self.drop_attachment(of.volume);
            self.cut_to(of.volume, size);
            if is_receiving {
                self.attach_for_session(id, of.volume);
            }
        }
    }

    /// The volume holds only zeros beyond `size`. Its chunks there go away, so nothing may need them.
    fn why_not_shrink(&self, id: VolumeId, size: u64) -> Option<String> {
        let volume = &self.tables.volumes[&id];
        let count = volume.geometry.chunk_count(size);
        let hides_parent = volume.parent.and_then(|of| self.snapshot_at(of)).is_some_and(|parent| parent.size > size);
        if let Some(larger) = self.needs_chunks_from(id, count) {
            return Some(format!("its snapshot '{}': delete that", larger.name));
        }
        let has_beyond = volume.chunks.range(count..).next().is_some();
        (hides_parent && has_beyond).then(|| "the snapshot that it was cloned from: flatten it".into())
    }
}
