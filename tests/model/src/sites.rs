//! Two sites: a small model of roles, terms and recovery points.
//!
//! A group has two blocks, which are written in turn. Each site is a reliable register; the other models cover that.
//! A transfer may stop after any block. `epochs` limits the promotions, and the budget for `changes` the points.

use crate::bounds::Bounds;
use crate::check::Invariant;
use crate::rules::{Rule, Rules};
use stateright::{Model, Property};
use std::collections::BTreeSet;
use std::fmt;

/// The number of the last write to each block.
type Data = [u8; 2];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Role {
    Primary,
    Demoted,
    Standby,
    Superseded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Point {
    id: u8,
    term: u8,
    is_final: bool,
    data: Data,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Site {
    role: Role,
    term: u8,
    data: Data,
    /// Oldest first.
    points: Vec<Point>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Transfer {
    to: usize,
    point: Point,
    base: Option<Point>,
    blocks_sent: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    sites: [Site; 2],
    transfer: Option<Transfer>,
    writes: u8,
    points: u8,
    promotions: u8,
    /// Every content that a guest has seen.
    seen: BTreeSet<Data>,
    /// Contents that have reached the other site, or a snapshot that the operator sees.
    kept: BTreeSet<Data>,
    pub broken: Option<Invariant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Write,
    TakePoint,
    BeginTransfer,
    ReceiveBlock,
    Commit,
    DropOldPoints,
    LearnTerm,
    Demote,
    Promote,
    PromoteByForce,
    Rejoin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    site: usize,
    action: Action,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "site {}: {:?}", ["A", "B"][self.site], self.action)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Sites {
    pub bounds: Bounds,
    pub rules: Rules,
}

impl State {
    fn require(&mut self, holds: bool, invariant: Invariant) {
        self.broken = self.broken.or((!holds).then_some(invariant));
    }

    fn shared(&self, site: usize) -> Option<Point> {
        self.sites[site].points.iter().rfind(|point| self.sites[1 - site].points.contains(point)).copied()
    }

    fn take_point(&mut self, site: usize, is_final: bool) {
        self.points += 1;
        let Site { term, data, .. } = self.sites[site];
        self.sites[site].points.push(Point { id: self.points, term, is_final, data });
    }

    /// From now on, transfers overwrite the site's data.
    fn follow(&mut self, site: usize) {
        self.require(self.kept.contains(&self.sites[site].data), Invariant::I14);
        self.sites[site].role = Role::Standby;
    }
}

impl Sites {
    fn is_possible(&self, state: &State, Step { site, action }: Step) -> bool {
        let (own, other, budget) = (&state.sites[site], &state.sites[1 - site], self.bounds.budget);
        let sends = matches!(own.role, Role::Primary | Role::Demoted);
        let received = state.transfer.filter(|transfer| transfer.to == site).map(|transfer| transfer.blocks_sent);
        let may_promote = state.promotions < self.bounds.epochs && own.role != Role::Primary && !own.points.is_empty();
        let is_final =
            |point: &Point| point.is_final && point.term == own.term || !self.rules.on(Rule::FinalPointFirst);
        match action {
            Action::Write => {
                let is_closed = own.role == Role::Demoted && self.rules.on(Rule::DemotedIsClosed);
                state.writes < budget.writes && own.role != Role::Standby && !is_closed
            }
            Action::TakePoint => own.role == Role::Primary && state.points < budget.changes,
            Action::BeginTransfer => {
                let has_news = own.points.last().is_some_and(|point| !other.points.contains(point));
                sends && other.role == Role::Standby && other.term == own.term && has_news
            }
            Action::ReceiveBlock => received.is_some_and(|blocks| blocks < 2),
            Action::Commit => received == Some(2),
            Action::DropOldPoints => sends || own.role == Role::Standby && received.is_none(),
            Action::LearnTerm => other.term > own.term,
            Action::Demote => own.role == Role::Primary,
            Action::Promote => {
                // A forced promotion of the demoted site undoes its demotion.
                let is_undone = other.term > own.term && self.rules.on(Rule::PromotionAsksPeer);
                may_promote && own.role == Role::Standby && own.points.last().is_some_and(is_final) && !is_undone
            }
            Action::PromoteByForce => may_promote,
            Action::Rejoin => own.role == Role::Superseded,
        }
    }

    fn take(&self, state: &mut State, Step { site, action }: Step) {
        match action {
            Action::Write => {
                state.writes += 1;
                state.sites[site].data[usize::from(state.writes % 2)] = state.writes;
                state.seen.insert(state.sites[site].data);
            }
            Action::TakePoint => state.take_point(site, false),
            Action::BeginTransfer => self.begin_transfer(state, site),
            Action::ReceiveBlock | Action::Commit => receive(state, site),
            Action::DropOldPoints => {
                let first = state.shared(site).map_or(0, |point| point.id);
                state.sites[site].points.retain(|point| point.id >= first);
            }
            Action::LearnTerm => self.learn_term(state, site),
            Action::Demote => {
                state.sites[site].role = Role::Demoted;
                state.take_point(site, true);
            }
            Action::Promote | Action::PromoteByForce => self.promote(state, site, action == Action::Promote),
            Action::Rejoin => {
                if self.rules.on(Rule::RejoinKeepsData) {
                    state.take_point(site, false);
                    state.kept.insert(state.sites[site].data);
                }
                state.follow(site);
            }
        }
    }

    fn begin_transfer(&self, state: &mut State, from: usize) {
        let (to, base) = (1 - from, state.shared(from));
        if let Some(base) = base.filter(|_| self.rules.on(Rule::TransferFromBase)) {
            state.sites[to].data = base.data;
        }
        state.transfer =
            state.sites[from].points.last().map(|point| Transfer { to, point: *point, base, blocks_sent: 0 });
    }

    fn learn_term(&self, state: &mut State, site: usize) {
        state.sites[site].term = state.sites[1 - site].term;
        let has_arrived = state.shared(site).as_ref() == state.sites[site].points.last();
        match state.sites[site].role {
            Role::Demoted if has_arrived || !self.rules.on(Rule::FollowAfterFinal) => state.follow(site),
            Role::Demoted | Role::Primary => state.sites[site].role = Role::Superseded,
            Role::Standby | Role::Superseded => {}
        }
    }

    fn promote(&self, state: &mut State, site: usize, is_planned: bool) {
        if self.rules.on(Rule::PromotionFences) {
            state.transfer = state.transfer.filter(|transfer| transfer.to != site);
        }
        let own = &mut state.sites[site];
        let rewinds = own.role == Role::Standby && self.rules.on(Rule::PromoteToPoint);
        own.data = own.points.last().filter(|_| rewinds).map_or(own.data, |point| point.data);
        // Site A has the odd terms.
        own.term += if usize::from(own.term % 2) == site { 1 } else { 2 };
        (own.role, state.promotions) = (Role::Primary, state.promotions + 1);
        let (own, other) = (&state.sites[site], &state.sites[1 - site]);
        state.require(!is_planned || own.data == other.data, Invariant::I14);
    }
}

fn receive(state: &mut State, site: usize) {
    let Some(Transfer { point, base, blocks_sent: block, .. }) = state.transfer else { return };
    if block == 2 {
        state.require(state.sites[site].data == point.data, Invariant::I13);
        state.sites[site].points.push(point);
        state.kept.insert(point.data);
    } else if base.is_none_or(|base| base.data[block] != point.data[block]) {
        state.sites[site].data[block] = point.data[block];
    }
    state.transfer = state.transfer.filter(|_| block < 2).map(|open| Transfer { blocks_sent: block + 1, ..open });
}

impl Model for Sites {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let site = |role| Site { role, term: 1, data: [0; 2], points: Vec::new() };
        let (sites, empty) = ([site(Role::Primary), site(Role::Standby)], BTreeSet::from([[0; 2]]));
        let (seen, kept) = (empty.clone(), empty);
        vec![State { sites, transfer: None, writes: 0, points: 0, promotions: 0, seen, kept, broken: None }]
    }

    fn actions(&self, state: &State, out: &mut Vec<Step>) {
        use Action::*;
        let data = [Write, TakePoint, BeginTransfer, ReceiveBlock, Commit, DropOldPoints];
        let actions = data.into_iter().chain([LearnTerm, Demote, Promote, PromoteByForce, Rejoin]);
        let steps = actions.flat_map(|action| [0, 1].map(|site| Step { site, action }));
        out.extend(steps.filter(|step| state.broken.is_none() && self.is_possible(state, *step)));
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut next = last.clone();
        self.take(&mut next, step);
        let are_whole = next.sites.iter().all(|site| site.role == Role::Standby || next.seen.contains(&site.data));
        next.require(are_whole, Invariant::I13);
        (next != *last).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Sites>> {
        vec![
            Property::always(crate::explore::SAFE, |_, state: &State| state.broken.is_none()),
            Property::sometimes("both sites are primaries", |_, state: &State| {
                state.sites.iter().all(|site| site.role == Role::Primary)
            }),
            Property::sometimes("a failback builds on a shared point", |_, state: &State| {
                state.transfer.is_some_and(|transfer| transfer.to == 0 && transfer.base.is_some())
            }),
        ]
    }
}
