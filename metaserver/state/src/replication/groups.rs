//! Creating, changing, testing and deleting replication groups.

use crate::limits::VOLUME_WEIGHT;
use crate::machine::{
    Answer, Change, Operation, REPLICATION, ReplicatedGroup, ReplicatedMember, State, Thing, conflict, exists,
    no_space, not_found, validate_name, volume_thing,
};
use crate::replication::validate::{validate_count, validate_names, validate_peers, validate_settings};
use levee_proto::VolumeId;
use levee_proto::api::*;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A request about a replication group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnGroup<R> {
    pub name: String,
    pub request: R,
}

/// The volumes of the group in a response.
pub(super) fn members_changed(answer: &Answer, state: &State) -> Vec<Thing> {
    let Answer::Replication(group) = answer else { return Vec::new() };
    group.volumes.iter().map(|name| volume_thing(name, state)).collect()
}

impl Change for CreateReplicationGroup {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = REPLICATION;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("replication group", &self.name)?;
        validate_count(self.volumes.len())?;
        validate_names(self.volumes.iter())?;
        validate_peers(&self.peers)?;
        validate_settings(&self.settings)
    }

    fn weight(&self) -> usize {
        VOLUME_WEIGHT * (self.volumes.len() + self.peers.len())
    }

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        state.check_new_group(&self.name)?;
        let volumes = state.replicable(&self.volumes)?;
        let id = state.new_uuid();
        state.add_group(
            id,
            ReplicatedGroup::new(self.name.clone(), SiteRole::Primary, self.peers.clone(), self.settings),
        );
        state.add_members(id, volumes);
        Ok(state.group_info(id, state.clock_ms()))
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        members_changed(answer, state)
    }
}

impl OnGroup<UpdateReplicationGroup> {
    fn settings(&self, old: ReplicationSettings) -> ReplicationSettings {
        let UpdateReplicationGroup { interval_seconds, rate, copies, .. } = self.request;
        ReplicationSettings {
            interval_seconds: interval_seconds.unwrap_or(old.interval_seconds),
            rate: rate.or(old.rate).filter(|rate| *rate > 0),
            copies: copies.or(old.copies),
        }
    }
}

impl Change for OnGroup<UpdateReplicationGroup> {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = REPLICATION;

    fn validate(&self) -> Result<(), Problem> {
        validate_names(self.request.add.iter().chain(&self.request.remove))?;
        self.request.peers.as_deref().map_or(Ok(()), validate_peers)?;
        validate_settings(&self.settings(ReplicationSettings::default()))
    }

    fn weight(&self) -> usize {
        VOLUME_WEIGHT * (self.request.add.len() + self.request.remove.len() + MAX_PEERS)
    }

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        let OnGroup { name, request: UpdateReplicationGroup { add, remove, peers, .. } } = self;
        let (id, group) = state.replicated_group(name)?;
        let (settings, changes_members) = (self.settings(group.settings), !(add.is_empty() && remove.is_empty()));
        if changes_members && group.role != SiteRole::Primary || settings != group.settings && !group.role.sends() {
            return Err(conflict(format!("group '{name}' is {}: change it at the primary site", group.role.name())));
        }
        let key_of = |volume: &String| state.member_key(group, volume);
        let (removed, added) = (remove.iter().map(key_of).collect::<Result<Vec<_>, _>>()?, state.replicable(add)?);
        if changes_members {
            validate_count(group.members.len() + added.len() - removed.len())
                .map_err(|problem| conflict(problem.detail))?;
        }
        // The next session takes a point with the new members.
        if changes_members || peers.is_some() && group.role.sends() {
            state.end_session(id);
        }
        removed.into_iter().for_each(|key| state.remove_member(id, key));
        state.add_members(id, added);
        let group = state.replicated_mut(id);
        group.settings = settings;
        peers.iter().for_each(|peers| group.peers.clone_from(peers));
        state.wake_replicators(id);
        state.tell_of_group(id, Severity::Info, "was changed");
        Ok(state.group_info(id, state.clock_ms()))
    }

    fn things(&self, _: &Answer, state: &State) -> Vec<Thing> {
        self.request.add.iter().chain(&self.request.remove).map(|name| volume_thing(name, state)).collect()
    }
}

/// Deletes the group at this site. Its volumes become ordinary ones, or go to the trash in the same command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteGroup {
    pub delete_volumes: bool,
}

impl Change for OnGroup<DeleteGroup> {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = REPLICATION;

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        let (id, group) = state.replicated_group(&self.name)?;
        let (keys, was) = (group.members.keys().copied().collect::<Vec<_>>(), state.group_info(id, state.clock_ms()));
        if self.request.delete_volumes {
            if group.role == SiteRole::Primary {
                return Err(conflict(format!(
                    "group '{}' is the primary: its volumes are not deleted with it",
                    was.name
                )));
            }
            group
                .volumes()
                .into_iter()
                .try_for_each(|volume| state.check_deletable(volume, Operation::DeleteWithGroup))?;
        } else if group.role == SiteRole::Standby && group.suspended.is_some() && !group.points.is_empty() {
            return Err(conflict(format!(
                "the volumes of suspended group '{0}' may hold half a transfer: choose their content first, with \
                 `levee replication promote {0} --force --content point`, or add --delete-volumes",
                was.name
            )));
        }
        let rewind = state.plan_leaving(id, &keys)?;
        state.end_session(id);
        state.rewind(rewind);
        keys.into_iter().for_each(|key| state.remove_member(id, key));
        state.tell_of_group(id, Severity::Info, "was deleted");
        state.wake_replicators(id);
        state.tables.replication.groups.remove(&id);
        for name in was.volumes.iter().filter(|_| self.request.delete_volumes) {
            // It is gone already if it was never received completely.
            if state.trash_one(name).is_ok() {
                state.tell(EventKind::Volume, name, "was deleted");
            }
        }
        Ok(was)
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        members_changed(answer, state)
    }
}

/// Starts a cycle now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncGroup;

impl Change for OnGroup<SyncGroup> {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = REPLICATION;

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        let (id, group) = state.replicated_group(&self.name)?;
        if !group.role.sends() || group.suspended.is_some() {
            let what = group.suspended.as_ref().map_or(group.role.name(), |_| "suspended");
            return Err(conflict(format!("group '{}' is {what}, so this site sends nothing", self.name)));
        }
        state.wake_replicators(id);
        Ok(state.group_info(id, state.clock_ms()))
    }
}

/// Clones all volumes of the newest complete point, or none.
impl Change for OnGroup<TestGroup> {
    type Answer = Vec<CreatedVolume>;
    const LEVEL: u32 = REPLICATION;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("drill", &self.request.suffix)
    }

    fn apply(&self, state: &mut State) -> Result<Vec<CreatedVolume>, Problem> {
        let (id, group) = state.replicated_group(&self.name)?;
        let none = || conflict(format!("group '{}' has no complete recovery point yet", self.name));
        let point = state.newest_complete(id).ok_or_else(none)?;
        // Quotas count the clones together. Drills are rare enough for a copy of the state.
        let (mut trial, mut created) = (state.clone(), Vec::new());
        for key in point.versions.keys() {
            let volume = state.tables.volumes[&group.members[key].volume].name.clone();
            let snapshot = state.point_snapshot(group, point, *key).ok_or_else(none)?.name.clone();
            let name = format!("{volume}-{}", self.request.suffix);
            let (from, names) =
                (SnapshotName { volume, snapshot }, Family { name: name.clone(), count: None, first: 1 });
            let options = VolumeOptions::default();
            trial.apply(&CreateClones {
                from,
                names,
                size: None,
                copies: None,
                min_copies: None,
                restore: None,
                options,
            })?;
            created.push(CreatedVolume { id: trial.volume_id(&name).ok(), name, problem: None });
        }
        *state = trial;
        created.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(created)
    }

    fn things(&self, answer: &Answer, _: &State) -> Vec<Thing> {
        let Answer::Created(volumes) = answer else { return Vec::new() };
        volumes.iter().map(|volume| (ThingKind::Volume, volume.name.clone(), ChangeKind::Created)).collect()
    }
}

impl State {
    pub(super) fn member_key(&self, group: &ReplicatedGroup, volume: &str) -> Result<Uuid, Problem> {
        let found = group.members.iter().find(|(_, member)| self.tables.volumes[&member.volume].name == volume);
        found.map(|(key, _)| *key).ok_or_else(|| not_found(format!("group '{}' has no volume '{volume}'", group.name)))
    }

    pub(super) fn check_new_group(&self, name: &str) -> Result<(), Problem> {
        if self.replicated_group(name).is_ok() {
            return Err(exists(format!("there is a replication group '{name}' already")));
        }
        if self.tables.replication.groups.len() >= MAX_REPLICATION_GROUPS {
            return Err(no_space(format!("the cluster has reached its limit of {MAX_REPLICATION_GROUPS} groups")));
        }
        Ok(())
    }

    pub(super) fn add_group(&mut self, id: Uuid, group: ReplicatedGroup) {
        let text = format!("was created as the {}", group.role.name());
        self.tables.replication.groups.insert(id, ReplicatedGroup { since_ms: self.clock_ms(), ..group });
        self.wake_replicators(id);
        self.tell_of_group(id, Severity::Info, text);
    }

    fn replicable(&self, names: &[String]) -> Result<Vec<VolumeId>, Problem> {
        let check = |name: &String| {
            let id = self.user_volume_id(name)?;
            self.admit(id, Operation::Replicate).map(|()| id)
        };
        names.iter().map(check).collect()
    }

    fn add_members(&mut self, id: Uuid, volumes: Vec<VolumeId>) {
        for volume in volumes {
            let key = self.new_uuid();
            self.add_member(id, key, ReplicatedMember { volume, is_partial: false });
        }
    }

    pub(super) fn add_member(&mut self, id: Uuid, key: Uuid, member: ReplicatedMember) {
        self.replicated_mut(id).members.insert(key, member);
        self.update_volume(member.volume, |volume| volume.replication = Some(id));
    }
}
