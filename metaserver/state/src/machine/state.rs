//! The state as a whole, and what every subject asks of it.

use crate::machine::index::Index;
use crate::machine::level::{Level, RETURNED_REPLICAS};
use crate::machine::records::security::Security;
use crate::machine::records::tables::Tables;
use crate::machine::refusals::{conflict, invalid, not_found};
use levee_proto::api::{Problem, SnapshotName, shown_name};
use levee_proto::{NodeId, VolumeId};
use uuid::Uuid;

/// The desired state of the cluster.
///
/// Serialising it gives the snapshot: only [`Tables`], the rest is derived. Deserialising rebuilds what is derived and
/// refuses a snapshot that breaks an invariant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub(crate) tables: Tables,
    pub(crate) index: Index,
}

impl State {
    /// The beginning of a log: what an older program has written may follow.
    pub fn before_the_log() -> State {
        let mut state = State::default();
        state.tables.level = Level::first();
        state
    }

    /// Without what is derived: for looking at records only.
    pub(crate) fn of_tables(tables: Tables) -> State {
        State { tables, index: Index::default() }
    }

    /// The cluster's id; none until it is founded.
    pub fn cluster(&self) -> Option<Uuid> {
        self.tables.cluster
    }

    /// The level that all members know.
    pub fn level(&self) -> u32 {
        self.tables.level.0
    }

    /// The newest time that a batch of commands brought, milliseconds since 1970; 0 before the first.
    pub fn clock_ms(&self) -> u64 {
        self.tables.clock_ms
    }

    /// A batch of commands follows that was proposed at this time. Only `CorrectClock` sets the clock back.
    pub fn set_clock(&mut self, at_ms: u64) {
        self.tables.clock_ms = self.tables.clock_ms.max(at_ms);
    }

    pub fn is_clock_confirmed(&self) -> bool {
        self.tables.last_confirmed_ms.is_none()
    }

    /// The clock, as it was when it was last confirmed.
    pub fn confirmed_clock_ms(&self) -> u64 {
        self.tables.last_confirmed_ms.unwrap_or(self.clock_ms())
    }

    /// What has expired by this time can be deleted, even if an unconfirmed clock is ahead.
    pub(crate) fn earliest_ms(&self) -> u64 {
        self.clock_ms().min(self.confirmed_clock_ms())
    }

    /// A period that begins at this time is not cut short, even if an unconfirmed clock is behind.
    pub(crate) fn latest_ms(&self) -> u64 {
        self.clock_ms().max(self.confirmed_clock_ms())
    }

    /// Removes the members of chunks and packs from the unknown replicas of a recovery.
    pub(crate) fn forget_returned_replicas(&mut self) {
        if self.level() < RETURNED_REPLICAS || self.tables.recovery.unknown.is_empty() {
            return;
        }
        for (_, place) in self.tables.volumes.values().flat_map(|volume| volume.places()) {
            self.tables.recovery.unknown.remove(&place.replica);
        }
    }

    /// Whether the cluster has a certificate authority.
    pub fn is_secured(&self) -> bool {
        self.tables.security.is_some()
    }

    pub(crate) fn security(&self) -> Result<&Security, Problem> {
        self.tables.security.as_deref().ok_or_else(is_open)
    }

    pub(crate) fn security_mut(&mut self) -> Result<&mut Security, Problem> {
        self.tables.security.as_deref_mut().ok_or_else(is_open)
    }

    /// For gateways, which open deleted volumes as well.
    pub fn volume_id(&self, name: &str) -> Result<VolumeId, Problem> {
        self.index.volume_by_name.get(name).copied().ok_or_else(|| no_volume_named(name))
    }

    /// For users, who do not see those that were deleted, and do to volumes what cannot be done to snapshots.
    pub(crate) fn user_volume_id(&self, name: &str) -> Result<VolumeId, Problem> {
        if let Some(snapshot) = SnapshotName::parse(name) {
            return Err(only_read(&snapshot));
        }
        let id = self.volume_id(name)?;
        if self.tables.volumes[&id].is_hidden() { Err(no_volume_named(name)) } else { Ok(id) }
    }

    /// The node's name, or its number if it is unknown.
    pub fn node_name(&self, id: NodeId) -> String {
        self.tables.nodes.get(&id).map_or_else(|| id.to_string(), |n| n.name.clone())
    }

    pub fn node_id(&self, name: &str) -> Result<NodeId, Problem> {
        self.index.node_by_name.get(name).copied().ok_or_else(|| {
            let shown = shown_name(name);
            not_found(format!("there is no node named '{shown}'"))
        })
    }

    /// The node's intent has changed.
    pub(crate) fn touch(&mut self, node: NodeId) {
        if let Some(node) = self.tables.nodes.get_mut(&node) {
            node.revision += 1;
        }
    }

    pub(crate) fn touch_all(&mut self) {
        for node in self.tables.nodes.values_mut() {
            node.revision += 1;
        }
    }
}

fn is_open() -> Problem {
    conflict("the cluster is open, so it has no credentials: `levee security enable` secures it")
}

fn no_volume_named(name: &str) -> Problem {
    let shown = shown_name(name);
    not_found(format!("there is no volume named '{shown}'"))
}

/// What is done to volumes was asked for a snapshot.
pub(crate) fn only_read(name: &SnapshotName) -> Problem {
    invalid(format!(
        "{name} is a snapshot, which is read-only; `levee volume create NAME --from {name}` makes a volume of it, \
         `levee snapshot delete {name}` deletes it"
    ))
}
