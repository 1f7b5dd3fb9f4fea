//! Which data directory each member must have.
//!
//! The state records that, but it lags: a member applies its log only once there is a leader, and it may have missed a
//! replacement. So entries that are not applied yet count too, and a member with a newer membership knows better.

use super::{Database, LogId, Replicated, Types};
use levee_meta_state::Command;
use openraft::rt::WatchReceiver;
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{EntryPayload, RaftMetrics};
use std::collections::BTreeMap;
use std::sync::OnceLock;
use uuid::Uuid;

type Metrics = WatchReceiverOf<Types, RaftMetrics<Types>>;

pub struct Pins {
    replicated: Replicated,
    /// For each member, the last change among the entries that were not applied at the start.
    logged: BTreeMap<u64, (LogId, Option<Uuid>)>,
    /// The newest membership among those entries.
    logged_membership: Option<LogId>,
    metrics: OnceLock<Metrics>,
}

impl Pins {
    pub fn load(database: &Database, replicated: Replicated) -> anyhow::Result<Pins> {
        let first = replicated.applied().map_or(0, |id| id.index + 1);
        let mut pins = Pins { replicated, logged: BTreeMap::new(), logged_membership: None, metrics: OnceLock::new() };
        for entry in database.entries(first..)? {
            if matches!(entry.payload, EntryPayload::Membership(_)) {
                pins.logged_membership = Some(entry.log_id);
            }
            let EntryPayload::Normal(batch) = entry.payload else { continue };
            for command in batch.commands {
                let (id, folder) = match command {
                    Command::PinMember(pin) if pins.folder(pin.id).is_none() => (pin.id, Some(pin.folder)),
                    Command::ReleaseMember(release) => (release.id, None),
                    _ => continue,
                };
                pins.logged.insert(id, (entry.log_id, folder));
            }
        }
        Ok(pins)
    }

    /// Raft starts after its network, which needs the pins.
    pub fn watch(&self, metrics: Metrics) {
        assert!(self.metrics.set(metrics).is_ok(), "Raft starts once");
    }

    /// The member's directory, if it is known.
    pub fn folder(&self, id: u64) -> Option<Uuid> {
        match self.logged.get(&id) {
            // Log ids are ordered by term, so an entry that a later leader has dropped stops counting too.
            Some((at, folder)) if self.replicated.applied() < Some(*at) => *folder,
            _ => self.replicated.read(|state| state.member_folder(id)),
        }
    }

    /// The newest membership in the log. Every replacement changes it, and an empty member has none.
    pub fn membership_id(&self) -> Option<LogId> {
        *self.metrics.get()?.borrow_watched().membership_config.log_id()
    }

    /// Whether a member with this membership may have been replaced in entries that these pins do not reflect.
    pub fn are_older_than(&self, membership: Option<LogId>) -> bool {
        self.logged_membership.max(*self.replicated.membership().log_id()) < membership
    }

    /// Whether the sender has only missed the replacement that gave member `id` this directory. The members of a group
    /// that a recovery has left behind must still be refused.
    pub fn has_missed(&self, id: u64, folder: Uuid, sender: u64, its_membership: Option<LogId>) -> bool {
        let Some(metrics) = self.metrics.get() else { return false };
        let logged = metrics.borrow_watched().membership_config.clone();
        self.folder(id) == Some(folder)
            && its_membership <= *logged.log_id()
            && logged.membership().get_node(&sender).is_some()
    }
}
