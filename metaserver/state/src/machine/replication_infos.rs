//! Replication groups in the API's terms.

use crate::limits::MIN_LAG_WARNING_MS;
use crate::machine::level::SITE_PROTOCOL_2;
use crate::machine::records::history::Snapshot;
use crate::machine::records::replication::{Point, ReplicatedGroup};
use crate::machine::refusals::not_found;
use crate::machine::state::State;
use levee_proto::VolumeId;
use levee_proto::api::*;
use uuid::Uuid;

impl State {
    pub(crate) fn replicated_group(&self, name: &str) -> Result<(Uuid, &ReplicatedGroup), Problem> {
        let found = self.tables.replication.groups.iter().find(|(_, group)| group.name == name);
        found.map(|(id, group)| (*id, group)).ok_or_else(|| {
            let name = shown_name(name);
            not_found(format!("there is no replication group '{name}': `levee replication list` shows them"))
        })
    }

    pub fn replication_group(&self, name: &str, now_ms: u64) -> Result<ReplicationGroup, Problem> {
        self.replicated_group(name).map(|(id, _)| self.group_info(id, now_ms))
    }

    /// In order of name.
    pub fn replication_groups(&self, now_ms: u64) -> Vec<ReplicationGroup> {
        let mut all: Vec<_> = self.tables.replication.groups.keys().map(|id| self.group_info(*id, now_ms)).collect();
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    pub fn replication_revision(&self) -> u64 {
        self.tables.replication.revision
    }

    pub fn replicator_work(&self) -> ReplicatorWork {
        let groups = self.tables.replication.groups.iter();
        let sent = groups.filter(|(_, group)| group.role.sends() && group.suspended.is_none());
        let groups = sent.map(|(id, group)| SentGroup { id: *id, name: group.name.clone(), revision: group.revision });
        ReplicatorWork { revision: self.replication_revision(), groups: groups.collect() }
    }

    /// A member's snapshot in a point.
    pub(crate) fn point_snapshot(&self, group: &ReplicatedGroup, point: &Point, key: Uuid) -> Option<&Snapshot> {
        self.volume(group.members.get(&key)?.volume)?.history().snapshots.get(point.versions.get(&key)?)
    }

    pub(crate) fn is_complete(&self, group: &ReplicatedGroup, point: &Point) -> bool {
        let is_done = |key| self.point_snapshot(group, point, key).is_some_and(|s| s.state == SnapshotState::Done);
        point.versions.keys().copied().all(is_done)
    }

    /// Whether a standby holds exactly what the other site had when it was demoted.
    pub(crate) fn has_final_point(&self, group: &ReplicatedGroup) -> bool {
        let is_final = |point: &&Point| point.is_final && point.term == group.term && !point.is_doubtful;
        group.points.last().filter(is_final).is_some_and(|point| match group.role {
            SiteRole::Standby => !group.is_dirty && self.is_complete(group, point),
            SiteRole::Demoted => group.delivered == Some(point.id),
            SiteRole::Primary | SiteRole::Superseded => false,
        })
    }

    pub(crate) fn group_info(&self, id: Uuid, now_ms: u64) -> ReplicationGroup {
        let group = &self.tables.replication.groups[&id];
        // During a full copy, a standby shares no point with the primary, but can still be promoted to its own.
        let is_usable =
            |point: &&Point| point.term == group.term && !point.is_doubtful && self.is_complete(group, point);
        let own = group.points.iter().rfind(is_usable).filter(|_| group.role == SiteRole::Standby && group.is_dirty);
        let current_ms = group.delivered.and_then(|point| group.point(point)).or(own).map(|point| point.current_ms);
        let lag_ms = current_ms.map(|at| now_ms.saturating_sub(at));
        let limit_ms = (group.settings.interval_seconds * 3000).max(MIN_LAG_WARNING_MS);
        let is_stuck = group.problem.is_some() || group.session.is_none();
        let is_behind = match current_ms {
            // A time in the future comes from a wrong clock, and must not hide a lag.
            Some(at) => now_ms.abs_diff(at) > limit_ms,
            None => is_stuck && now_ms.abs_diff(group.since_ms) > MIN_LAG_WARNING_MS,
        };
        let mut volumes: Vec<String> = group.volumes().iter().map(|id| self.tables.volumes[id].name.clone()).collect();
        volumes.sort();
        let has_two_primaries = group.role == SiteRole::Superseded
            || group.is_contested()
            || group.role.sends() && group.peer_role == Some(SiteRole::Superseded);
        let is_kept =
            |name: &String| group.volumes().iter().any(|id| self.tables.volumes[id].history().named(name).is_some());
        let info = ReplicationGroup {
            name: group.name.clone(),
            id,
            role: group.role,
            term: group.term,
            volumes,
            peers: group.peers.clone(),
            settings: group.settings,
            lag_ms,
            current_ms,
            now_ms,
            has_final_point: self.has_final_point(group),
            is_behind,
            has_two_primaries,
            is_contested: group.is_contested(),
            missing: group.missing.clone(),
            verification: self.verification_info(group),
            peer_role: group.peer_role,
            replicator: group.session.map(|session| self.node_name(session.node)),
            suspended: group.suspended.clone(),
            problem: group.problem.clone(),
            unshipped: group.unshipped.clone().filter(is_kept),
            sent_bytes: group.sent_bytes,
            status: String::new(),
        };
        ReplicationGroup { status: status(&info).into(), ..info }
    }

    fn verification_info(&self, group: &ReplicatedGroup) -> Option<GroupVerification> {
        let last = group.verification.as_ref()?;
        let volumes = || group.members.iter().map(|(key, member)| (key, &self.tables.volumes[&member.volume]));
        let all: u64 = volumes().map(|(_, volume)| volume.size).sum();
        let done = last.next.map_or(all, |next| {
            let before = volumes().filter(|(key, _)| **key < next.key).map(|(_, volume)| volume.size);
            before.sum::<u64>().saturating_add(next.offset).min(all)
        });
        let differing = volumes().filter_map(|(key, it)| Some((it.name.clone(), *last.differing_bytes.get(key)?)));
        Some(GroupVerification {
            started_ms: last.started_ms,
            is_running: last.next.is_some(),
            percent: (done * 100).checked_div(all).unwrap_or(100) as u8,
            differing_bytes: differing.collect(),
            problem: last.problem.clone(),
        })
    }

    /// A group with its recovery points.
    pub fn replication_progress(&self, name: &str) -> Option<GroupProgress> {
        self.replicated_group(name).ok().map(|(id, _)| self.group_progress(id, 0, self.clock_ms()))
    }

    /// The group for the replicator that has this session.
    pub(crate) fn group_progress(&self, id: Uuid, session: u64, now_ms: u64) -> GroupProgress {
        let group = &self.tables.replication.groups[&id];
        let trusted = group.points.iter().filter(|point| !point.is_doubtful);
        let points: Vec<RecoveryPoint> = trusted.map(|point| self.recovery_point(group, point)).collect();
        GroupProgress {
            name: group.name.clone(),
            session: group.session.map(|own| own.id).filter(|own| *own == session),
            now_ms,
            state: SiteState {
                role: group.role,
                term: group.term,
                is_origin: group.is_origin,
                is_suspended: group.suspended.is_some(),
                points: points.iter().filter(|point| point.is_complete).map(|point| point.id).collect(),
                receiving: group.transfer.as_ref().map(|transfer| transfer.point),
                protocol: (self.level() >= SITE_PROTOCOL_2).then_some(2),
                replaced_term: group.replaced_term,
            },
            is_new: group.peer_role.is_none(),
            peers: group.peers.clone(),
            settings: group.settings,
            volumes: group.members.iter().map(|(key, member)| self.offered(*key, member.volume)).collect(),
            points,
            delivered: group.delivered,
            plans: group.transfer.as_ref().map(|transfer| transfer.plans.clone()).unwrap_or_default(),
            missing: group.missing.clone(),
            verifying: group.verification.as_ref().and_then(|running| running.next),
        }
    }

    fn recovery_point(&self, group: &ReplicatedGroup, point: &Point) -> RecoveryPoint {
        let snapshots = point.versions.iter().filter_map(|(key, version)| {
            let Snapshot { name, size, .. } = self.point_snapshot(group, point, *key)?;
            let volume = self.tables.volumes[&group.members[key].volume].name.clone();
            Some(PointSnapshot { key: *key, volume, name: name.clone(), version: *version, size: *size })
        });
        let Point { id, term, is_final, current_ms, .. } = *point;
        let is_complete = self.is_complete(group, point);
        RecoveryPoint { id, term, is_final, is_complete, current_ms, snapshots: snapshots.collect() }
    }

    fn offered(&self, key: Uuid, id: VolumeId) -> OfferedVolume {
        let volume = &self.tables.volumes[&id];
        OfferedVolume {
            key,
            name: volume.name.clone(),
            size: volume.size,
            copies: volume.copies,
            min_copies: volume.min_copies,
            encrypted: volume.key.is_some(),
            protected: volume.protected,
            class: volume.class,
            volume_type: volume.volume_type().map(String::from),
            failover: volume.failover.clone(),
            qos: volume.qos.as_ref().map(|qos| qos.own).unwrap_or_default(),
            labels: volume.labels.clone(),
            identity: Some(self.identity(id)),
        }
    }
}

fn status(group: &ReplicationGroup) -> &'static str {
    match () {
        () if group.has_two_primaries => "two primaries",
        () if group.suspended.is_some() => "suspended",
        () if !group.missing.is_empty() => "incomplete",
        () if group.verification.as_ref().is_some_and(|last| !last.differing_bytes.is_empty()) => "differs",
        () if group.has_final_point => "ready to switch",
        () if group.is_behind => "behind",
        () if group.problem.is_some() => "retrying",
        () if group.replicator.is_none() => "waiting for a replicator",
        () if group.lag_ms.is_none() => "copying",
        () => "replicating",
    }
}
