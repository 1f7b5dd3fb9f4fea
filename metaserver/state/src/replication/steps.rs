//! The requests of replicators: who may take which step.

use crate::limits::VOLUME_WEIGHT;
use crate::machine::{
    Answer, Change, LABEL_WEIGHT, RELEASE_0_5, REPLICATION, SITE_PROTOCOL_2, State, Thing, conflict, fenced, not_found,
    volume_thing,
};
use crate::replication::sessions::drained;
use crate::replication::validate::validate_step;
use levee_probe::mutant;
use levee_proto::api::{GroupProgress, OfferedVolume, Problem, ReplicatorRequest, ReplicatorStep, SiteRole};
use uuid::Uuid;

impl Change for ReplicatorRequest {
    type Answer = GroupProgress;
    const LEVEL: u32 = REPLICATION;
    const TAKES_KEY: bool = false;

    fn level(&self) -> u32 {
        match self.step {
            ReplicatorStep::Abandon => RELEASE_0_5,
            ReplicatorStep::Missing { .. } | ReplicatorStep::Compared { .. } => SITE_PROTOCOL_2,
            _ => REPLICATION,
        }
    }

    fn validate(&self) -> Result<(), Problem> {
        validate_step(&self.step)
    }

    fn weight(&self) -> usize {
        let weight = |volume: &OfferedVolume| VOLUME_WEIGHT + LABEL_WEIGHT * (volume.labels.len() + 4);
        match &self.step {
            ReplicatorStep::Begin { offer } => offer.volumes.iter().map(weight).sum(),
            ReplicatorStep::Adopt { volume, .. } => weight(volume),
            ReplicatorStep::Missing { volumes } => 2 * VOLUME_WEIGHT * (1 + volumes.len()),
            _ => 4 * VOLUME_WEIGHT,
        }
    }

    fn apply(&self, state: &mut State) -> Result<GroupProgress, Problem> {
        let id = self.group;
        let session = match &self.step {
            ReplicatorStep::Claim { node } => state.claim_group(id, node)?,
            ReplicatorStep::Accept { node, greeting } => state.accept_greeting(id, node, greeting)?,
            ReplicatorStep::Look => return state.look_at_group(self, state.clock_ms()),
            _ => apply_in_session(self, state)?,
        };
        Ok(state.group_progress(id, session, state.clock_ms()))
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        let Answer::Progress(group) = answer else { return Vec::new() };
        match &self.step {
            ReplicatorStep::Adopt { volume, .. } => vec![volume_thing(&volume.name, state)],
            ReplicatorStep::Heard { .. } | ReplicatorStep::Accept { .. } => {
                group.volumes.iter().map(|volume| volume_thing(&volume.name, state)).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Returns the session.
fn apply_in_session(request: &ReplicatorRequest, state: &mut State) -> Result<u64, Problem> {
    let (id, is_release) = (request.group, matches!(request.step, ReplicatorStep::Release { .. }));
    state.check_session(id, request.session, is_release)?;
    // Renewals run beside the other steps, and the leader releases without knowing the serial.
    let is_ordered = !is_release && request.step != ReplicatorStep::Renew;
    if is_ordered && state.replicated(id).session.is_some_and(|session| request.serial <= session.serial) {
        return Ok(request.session);
    }
    state.take_step(id, &request.step)?;
    let now_ms = state.clock_ms();
    if let Some(session) = &mut state.replicated_mut(id).session {
        session.renewed_ms = now_ms;
        session.serial = if is_ordered { request.serial } else { session.serial };
    }
    Ok(request.session)
}

impl State {
    /// Responds to [`ReplicatorStep::Look`], which needs no log entry.
    pub fn look_at_group(&self, request: &ReplicatorRequest, now_ms: u64) -> Result<GroupProgress, Problem> {
        self.check_session(request.group, request.session, false)?;
        Ok(self.group_progress(request.group, request.session, now_ms))
    }

    fn check_session(&self, id: Uuid, session: u64, is_release: bool) -> Result<(), Problem> {
        let group = self.tables.replication.groups.get(&id).ok_or_else(|| not_found("the group was deleted"))?;
        let is_current = group.session.is_some_and(|own| own.id == session || mutant!("a replaced session goes on"));
        if is_current && (is_release || group.suspended.is_none()) {
            return Ok(());
        }
        Err(fenced(format!("this session of group '{}' has ended", group.name)))
    }

    fn take_step(&mut self, id: Uuid, step: &ReplicatorStep) -> Result<(), Problem> {
        use ReplicatorStep::*;
        let (role, receives) = (self.replicated(id).role, self.replicated(id).role == SiteRole::Standby);
        match step {
            Renew => {}
            Release { problem } => {
                let node = self.replicated(id).session.map(|session| session.node);
                let drained = node.filter(|node| !self.takes_volumes(*node)).map(|node| drained(&self.node_name(node)));
                self.end_session(id);
                if let Some(problem) = drained.or_else(|| problem.clone()) {
                    self.replicated_mut(id).problem = Some(problem);
                }
            }
            Delivered { point, sent_bytes } => self.delivered(id, *point, *sent_bytes)?,
            Confirm { point, at_ms, settings } => self.confirm(id, *point, *at_ms, *settings)?,
            Missing { volumes } => self.set_missing(id, volumes),
            Compared { from, to, differing_bytes, problem } if role == SiteRole::Primary => {
                self.compared(id, *from, *to, problem.clone().map_or(Ok(*differing_bytes), Err));
            }
            Heard { peer } if !receives => self.heard(id, peer)?,
            Open if !receives => self.open_members(id),
            Take if role == SiteRole::Primary => self.take_next_point(id)?,
            Read { point, keys } if !receives => self.attach_point(id, *point, keys)?,
            Discard { point } if role == SiteRole::Primary => self.discard_point(id, *point),
            Adopt { volume, copies } if receives => self.adopt_volume(id, volume, *copies)?,
            Dismiss { key } if receives => self.dismiss_volume(id, *key)?,
            Begin { offer } if receives => self.begin_transfer(id, offer)?,
            Advance { key, complete } if receives => self.advance_transfer(id, *key, *complete)?,
            Commit { at_ms } if receives => self.commit_transfer(id, *at_ms)?,
            Abandon if receives => self.abandon_transfer(id)?,
            _ => return Err(conflict(format!("a group that is {} does not take this step", role.name()))),
        }
        Ok(())
    }
}
