//! A chunk's write quorum, and the steps that change it.
//!
//! A change is attested, requested and learnt like one of the replica set (see `change`). `View::wanted` marks the
//! attested members.

use crate::bounds::Bounds;
use crate::gateway::{Change, Stage, View};
use crate::order::Set;
use crate::rules::{Rule, Rules};
use crate::steps::Step;
use crate::world::{Setup, World};

/// The members that must have a write before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Quorum {
    Any(u8),
    /// The one member that is marked as `sole`. All others are recorded as behind.
    Only,
}

impl Quorum {
    pub fn first(bounds: &Bounds) -> Quorum {
        Quorum::Any(bounds.min as u8)
    }

    /// `members` yields, for each member, whether it is the sole one.
    pub fn is_met_by(self, mut members: impl Iterator<Item = bool>) -> bool {
        match self {
            Quorum::Any(min) => members.count() >= usize::from(min),
            Quorum::Only => members.any(|is_sole| is_sole),
        }
    }

    /// Whether a takeover may have a single holder adopt its decision.
    pub fn lets_one_adopt(self, bounds: &Bounds) -> bool {
        self == Quorum::Any(2) && bounds.copies == 2
    }

    /// Whether a takeover that reaches only these members can have its decision adopted.
    pub fn can_adopt(self, mut members: impl Iterator<Item = bool>, bounds: &Bounds) -> bool {
        if self.lets_one_adopt(bounds) { members.next().is_some() } else { self.is_met_by(members) }
    }

    /// The quorum that a new gateway uses.
    pub fn at_takeover(self, bounds: &Bounds, rules: Rules) -> Quorum {
        if self == Quorum::Only && !rules.on(Rule::TakeoverNeedsSole) { Quorum::first(bounds) } else { self }
    }
}

/// A second copy of a request whose outcome the gateway has learnt. It may reach the meta server at any time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Duplicate {
    pub config: u8,
    pub quorum: Quorum,
}

impl World {
    /// The gateway's members with some property, as [`Quorum::is_met_by`] takes them.
    pub fn members_that(&self, g: usize, is: impl Fn(&View) -> bool) -> impl Iterator<Item = bool> {
        self.members(g).map(move |n| &n.views[g]).filter(move |view| is(view)).map(|view| view.sole)
    }

    /// Whether the members with some property meet the quorum that the gateway knows.
    pub fn meets_quorum(&self, g: usize, is: impl Fn(&View) -> bool) -> bool {
        self.gateways[g].quorum.is_met_by(self.members_that(g, is))
    }

    /// Whether the gateway has asked to continue with one member, which has the property, and awaits the outcome.
    pub fn awaits_record_of(&self, g: usize, is: impl Fn(&View) -> bool) -> bool {
        let gateway = &self.gateways[g];
        gateway.wanted_quorum == Some(Quorum::Only)
            && gateway.change != Change::Attesting
            && self.members(g).any(|n| n.views[g].wanted && is(&n.views[g]))
    }

    pub fn steps_of_quorums(&self, g: usize, setup: &Setup, out: &mut Vec<Step>) {
        let gateway = &self.gateways[g];
        let accepted =
            (0..gateway.duplicates.len()).filter(|at| self.accepts(g, gateway.duplicates[*at].config, setup));
        out.extend(accepted.map(|at| Step::Duplicate { g, at }));
        if gateway.change != Change::None || self.left.quorums == 0 {
            return;
        }
        let current = self.mask(|n| {
            let view = &n.views[g];
            view.member && (view.live && view.is_current() || !setup.rules.on(Rule::KeptAreCurrent))
        });
        let sole = self.mask(|n| n.views[g].sole);
        for quorum in [Quorum::Only, Quorum::Any(1), Quorum::Any(2)] {
            let Some(count) = self.members_to_attest(g, quorum, setup) else { continue };
            let sets = (1..=current).filter(|set| set & !current == 0 && set.count_ones() == u32::from(count));
            let changes = sets.filter(|set| quorum != gateway.quorum || (quorum == Quorum::Only && *set != sole));
            out.extend(changes.map(|attested| Step::AttestQuorum { g, quorum, attested }));
        }
    }

    /// How many members meet a new quorum. `None`: the gateway cannot ask for it.
    fn members_to_attest(&self, g: usize, quorum: Quorum, setup: &Setup) -> Option<u8> {
        let gateway = &self.gateways[g];
        let Quorum::Any(min) = quorum else { return (setup.bounds.copies == 2).then_some(1) };
        let rule = if gateway.quorum == Quorum::Only { Rule::RestoreWhenAttested } else { Rule::RaiseWhenAttested };
        let is_possible = gateway.stage == Stage::Served && self.members(g).count() >= usize::from(min);
        is_possible.then_some(if setup.rules.on(rule) { min } else { 1 })
    }

    pub fn attest_quorum(&mut self, g: usize, quorum: Quorum, attested: u8) {
        self.left.quorums -= 1;
        self.gateways[g].change = Change::Attesting;
        self.gateways[g].wanted_quorum = Some(quorum);
        for (i, node) in (0..).zip(&mut self.nodes) {
            node.views[g].wanted = Set(attested).has(i);
        }
    }

    /// The meta server commits a quorum; `named` selects the member of [`Quorum::Only`].
    pub fn record_quorum(&mut self, g: usize, quorum: Quorum, named: impl Fn(&View) -> bool, setup: &Setup) {
        self.meta.quorum = quorum;
        self.meta.config += u8::from(setup.rules.on(Rule::QuorumRaisesConfig));
        for node in &mut self.nodes {
            node.sole = quorum == Quorum::Only && named(&node.views[g]);
        }
    }

    /// The gateway hears that its quorum was committed. A duplicate of the request is kept if it can have an effect.
    pub fn learn_quorum(&mut self, g: usize, quorum: Quorum, setup: &Setup) {
        let duplicate = Duplicate { config: self.gateways[g].config, quorum };
        let can_matter = self.accepts(g, duplicate.config, setup);
        let gateway = &mut self.gateways[g];
        for view in self.nodes.iter_mut().map(|n| &mut n.views[g]) {
            view.sole = quorum == Quorum::Only && view.wanted;
            if view.sole && can_matter {
                view.named_by.add(gateway.duplicates.len() as u8);
            }
        }
        gateway.duplicates.extend(can_matter.then_some(duplicate));
        gateway.quorum = quorum;
        gateway.config += u8::from(setup.rules.on(Rule::QuorumRaisesConfig));
    }

    pub fn deliver_duplicate(&mut self, g: usize, at: usize, setup: &Setup) {
        let quorum = self.gateways[g].duplicates[at].quorum;
        self.record_quorum(g, quorum, |view| view.named_by.has(at as u8), setup);
    }

    /// Whether a successor of the first gateway has completed a write that a member, which it never reached, lacks.
    pub fn has_failed_over(&self) -> bool {
        let is_unreached = self.nodes.iter().any(|n| n.member && n.replica.fence == 1);
        is_unreached && self.spec.truth.iter().any(|entry| entry.seq.epoch() > 1)
    }
}
