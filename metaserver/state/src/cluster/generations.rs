//! Going on with a state that may be older than what daemons have seen.
//!
//! Most meta servers were lost for good (`levee-metad recover`), or a directory was restored. What only the lost ones
//! knew has happened all the same: epochs and ids were given out, chunks allocated, replica sets changed, versions
//! opened. A new *generation* begins:
//!
//! - Ids leap beyond all that can have been given out, and so do epochs, so that none is given out again. Every
//!   attachment becomes another one: whatever gateways do of the lost part is refused from now on, and each volume is
//!   taken over by a gateway with a new epoch.
//! - Every daemon reports what its disks hold. **No volume is opened before all have**: an epoch is above every fence
//!   then, a volume is written at a version at which or below which everything was written, and a chunk has all members
//!   that can have been in its newest set.
//! - A chunk that was allocated in the lost part returns if its replicas prove that it is current
//!   ([`crate::cluster::found_chunks`]). Otherwise its volume is held: not opened, before an operator has accepted the
//!   loss. *Else that part would read as zeros.*
//! - Rollbacks and deletions of snapshots are repeated from what disks have recorded: [`crate::cluster::histories`].
//! - An iSCSI initiator may have been preempted or removed, so its volume waits until an operator has confirmed it.
//! - Replicas that the state does not know are kept, unless an operator frees their volume
//!   ([`crate::cluster::unknown_volumes`]).
//!
//! A daemon that registers with ids that were never given out proves as much as an operator says: a generation begins.

use crate::limits::*;
use crate::machine::{CALLERS, Change, HISTORIES, LastIds, State, conflict, invalid};
use crate::placement::moves::CancelRebalance;
use levee_proto::api::*;
use levee_proto::{Epoch, NodeId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use uuid::Uuid;

/// The state may be older than what daemons have seen: an operator says so, or a daemon. `at_ms`: the proposer's clock,
/// milliseconds since 1970; it tells generations apart that begin with the same state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recover {
    pub at_ms: u64,
}

impl Recover {
    /// Begins a generation above one that a daemon has seen, which may have begun by a clock that was ahead.
    pub fn after(seen: &StateMark, now_ms: u64) -> Result<Recover, Problem> {
        if seen.generation < now_ms {
            return Ok(Recover { at_ms: now_ms });
        }
        // The time does not bound how many ids that generation has given out.
        let at_ms = seen.generation.saturating_add(RECOVERY_IDS / RECOVERY_IDS_PER_MS);
        if at_ms > (MAX_SEEN_ID - RECOVERY_IDS) / RECOVERY_IDS_PER_MS {
            return Err(invalid(format!("the daemon has seen generation {}, which is out of range", seen.generation)));
        }
        Ok(Recover { at_ms })
    }
}

impl Change for Recover {
    type Answer = ();
    const LEVEL: u32 = CALLERS;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if state.tables.cluster.is_none() {
            return Err(conflict("there is no cluster yet: nothing is to be recovered"));
        }
        state.begin_generation(self.at_ms, &Seen::default());
        Ok(())
    }
}

impl LastIds {
    /// Beyond everything that can have been given out, and that somebody has come across.
    fn leap(&mut self, seen: &Seen, generation: u64) {
        self.raise(seen);
        let leap = |id: &mut u64| *id = leaped(*id, generation);
        [&mut self.volume, &mut self.chunk, &mut self.replica].into_iter().for_each(leap);
        [&mut self.attachment, &mut self.group].into_iter().for_each(leap);
        [&mut self.node, &mut self.disk].into_iter().for_each(|id| *id = id.saturating_add(RECOVERY_NODES));
    }

    fn raise(&mut self, seen: &Seen) {
        self.volume = self.volume.max(seen.volume.0);
        self.chunk = self.chunk.max(seen.chunk.0);
        self.replica = self.replica.max(seen.replica.0);
        self.node = self.node.max(seen.node.map_or(0, |node| node.0));
        self.disk = self.disk.max(seen.disks.values().map(|disk| disk.0).max().unwrap_or(0));
    }

    /// Whether all that was come across can have been given out.
    fn covers(&self, seen: &Seen) -> bool {
        let mut raised = self.clone();
        raised.raise(seen);
        raised == *self
    }
}

/// Beyond what can have been given out since the state was the newest, also in generations that began with this very
/// state: they differ in their times, and fewer ids are given out than time passes. Where a clock was set back, a leap
/// has to do.
fn leaped(number: u64, generation: u64) -> u64 {
    let by_time = generation.saturating_mul(RECOVERY_IDS_PER_MS);
    if by_time > number { by_time } else { number.saturating_add(RECOVERY_IDS) }
}

pub(crate) fn validate_seen(seen: &Seen) -> Result<(), Problem> {
    let disks = seen.disks.values().map(|disk| disk.0);
    let small = disks.chain(seen.node.map(|node| node.0)).all(|id| id <= MAX_SEEN_SMALL_ID);
    if !small || [seen.volume.0, seen.chunk.0, seen.replica.0].iter().any(|id| *id > MAX_SEEN_ID) {
        return Err(invalid("the daemon has come across ids that nobody can have given out"));
    }
    Ok(())
}

impl State {
    /// Which of the states that daemons have seen this one goes on from: see [`StateMark`].
    pub fn generation(&self) -> u64 {
        self.tables.recovery.generation
    }

    /// Whether the daemon knows of a state that this one does not go on from, `applied` being the log that this one has
    /// applied.
    pub fn is_older_than(&self, seen: &StateMark, applied: u64) -> bool {
        self.tables.cluster.is_some() && *seen > StateMark { generation: self.generation(), applied }
    }

    /// Whether a daemon has come across ids that this state has not given out.
    pub fn lacks_ids_of(&self, seen: &Seen) -> bool {
        !self.tables.last.covers(seen)
    }

    /// A daemon registers: what it has come across is never given out again, and begins a generation if it was not
    /// given out by this state.
    pub(crate) fn heed(&mut self, seen: &Seen, name: &str) {
        if self.tables.last.covers(seen) {
            return;
        }
        let text = "has copies or ids that the meta servers do not know: their state is outdated";
        self.note(EventKind::Node, Severity::Error, name, text);
        self.begin_generation(self.clock_ms(), seen);
    }

    fn begin_generation(&mut self, at_ms: u64, seen: &Seen) {
        let before = self.tables.last.chunk;
        let generation = at_ms.max(self.generation() + 1);
        self.tables.last.leap(seen, generation);
        if self.level() >= HISTORIES {
            let in_use = self.tables.disks.iter().filter(|(_, disk)| disk.death.is_none());
            self.tables.recovery.expected.extend(in_use.map(|(id, _)| *id));
            let imports = self.jobs().filter(|(_, job)| job.kind == JobKind::Import);
            self.tables.recovery.imports = imports.map(|(id, _)| id).collect();
        }
        let recovery = &mut self.tables.recovery;
        recovery.generation = generation;
        recovery.gaps.push((before + 1, self.tables.last.chunk));
        recovery.forget_reports();
        recovery.accepted.clear();
        (recovery.waiting, recovery.second_round) = (true, false);
        recovery.awaited = self.tables.nodes.keys().copied().collect();
        for node in self.tables.nodes.values_mut() {
            // A daemon that has seen this number with something else must not take it for the same.
            node.revision = leaped(node.revision, generation);
        }
        let groups: Vec<u64> = self.tables.groups.keys().copied().collect();
        groups.into_iter().for_each(|group| self.give_up_group(group));
        let cancelled = CancelRebalance.apply(self);
        debug_assert!(cancelled.is_ok());
        self.cancel_local_moves();
        self.suspend_replication(None, "the meta servers were recovered from an older state");
        let volumes: Vec<VolumeId> = self.tables.volumes.iter().map(|(id, _)| *id).collect();
        for id in volumes {
            self.forget_reservation(id);
            self.suspend_initiators(id);
            // Chunks return or are restarted with other replicas than it covers.
            self.update_volume(id, |volume| volume.baseline = None);
            self.leap_epoch(id);
        }
        self.doubt_all_volumes();
        let text = "the meta servers' state may be outdated: volumes stay offline until all nodes report their disks";
        self.note(EventKind::Cluster, Severity::Warning, "cluster", text);
    }

    pub(super) fn leap_epoch(&mut self, id: VolumeId) {
        // Other ones than a generation had that began with the same state a while ago: also those that nobody reports.
        let by_time = self.tables.recovery.generation / RECOVERY_EPOCH_MS % RECOVERY_EPOCHS;
        let leap = u32::try_from(RECOVERY_EPOCHS + by_time * OPENS_IN_EPOCH_MS).expect("few");
        self.update_volume(id, |volume| volume.epoch = Epoch(volume.epoch.0.saturating_add(leap).min(Epoch::MAX.0)));
        self.reattach(id);
    }

    /// A node that comes while volumes wait is waited for as well.
    pub(crate) fn await_node(&mut self, node: NodeId) {
        let recovery = &mut self.tables.recovery;
        if !recovery.waiting {
            return;
        }
        recovery.awaited.insert(node);
        if let Some((expected, node)) = recovery.expected_nodes.as_mut().zip(self.tables.nodes.get(&node)) {
            expected.names.remove(&node.name);
        }
    }

    /// Whether volumes stay offline because nodes may hold what the state does not know.
    pub fn is_recovering(&self) -> bool {
        self.tables.recovery.waiting
    }

    /// Whether a process other than the node's registered one may have started in the lost part. It must then register
    /// again instead of stopping.
    pub fn may_have_lost_process(&self, id: NodeId, incarnation: Uuid) -> bool {
        let Some(node) = self.node(id).filter(|node| !node.retired.contains(&incarnation)) else { return false };
        // A full list may have dropped it.
        let knows_all = node.retired.len() < MAX_RETIRED_INCARNATIONS;
        self.generation() > 0 && (knows_all || self.tables.recovery.awaited.contains(&id))
    }

    /// What is left to do since a generation began.
    pub fn recovery_info(&self) -> RecoveryInfo {
        let recovery = &self.tables.recovery;
        let held: BTreeSet<VolumeId> = recovery.lost.keys().chain(recovery.blocked.keys()).copied().collect();
        let awaited = recovery.awaited.iter().filter(|node| self.is_awaited(**node));
        let mut awaited: Vec<String> = awaited.map(|node| self.node_name(*node)).collect();
        let named: Vec<String> = recovery.unregistered().filter(|name| !awaited.contains(name)).cloned().collect();
        awaited.extend(named);
        let mut clones = self.held_clones();
        let with_clones =
            |held: HeldVolume| HeldVolume { clones: clones.remove(&held.volume).unwrap_or_default(), ..held };
        RecoveryInfo {
            generation: recovery.generation,
            awaited,
            needs_confirmation: recovery.needs_confirmation(),
            held: held.into_iter().filter_map(|id| self.held_volume(id)).map(with_clones).collect(),
            unknown_replicas: recovery.unknown.len() as u64,
        }
    }
}
