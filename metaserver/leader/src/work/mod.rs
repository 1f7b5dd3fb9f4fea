//! The commands that the leader proposes without a request. Gateways do the work.
//!
//! Nothing here outlives a term, so a new leader starts its waits again.

mod abandoned_jobs;
pub(crate) mod auto_rebalance;
mod background_rate;
mod features;
pub mod findings;
pub(crate) mod local_copies;
mod lost_disks;
pub(crate) mod needs;
mod optional_moves;
pub(crate) mod packs;
mod relocations;
pub(crate) mod replicators;
mod respread;
pub(crate) mod salvages;
pub(crate) mod scheduler;
pub mod schedules;
pub(crate) mod stalled_moves;
pub(crate) mod storage_changes;
pub(crate) mod trash;

use crate::Moment;
use crate::health::{ClockStatus, View, count_copies};
use crate::limits::DEMAND_LIFE;
use crate::observed::reports::Observed;
use crate::policy::Policy;
use levee_meta_state::{Command, State, Subject};

/// What is remembered from one tick to the next, within a term.
#[derive(Default)]
pub struct Leader {
    disks: lost_disks::Absences,
    scheduler: scheduler::Scheduler,
    spreading: respread::Spreading,
    salvages: salvages::Salvages,
    rate: background_rate::Shares,
    moves: stalled_moves::Moves,
    passes: local_copies::Passes,
    packs: packs::Sweep,
    storage: storage_changes::Changes,
    balancer: auto_rebalance::Balancer,
    shards: auto_rebalance::ShardBalancer,
    jobs: abandoned_jobs::Jobs,
    schedules: schedules::Schedules,
    trash: trash::Trash,
    relocations: relocations::Relocations,
}

/// The clocks at a tick.
pub struct Time {
    pub now: Moment,
    /// Milliseconds since 1970.
    pub now_ms: u64,
    pub clock: ClockStatus,
}

/// The result of a tick.
#[derive(Default)]
pub struct Decisions {
    /// To be proposed in any order. Those that are refused or lost are decided again.
    pub commands: Vec<Command>,
    /// Why silent disks are not declared dead.
    pub held: Option<String>,
    /// The rebalance that is to be planned.
    pub rebalance: Option<Subject>,
}

impl Leader {
    /// To be called every [`REPAIR_TICK`](crate::limits::REPAIR_TICK).
    pub fn tick(&mut self, state: &State, observed: &mut Observed, policy: Policy, time: Time) -> Decisions {
        let Time { now, now_ms, clock } = time;
        observed.excuse(state.node_ids().filter(|node| state.node_is_maintained(*node, now_ms)));
        observed.look(now);
        observed.unmet.retain(|_, at| now.saturating_duration_since(*at) < DEMAND_LIFE);
        observed.bulk.expire(now);
        count_copies(state, observed, policy, now, now_ms);
        let (mut view, mut commands) = (View::new(state, observed, policy, now, now_ms), Vec::new());
        view.clock = clock;
        let held = self.disks.judge(&view, &mut commands);
        self.trash.tend(&view, &mut commands);
        findings::record(&view, &mut commands);
        self.scheduler.tend(&view, &mut commands);
        let survey = self.packs.tend(&view, self.scheduler.free_slots(needs::Need::Pass), &mut commands);
        self.salvages.tend(&view, &mut commands);
        self.rate.share(&view, &mut commands);
        self.moves.watch(&view, &mut commands);
        self.jobs.tend(&view, &mut commands);
        self.schedules.run(&view, &mut commands);
        features::tend(&view, &mut commands);
        self.relocations.tend(state, now, &mut commands);
        replicators::tend(&view, &mut commands);
        self.passes.tend(&view, &mut commands);
        let is_repairing = self.passes.is_repairing(&view);
        self.spreading.tend(&view, is_repairing, &mut commands);
        self.storage.tend(&view, is_repairing, &mut commands);
        let disks = self.balancer.due(&view, is_repairing).map(|it| Subject { class: Some(it), is_shards_only: false });
        let shards = self.shards.is_due(&view, is_repairing).then_some(Subject { class: None, is_shards_only: true });
        let rebalance = disks.or(shards);
        if let Some(survey) = survey {
            observed.packs = survey;
        }
        Decisions { commands, held, rebalance }
    }
}
