//! The cluster as this member sees it: what is decided, and what is reported.

use super::own_state::{ClockStatus, KeyReport};
use crate::Moment;
use crate::observed::reports::Observed;
use crate::policy::Policy;
use levee_meta_state::State;
use levee_proto::api::*;
use levee_proto::{NodeId, VolumeId};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

/// What it is derived from.
pub struct View<'a> {
    pub state: &'a State,
    pub observed: &'a Observed,
    pub policy: Policy,
    pub now: Moment,
    /// Milliseconds since 1970.
    pub now_ms: u64,
    /// Whether `now_ms` can be trusted, and which clocks differ from it.
    pub clock: ClockStatus,
    /// Why repair is suspended, if it is.
    pub held: Option<&'a str>,
    /// The volumes that do not fail over any more.
    pub held_failovers: Vec<VolumeId>,
    /// The projects whose key provider fails, and why.
    pub key_problems: BTreeMap<String, String>,
    /// The other members whose key providers fail.
    pub member_key_problems: BTreeMap<u64, KeyReport>,
    /// Copies on each node's disks, once somebody has asked.
    copies: OnceCell<BTreeMap<NodeId, u64>>,
    /// What is known of nodes beside their states: each takes a look at all others.
    nodes: OnceCell<BTreeMap<NodeId, (NodeCondition, Option<String>)>>,
    /// The dead nodes, once somebody has asked.
    pub(super) dead: OnceCell<BTreeSet<NodeId>>,
}

impl<'a> View<'a> {
    /// `now_ms`: milliseconds since 1970.
    pub fn new(state: &'a State, observed: &'a Observed, policy: Policy, now: Moment, now_ms: u64) -> View<'a> {
        View {
            state,
            observed,
            policy,
            now,
            now_ms,
            clock: ClockStatus::default(),
            held: None,
            held_failovers: Vec::new(),
            key_problems: BTreeMap::new(),
            member_key_problems: BTreeMap::new(),
            copies: OnceCell::new(),
            nodes: OnceCell::new(),
            dead: OnceCell::new(),
        }
    }

    /// What is known of the node beside its state.
    pub fn condition_of(&self, node: NodeId) -> &(NodeCondition, Option<String>) {
        let all = self.nodes.get_or_init(|| {
            let of = |id| (id, self.observed.condition(id, self.now));
            self.state.node_ids().map(of).collect()
        });
        all.get(&node).unwrap_or(&(NodeCondition::Fine, None))
    }

    /// Copies on all of the node's disks.
    pub fn held_by(&self, node: NodeId) -> u64 {
        let copies = self.copies.get_or_init(|| {
            let mut copies = BTreeMap::new();
            self.state.disks().for_each(|(_, disk)| *copies.entry(disk.node).or_default() += disk.needed());
            copies
        });
        copies.get(&node).copied().unwrap_or(0)
    }

    /// The node's name, or its number if it is unknown.
    pub fn name(&self, node: NodeId) -> String {
        self.state.node_name(node)
    }

    /// What the node's daemon runs: as refused by this leader, else as registered.
    pub fn software(&self, node: NodeId) -> Option<&'a Software> {
        match self.observed.outdated.get(&node) {
            Some(outdated) => outdated.software.as_ref(),
            None => self.state.node(node)?.software.as_ref(),
        }
    }

    pub fn is_up(&self, node: NodeId) -> bool {
        self.observed.node_state(node, self.now) == NodeState::Up
    }

    /// Whether nothing is heard of it, and not only because this leader is new.
    pub fn is_down(&self, node: NodeId) -> bool {
        self.observed.node_state(node, self.now) == NodeState::Down
    }

    /// Whether its daemon is refused as too old, but still runs, and so serves its guests.
    pub fn runs_outdated(&self, node: NodeId) -> bool {
        self.observed.since_refusal(node, self.now).is_some_and(|age| age < self.observed.down_after())
    }

    /// Whether it was shut down gracefully. An earlier leader may have heard it.
    pub fn is_stopped(&self, node: NodeId) -> bool {
        let key = || ConditionKey { kind: EventKind::Node, subject: self.name(node), word: ConditionWord::Stopped };
        self.observed.is_stopped(node) || (!self.observed.is_heard(node) && self.state.told_since(&key()).is_some())
    }

    pub fn is_maintained(&self, node: NodeId) -> bool {
        self.state.node_is_maintained(node, self.now_ms)
    }
}
