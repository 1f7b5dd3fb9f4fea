//! Which data directory each member must have.
//!
//! The state records that, but it lags: a member applies its log only once there is a leader, and it may have missed a
//! replacement. So entries that are not applied yet count too, and a member with a newer membership knows better.

use super::{LogId, Machine, Replay, Replicated, Types};
use openraft::RaftMetrics;
use openraft::rt::WatchReceiver;
use openraft::type_config::alias::WatchReceiverOf;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use uuid::Uuid;

type Metrics = WatchReceiverOf<Types, RaftMetrics<Types>>;

pub struct Pins {
    replicated: Replicated,
    logged: Option<Logged>,
    metrics: OnceLock<Metrics>,
}

/// What the whole log said at the start.
struct Logged {
    last: LogId,
    membership: Option<LogId>,
    folders: BTreeMap<u64, Option<Uuid>>,
    generation: u64,
}

impl Pins {
    pub fn load(machine: &Machine) -> anyhow::Result<Pins> {
        let logged = machine.replay()?.map(|Replay { state, last, membership }| Logged {
            last,
            membership: *membership.log_id(),
            folders: membership.nodes().map(|(id, _)| (*id, state.member_folder(*id))).collect(),
            generation: state.generation(),
        });
        Ok(Pins { replicated: machine.replicated(), logged, metrics: OnceLock::new() })
    }

    /// None once the state has caught up. Log ids are ordered by term, so that includes a log that was cut short.
    fn logged(&self) -> Option<&Logged> {
        self.logged.as_ref().filter(|logged| self.replicated.applied() < Some(logged.last))
    }

    /// Raft starts after its network, which needs the pins.
    pub fn watch(&self, metrics: Metrics) {
        assert!(self.metrics.set(metrics).is_ok(), "Raft starts once");
    }

    /// The member's directory, if it is known.
    pub fn folder(&self, id: u64) -> Option<Uuid> {
        let logged = self.logged().and_then(|logged| logged.folders.get(&id).copied());
        logged.unwrap_or_else(|| self.replicated.read(|state| state.member_folder(id)))
    }

    /// Whether the log has a recovery, so that members of an earlier group may exist.
    pub fn were_recovered(&self) -> bool {
        self.logged().map_or_else(|| self.replicated.read(|state| state.generation()), |logged| logged.generation) > 0
    }

    /// The newest membership in the log. Every replacement changes it, and an empty member has none.
    pub fn membership_id(&self) -> Option<LogId> {
        *self.metrics.get()?.borrow_watched().membership_config.log_id()
    }

    /// Whether a member with this membership may have been replaced in entries that these pins do not reflect.
    pub fn are_older_than(&self, membership: Option<LogId>) -> bool {
        self.logged().map_or_else(|| *self.replicated.membership().log_id(), |logged| logged.membership) < membership
    }

    /// Whether the sender is a member that may have missed a replacement. One with a newer membership has not: it is of
    /// a group that a recovery has left behind.
    pub fn may_lag(&self, sender: u64, its_membership: Option<LogId>) -> bool {
        let Some(metrics) = self.metrics.get() else { return false };
        let own = metrics.borrow_watched().membership_config.clone();
        its_membership <= *own.log_id() && own.membership().get_node(&sender).is_some()
    }
}
