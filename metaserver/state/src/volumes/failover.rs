//! The leader's decision which volumes fail over, and where to. The meta servers and the simulator both run it.
//!
//! A wrong decision costs a pause, never data: see [`crate::volumes::reassign`]. The rules keep such pauses rare.
//!
//! A volume may itself be what crashes its daemon, and would take down one node after the other. So it fails over at
//! most [`MAX_FAILOVERS_IN_A_ROW`] times, until it has been served for twice `down_after` or has a new user.

use crate::limits::{MAX_FAILOVERS, MAX_FAILOVERS_IN_A_ROW};
use crate::machine::State;
use crate::volumes::reassign::{Reassign, Reassignment};
use levee_proto::api::AttachmentId;
use levee_proto::{NodeId, VolumeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// What the leader has heard in its term.
pub trait Sight {
    /// How long ago the node's last heartbeat came, if any did.
    fn silence(&self, node: NodeId) -> Option<Duration>;
    /// Whether another node says that this one responds.
    fn is_reached(&self, node: NodeId) -> bool;
    fn is_maintained(&self, node: NodeId) -> bool;
    /// Whether the node is running, and below its limit of volumes.
    fn has_room(&self, node: NodeId) -> bool;
    /// Whether the volume's present gateway is ready.
    fn is_served(&self, volume: VolumeId) -> bool;
    /// Whether a front end has used that gateway.
    fn was_used(&self, volume: VolumeId) -> bool;
}

/// The rules' parameters, and what a leader remembers within its term.
pub struct Failovers {
    down_after: Duration,
    /// How long the leader must have heard half of the nodes before it trusts the silence of the others.
    pub warm_up: Duration,
    /// Volumes that may be opening at their new nodes at once.
    pub at_a_time: usize,
    last_look: Duration,
    hears_since: Option<Duration>,
    /// The attachments that were ended lately, and when.
    under_way: Vec<(AttachmentId, Duration)>,
    streaks: BTreeMap<VolumeId, Streak>,
}

/// The failovers of a volume since it was last served steadily.
struct Streak {
    tenure: u64,
    count: u32,
    /// The attachment that the last one ended. A proposal that is repeated counts once.
    from: Option<AttachmentId>,
    served_since: Option<Duration>,
    /// A failover was withheld.
    is_held: bool,
}

impl Failovers {
    pub fn new(down_after: Duration) -> Failovers {
        let (warm_up, at_a_time) = (down_after * 2 / 3, MAX_FAILOVERS);
        let (last_look, hears_since, under_way, streaks) = Default::default();
        Failovers { down_after, warm_up, at_a_time, last_look, hears_since, under_way, streaks }
    }

    /// The volumes that do not fail over any more, because they may crash their daemons.
    pub fn held(&self) -> impl Iterator<Item = VolumeId> {
        self.streaks.iter().filter(|(_, streak)| streak.is_held).map(|(id, _)| *id)
    }

    /// What to propose now. `now` is the time of any monotonic clock.
    pub fn look(&mut self, state: &State, sight: &impl Sight, now: Duration) -> Vec<Reassign> {
        // A volume that cannot be opened, for lack of copies or of its key, must not hold up the others for ever.
        self.under_way.retain(|(from, at)| {
            state.node_of(*from).is_none() && !sight.is_served(from.volume) && now < *at + self.down_after
        });
        self.end_streaks(state, sight, now);
        let (used, unused): (Vec<_>, Vec<_>) = state.failed_over().partition(|id| sight.was_used(*id));
        let mut commands = Vec::new();
        if self.hears_well(state, sight, now) {
            // Guests wait for the volumes that go back, so these come first.
            let failbacks = unused.into_iter().filter_map(|id| self.failback(state, sight, id));
            let room = self.at_a_time.saturating_sub(self.under_way.len());
            let mut withheld = Vec::new();
            commands.extend(failbacks.chain(self.failovers(state, sight, &mut withheld)).take(room));
            self.extend_streaks(&commands, &withheld);
            self.under_way.extend(commands.iter().map(|command| (command.from, now)));
        }
        let keep = |id| state.volume(id)?.user().map(|user| Reassign::new(id, user, user.node, Reassignment::Keep));
        commands.extend(used.into_iter().filter_map(keep).take(MAX_FAILOVERS));
        commands
    }

    fn end_streaks(&mut self, state: &State, sight: &impl Sight, now: Duration) {
        let mut streaks = std::mem::take(&mut self.streaks);
        streaks.retain(|id, streak| {
            let user = state.volume(*id).and_then(|volume| volume.user());
            let Some(user) = user.filter(|user| user.tenure() == streak.tenure) else { return false };
            let is_served = sight.is_served(*id) && self.is_heard(sight, user.node);
            streak.served_since = streak.served_since.or(Some(now)).filter(|_| is_served);
            streak.served_since.is_none_or(|since| now < since + self.down_after * 2)
        });
        self.streaks = streaks;
    }

    fn extend_streaks(&mut self, commands: &[Reassign], withheld: &[VolumeId]) {
        for &Reassign { from, tenure, .. } in commands.iter().filter(|it| it.why == Reassignment::Failover) {
            let first = Streak { tenure, count: 0, from: None, served_since: None, is_held: false };
            let streak = self.streaks.entry(from.volume).or_insert(first);
            streak.count += u32::from(streak.from.replace(from) != Some(from));
        }
        for id in withheld {
            self.streaks.entry(*id).and_modify(|streak| streak.is_held = true);
        }
    }

    fn may_fail_over(&self, from: AttachmentId) -> bool {
        self.streaks.get(&from.volume).is_none_or(|it| it.count < MAX_FAILOVERS_IN_A_ROW || it.from == Some(from))
    }

    /// Shorter than `down_after`, so that a leader that is cut off notices it before the first node counts as down.
    fn is_recent(&self, age: Duration) -> bool {
        age < self.down_after * 2 / 3
    }

    fn is_heard(&self, sight: &impl Sight, node: NodeId) -> bool {
        sight.silence(node).is_some_and(|silence| self.is_recent(silence))
    }

    /// A node that others reach has lost only the meta servers, and its guests work without them.
    fn is_dead(&self, sight: &impl Sight, node: NodeId) -> bool {
        sight.silence(node).is_none_or(|silence| silence >= self.down_after) && !sight.is_reached(node)
    }

    /// Silence says nothing about a node if the leader is new, was paused, or is cut off itself.
    fn hears_well(&mut self, state: &State, sight: &impl Sight, now: Duration) -> bool {
        let pause = now.saturating_sub(std::mem::replace(&mut self.last_look, now));
        let heard = state.node_ids().filter(|node| self.is_heard(sight, *node)).count();
        let hears = heard * 2 >= state.node_ids().count() && self.is_recent(pause);
        self.hears_since = self.hears_since.or(Some(now)).filter(|_| hears);
        self.hears_since.is_some_and(|since| now >= since + self.warm_up)
    }

    fn failback(&self, state: &State, sight: &impl Sight, id: VolumeId) -> Option<Reassign> {
        let user = state.volume(id)?.user()?;
        let home = user.home.filter(|home| state.node(*home).is_some_and(|node| !node.removed))?;
        // A node that runs unheard may have a new user.
        let is_known = self.is_heard(sight, user.node) || self.is_dead(sight, user.node);
        let is_back = self.is_heard(sight, home) && sight.has_room(home);
        (is_known && is_back).then(|| Reassign::new(id, user, home, Reassignment::Failback))
    }

    /// Each volume of a dead node goes to the allowed node that serves the fewest.
    fn failovers(
        &self,
        state: &State,
        sight: &impl Sight,
        withheld: &mut Vec<VolumeId>,
    ) -> impl Iterator<Item = Reassign> {
        let fit = state.node_ids().filter(|node| self.is_heard(sight, *node) && sight.has_room(*node));
        let mut loads: BTreeMap<_, _> =
            fit.filter(|node| !sight.is_maintained(*node)).map(|node| (node, state.attached_to(node))).collect();
        let dead = state.node_ids().filter(move |node| self.is_dead(sight, *node) && !sight.is_maintained(*node));
        dead.flat_map(move |node| state.used_volumes(node)).filter_map(move |id| {
            // An import or export cannot follow its volume, and a migration has its own second node.
            let volume = state.volume(id).filter(|volume| state.job(id).is_none() && volume.migration.is_none())?;
            let (user, policy) = (volume.user()?, state.failover_of(volume)?);
            if user.home.is_some_and(|home| self.is_heard(sight, home) || sight.was_used(id)) {
                return None;
            }
            if !self.may_fail_over(AttachmentId { volume: id, attachment: user.id }) {
                withheld.push(id);
                return None;
            }
            let allowed = loads.iter_mut().filter(|(node, _)| state.may_take_over(**node, policy));
            let (to, load) = allowed.min_by_key(|(_, load)| **load)?;
            *load += 1;
            Some(Reassign::new(id, user, *to, Reassignment::Failover))
        })
    }
}
