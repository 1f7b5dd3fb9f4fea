//! A read through a gateway that is being replaced, while its successor writes the same block.
//!
//! The old gateway may also have asked to replace a member, or to free the chunk, and may never learn the outcome.

use crate::bounds::Bounds;
use crate::check::Invariant;
use crate::order::Set;
use crate::rules::{Rule, Rules};
use stateright::{Model, Property};

pub struct Reads {
    pub bounds: Bounds,
    pub rules: Rules,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Successor {
    Absent,
    Opened,
    Serving,
    HasWritten,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Read {
    /// The successor's write had completed when the read began.
    is_outdated: bool,
    /// Members that have accepted the old epoch since then.
    accepted: Set,
    is_confirmed_by_meta: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// The chunk's members according to the meta server. Empty: the chunk was freed.
    committed: Set,
    /// Those that the old gateway knows, and those that it has asked for.
    known: Set,
    requested: Option<Set>,
    has_changed: bool,
    fenced: Set,
    successor: Successor,
    read: Option<Read>,
    has_read: bool,
    pub broken: Option<Invariant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    RequestReplacement,
    RequestFree,
    CommitChange,
    LearnOutcome,
    OpenSuccessor,
    Fence(u8),
    FinishTakeover,
    SuccessorWrites,
    BeginRead,
    MemberAccepts(u8),
    MetaConfirms,
    CompleteRead,
}

impl std::fmt::Display for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Step::Fence(node) => return write!(f, "the successor fences node {node}"),
            Step::MemberAccepts(node) => return write!(f, "node {node} accepts the old epoch"),
            Step::RequestReplacement => "the old gateway asks to replace node 0",
            Step::RequestFree => "the old gateway asks to free the chunk",
            Step::CommitChange => "the meta server commits the change",
            Step::LearnOutcome => "the old gateway learns of the commit",
            Step::OpenSuccessor => "the successor gets its epoch",
            Step::FinishTakeover => "the successor serves the chunk",
            Step::SuccessorWrites => "the successor completes a write",
            Step::BeginRead => "the old gateway begins a read",
            Step::MetaConfirms => "the meta server confirms the old epoch",
            Step::CompleteRead => "the old gateway completes the read",
        })
    }
}

fn count(set: Set) -> usize {
    set.iter().count()
}

impl Reads {
    fn is_possible(&self, state: &State, step: Step) -> bool {
        match step {
            Step::RequestReplacement | Step::RequestFree => !state.has_changed,
            Step::CommitChange => state.requested.is_some() && state.successor == Successor::Absent,
            Step::LearnOutcome => state.requested == Some(state.committed),
            Step::OpenSuccessor => state.successor == Successor::Absent,
            Step::Fence(node) => state.successor >= Successor::Opened && state.committed.has(node),
            Step::FinishTakeover => {
                state.successor == Successor::Opened && count(state.committed) - count(state.fenced) < self.bounds.min
            }
            Step::SuccessorWrites => state.successor == Successor::Serving,
            Step::BeginRead => state.read.is_none() && !state.has_read,
            Step::MemberAccepts(node) => state.read.is_some() && state.known.has(node) && !state.fenced.has(node),
            Step::MetaConfirms => state.read.is_some() && state.successor == Successor::Absent,
            Step::CompleteRead => state.read.is_some_and(|read| self.may_complete(state, read)),
        }
    }

    fn may_complete(&self, state: &State, read: Read) -> bool {
        let accepted = read.accepted.and(state.known);
        if !self.rules.on(Rule::ConfirmReads) {
            return !accepted.is_empty() || state.known.is_empty();
        }
        let allows_change = match state.requested {
            None => true,
            Some(members) if members.is_empty() => !self.rules.on(Rule::ConfirmFreedByMeta),
            Some(members) => {
                let kept = members.and(state.known);
                accepted.and(kept) == kept || !self.rules.on(Rule::ConfirmByKept)
            }
        };
        read.is_confirmed_by_meta || count(accepted) >= self.bounds.min && allows_change
    }

    fn take(&self, state: &mut State, step: Step) {
        match step {
            Step::RequestReplacement => {
                let mut members = state.known;
                members.remove(0);
                members.add(self.bounds.copies as u8);
                (state.requested, state.has_changed) = (Some(members), true);
            }
            Step::RequestFree => (state.requested, state.has_changed) = (Some(Set(0)), true),
            Step::CommitChange => state.committed = state.requested.unwrap_or(state.committed),
            Step::LearnOutcome => (state.known, state.requested) = (state.committed, None),
            Step::OpenSuccessor => state.successor = Successor::Opened,
            Step::Fence(node) => state.fenced.add(node),
            Step::FinishTakeover => state.successor = Successor::Serving,
            Step::SuccessorWrites => state.successor = Successor::HasWritten,
            Step::BeginRead => {
                let is_outdated = state.successor == Successor::HasWritten;
                state.read = Some(Read { is_outdated, accepted: Set(0), is_confirmed_by_meta: false });
            }
            Step::MemberAccepts(node) => state.read.iter_mut().for_each(|read| read.accepted.add(node)),
            Step::MetaConfirms => state.read.iter_mut().for_each(|read| read.is_confirmed_by_meta = true),
            Step::CompleteRead => {
                state.has_read = true;
                state.broken = state.read.take().filter(|read| read.is_outdated).map(|_| Invariant::I15);
            }
        }
    }
}

impl Model for Reads {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let members = Set((1 << self.bounds.copies) - 1);
        vec![State {
            committed: members,
            known: members,
            requested: None,
            has_changed: false,
            fenced: Set(0),
            successor: Successor::Absent,
            read: None,
            has_read: false,
            broken: None,
        }]
    }

    fn actions(&self, state: &State, out: &mut Vec<Step>) {
        use Step::*;
        let changes = [RequestReplacement, RequestFree, CommitChange, LearnOutcome];
        let others = [OpenSuccessor, FinishTakeover, SuccessorWrites, BeginRead, MetaConfirms, CompleteRead];
        let of_nodes = (0..=self.bounds.copies as u8).flat_map(|node| [Fence(node), MemberAccepts(node)]);
        out.extend(changes.into_iter().chain(others).chain(of_nodes).filter(|step| self.is_possible(state, *step)));
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut next = last.clone();
        self.take(&mut next, step);
        (next != *last).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Reads>> {
        vec![
            Property::always(crate::explore::SAFE, |_, state: &State| state.broken.is_none()),
            Property::sometimes("a read completes after the takeover has begun", |model: &Reads, state: &State| {
                !state.fenced.is_empty() && model.is_possible(state, Step::CompleteRead)
            }),
        ]
    }
}
