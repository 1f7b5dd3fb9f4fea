//! Comparing the sites' data by checksums, and sending a volume anew. Both happen at the primary.
//!
//! Between cycles, the standby equals the delivered point. The sender uses that time to compare a part of it, so a
//! verification of any length leaves the lag as it is.

use crate::machine::{Change, Parent, ReplicatedGroup, SITE_PROTOCOL_2, State, Verification, conflict};
use crate::replication::groups::OnGroup;
use crate::replication::validate::validate_members;
use levee_proto::api::{Problem, ReplicationGroup, Severity, SiteRole, VerificationCursor};
use serde::{Deserialize, Serialize};
use std::ops::Bound;
use uuid::Uuid;

/// Begins a verification, unless one is running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifyGroup;

impl Change for OnGroup<VerifyGroup> {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = SITE_PROTOCOL_2;

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        let (name, started_ms, (id, group)) = (&self.name, state.clock_ms(), state.primary_group(&self.name)?);
        if group.peer_role.is_some() && !group.has_protocol_2 {
            return Err(conflict(format!("group '{name}' cannot be verified before both sites are upgraded")));
        }
        if group.verification.as_ref().is_none_or(|last| last.next.is_none()) {
            let next = first_member(group, Bound::Unbounded);
            let begun = Verification { started_ms, next, differing_bytes: Default::default(), problem: None };
            state.replicated_mut(id).verification = Some(begun);
        }
        state.wake_replicators(id);
        Ok(state.group_info(id, started_ms))
    }
}

/// Takes volumes out of the delivered point, so that the next transfer has no base for them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resync(pub Vec<String>);

impl Change for OnGroup<Resync> {
    type Answer = ReplicationGroup;
    const LEVEL: u32 = SITE_PROTOCOL_2;

    fn validate(&self) -> Result<(), Problem> {
        validate_members(&self.request.0)
    }

    fn apply(&self, state: &mut State) -> Result<ReplicationGroup, Problem> {
        let (id, group) = state.primary_group(&self.name)?;
        let keys = self.request.0.iter().map(|name| state.member_key(group, name)).collect::<Result<Vec<_>, _>>()?;
        let delivered = group.delivered;
        state.end_session(id);
        state.keep_points(id, |_, _, point| Some(point.id) == delivered);
        for key in keys {
            let volume = state.replicated(id).members[&key].volume;
            for version in state.take_out_of_points(id, key) {
                state.drop_point_snapshot(Parent { volume, version });
            }
            state.replicated_mut(id).verification.iter_mut().for_each(|last| _ = last.differing_bytes.remove(&key));
        }
        state.wake_replicators(id);
        state.tell_of_group(id, Severity::Info, format!("resynchronizes {}", self.request.0.join(", ")));
        Ok(state.group_info(id, state.clock_ms()))
    }
}

fn first_member(group: &ReplicatedGroup, from: Bound<Uuid>) -> Option<VerificationCursor> {
    group.members.range((from, Bound::Unbounded)).next().map(|(key, _)| VerificationCursor { key: *key, offset: 0 })
}

impl State {
    fn primary_group(&self, name: &str) -> Result<(Uuid, &ReplicatedGroup), Problem> {
        let (id, group) = self.replicated_group(name)?;
        match group.suspended.as_ref().map_or(group.role.name(), |_| "suspended") {
            what if what == SiteRole::Primary.name() => Ok((id, group)),
            what => Err(conflict(format!("group '{name}' is {what}: this needs a primary that replicates"))),
        }
    }

    pub(super) fn compared(&mut self, id: Uuid, from: VerificationCursor, to: Option<u64>, found: Result<u64, String>) {
        let group = self.replicated_mut(id);
        let next = to.map(|offset| VerificationCursor { offset, ..from });
        let (next, is_member) =
            (next.or(first_member(group, Bound::Excluded(from.key))), group.members.contains_key(&from.key));
        let Some(running) = group.verification.as_mut().filter(|it| it.next == Some(from)) else { return };
        match found {
            Ok(bytes @ 1..) if is_member => {
                let sum = running.differing_bytes.entry(from.key).or_default();
                *sum = sum.saturating_add(bytes);
            }
            Err(problem) if is_member => running.problem = Some(problem),
            _ => {}
        }
        running.next = next;
        match (next, running.differing_bytes.is_empty() && running.problem.is_none()) {
            (None, true) => self.tell_of_group(id, Severity::Info, "was verified: both sites have the same data"),
            (None, false) => self.tell_of_group(id, Severity::Error, "has failed its verification"),
            (Some(_), _) => {}
        }
    }
}
