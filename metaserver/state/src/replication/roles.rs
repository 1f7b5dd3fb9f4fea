//! The operator's changes of role. Each can be repeated.

use crate::machine::{Answer, Change, Operation, REPLICATION, State, Thing, conflict};
use crate::replication::groups::{OnGroup, members_changed};
use levee_probe::mutant;
use levee_proto::api::{Problem, PromoteGroup, PromotedContent, ReplicationGroup, Severity, SiteRole};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Refuses attachments from now on, and takes the final point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Demote;

impl Change for OnGroup<Demote> {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = REPLICATION;

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        let (name, (id, group)) = (&self.name, state.replicated_group(&self.name)?);
        if !group.role.sends() || group.suspended.is_some() {
            let what = group.suspended.as_ref().map_or(group.role.name(), |_| "suspended");
            return Err(conflict(format!("group '{name}' is {what}: see `levee replication show {name}`")));
        }
        if group.role == SiteRole::Primary {
            if let Some(missing) = group.missing.first() {
                let volume = &missing.name;
                return Err(conflict(format!(
                    "the standby lacks volume '{volume}': see `levee replication show {name}`"
                )));
            }
            for volume in group.volumes().into_iter().filter(|_| !mutant!("attached volumes are demoted")) {
                state.admit(volume, Operation::Demote)?;
            }
            let planned = state.plan_point(id)?;
            state.set_role(id, SiteRole::Demoted);
            state.keep_points(id, |state, _, point| state.is_complete(state.replicated(id), point));
            state.take_point(id, planned, false, true);
            state.tell_of_group(id, Severity::Info, "was demoted");
        }
        Ok(state.group_info(id, state.clock_ms()))
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        members_changed(answer, state)
    }
}

impl Change for OnGroup<PromoteGroup> {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = REPLICATION;

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        let (name, (id, group)) = (&self.name, state.replicated_group(&self.name)?);
        if group.role == SiteRole::Primary && group.suspended.is_none() && !(group.is_contested() && self.request.force)
        {
            return Ok(state.group_info(id, state.clock_ms()));
        }
        let is_planned = group.role == SiteRole::Standby && state.has_final_point(group);
        if !is_planned && !self.request.force && !mutant!("a promotion needs no final point") {
            return Err(conflict(match group.suspended {
                Some(_) => format!("group '{name}' is suspended: add --force if this site has the good data"),
                None => format!(
                    "group '{name}' has not received a final recovery point: demote it at the other site, or give up \
                     that site's latest writes with --force"
                ),
            }));
        }
        if !self.request.force {
            state.check_standby_is_readable(
                id,
                "promote the other site again with --force, or accept the loss with --force here",
            )?;
            state.check_sizes(id)?;
        }
        state.check_settled(id)?;
        if group.role == SiteRole::Standby {
            state.leave_standby(id, self.request.content)?;
        }
        state.set_role(id, SiteRole::Primary);
        state.keep_points(id, |_, _, point| !point.is_doubtful);
        let (records_replaced, group) = (state.has_site_protocol_2(), state.replicated_mut(id));
        group.raise_term(records_replaced);
        (group.suspended, group.is_dirty) = (None, false);
        group.delivered = group.points.last().filter(|_| is_planned).map(|point| point.id);
        match is_planned {
            true => state.tell_of_group(id, Severity::Info, "was promoted"),
            false => state.tell_of_group(id, Severity::Warning, "was promoted by force"),
        }
        Ok(state.group_info(id, state.clock_ms()))
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        members_changed(answer, state)
    }
}

/// Keeps the site's data in snapshots, and makes it the standby. The next transfer returns to the shared point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejoin;

impl Change for OnGroup<Rejoin> {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = REPLICATION;

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        let (name, (id, group)) = (&self.name, state.replicated_group(&self.name)?);
        let was_standby = group.role == SiteRole::Standby;
        if group.role.sends() && !group.is_contested() || was_standby && group.suspended.is_none() {
            return match was_standby {
                true => Ok(state.group_info(id, state.clock_ms())),
                false => Err(conflict(format!(
                    "group '{name}' has not heard that the other site was promoted: promote that site, and check that \
                     the replicators of both run"
                ))),
            };
        }
        for volume in group.volumes().into_iter().filter(|_| !was_standby) {
            state.admit(volume, Operation::Rejoin)?;
        }
        state.check_settled(id)?;
        let (unshipped, planned) = state.plan_unshipped(id, group.keyed_volumes())?;
        state.set_role(id, SiteRole::Standby);
        // An unfinished import would block every transfer, and belongs to the history that is abandoned.
        for volume in state.replicated(id).volumes() {
            if state.has_site_protocol_2() {
                state.tables.jobs.remove(&volume);
            }
        }
        state.keep_points(id, |state, _, point| state.is_complete(state.replicated(id), point));
        if was_standby {
            // The volumes may hold half a transfer, which must not become a point.
            state.take_snapshots(planned, false);
        } else if !mutant!("a rejoin keeps no snapshot") {
            state.take_point(id, planned, false, false);
        }
        state.tell_of_group(id, Severity::Info, format!("has rejoined; its data is kept in the snapshots {unshipped}"));
        let group = state.replicated_mut(id);
        (group.suspended, group.delivered, group.unshipped) = (None, None, Some(unshipped));
        Ok(state.group_info(id, state.clock_ms()))
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        members_changed(answer, state)
    }
}

impl State {
    /// Refuses to end a suspension while its cause can still change the volumes.
    fn check_settled(&self, id: Uuid) -> Result<(), Problem> {
        self.check_version_is_known()?;
        for member in self.replicated(id).volumes() {
            if self.with_ancestors(member).any(|(_, volume)| volume.salvage_consent().is_some()) {
                let name = &self.tables.volumes[&member].name;
                return Err(conflict(format!("volume '{name}' is being salvaged: try again when that has ended")));
            }
        }
        Ok(())
    }

    /// Makes the volumes show one point, and removes the members that it lacks.
    fn leave_standby(&mut self, id: Uuid, content: Option<PromotedContent>) -> Result<(), Problem> {
        let group = self.replicated(id);
        let (name, all) = (&group.name, group.members.keys().copied().collect::<Vec<_>>());
        // A clean standby equals its newest point, whether that is sealed yet or not.
        let point = if group.is_dirty { self.newest_complete(id) } else { group.points.last() };
        let has_data = group.members.values().any(|member| !member.is_partial);
        let is_in_doubt = group.suspended.is_some() || point.map_or(has_data, |point| point.is_doubtful);
        let point = match (content, is_in_doubt) {
            (None, true) => Err(format!(
                "the recovery points of group '{name}' are in doubt after a salvage or a recovery: add `--content \
                 point` for the newest one, or `--content current` for what the volumes hold now"
            )),
            (Some(_), false) => Err(format!("the recovery points of group '{name}' are not in doubt: omit --content")),
            (Some(PromotedContent::Current), true) if has_data => Ok(None),
            (Some(PromotedContent::Point), true) if has_data && point.is_none() => {
                Err(format!("group '{name}' has lost its recovery points: only `--content current` is left"))
            }
            _ => point.map(Some).ok_or_else(|| format!("group '{name}' has not received a complete recovery point")),
        };
        let point = point.map_err(conflict)?;
        let stays = |key: &Uuid| point.map_or(!group.members[key].is_partial, |point| point.versions.contains_key(key));
        let leaving: Vec<Uuid> = all.iter().copied().filter(|key| !stays(key)).collect();
        let point = point.filter(|_| group.is_dirty && !mutant!("a forced promotion keeps half a transfer")).cloned();
        let rewind = point.as_ref().map(|point| self.plan_rewind(id, point, &all)).transpose()?;
        // Guests may have written to the volumes in the lost part of the state.
        let kept = group
            .suspended
            .as_ref()
            .and(point.as_ref())
            .map(|_| self.plan_unshipped(id, group.keyed_volumes()))
            .transpose()?;
        let shows_newest = !is_in_doubt && point.as_ref().is_none_or(|point| group.points.last() == Some(point));
        self.end_session(id);
        match kept.zip(point) {
            Some(((unshipped, planned), point)) => {
                self.take_snapshots(planned, false);
                self.replicated_mut(id).unshipped = Some(unshipped);
                let rewind = self.plan_rewind(id, &point, &all)?;
                self.rewind(rewind);
            }
            None => self.rewind(rewind.unwrap_or_default()),
        }
        leaving.into_iter().for_each(|key| self.remove_member(id, key));
        if shows_newest {
            self.shrink_to_point(id);
        }
        Ok(())
    }
}
