//! Steps that change a chunk's replica set, and those that a change of its write quorum shares with them.

use crate::gateway::{Change, Gateway, Stage, View};
use crate::quorum::Quorum;
use crate::rules::Rule;
use crate::steps::Step;
use crate::world::{Node, Setup, World};

/// Members that one change replaces, at most.
const MAX_REPLACED: u32 = 2;

impl World {
    pub fn steps_of_changes(&self, g: usize, setup: &Setup, out: &mut Vec<Step>) {
        let gateway = &self.gateways[g];
        match gateway.change {
            Change::None if gateway.stage == Stage::Served && self.left.changes > 0 => self.wishes(g, setup, out),
            Change::None => {}
            Change::Attesting if self.only_adds(g) || self.is_attested(g, setup) => out.push(Step::Ask { g }),
            Change::Attesting => {}
            Change::Sent => out.push(Step::Answer { g }),
            Change::Made | Change::Refused => out.push(Step::Learn { g }),
        }
    }

    /// Every change that only adds, or of which the members that are kept are current.
    fn wishes(&self, g: usize, setup: &Setup, out: &mut Vec<Step>) {
        let members = self.mask(|n| n.views[g].member);
        let free = self.mask(|n| !n.member && !n.retired && n.views.iter().all(|v| !v.member && !v.wanted));
        let current = self.mask(|n| n.views[g].live && n.views[g].is_current());
        for (drop, add) in
            (0..1 << self.nodes.len()).flat_map(|d: u8| (0..1 << self.nodes.len()).map(move |a: u8| (d, a)))
        {
            let kept = members & !drop;
            let size = (kept | add).count_ones() as usize;
            let asked = drop & !members == 0 && add & !free == 0 && drop | add != 0 && kept != 0;
            let sized = (setup.bounds.copies..=setup.bounds.copies + 1).contains(&size)
                && !matches!(self.gateways[g].quorum, Quorum::Any(min) if size < usize::from(min));
            let few = drop.count_ones() <= MAX_REPLACED && add.count_ones() <= MAX_REPLACED;
            let usable = drop == 0 || kept & !current == 0 || !setup.rules.on(Rule::KeptAreCurrent);
            if asked && sized && few && usable {
                out.push(Step::Attest { g, drop, add });
            }
        }
    }

    pub fn attest(&mut self, g: usize, drop: u8, add: u8) {
        self.left.changes -= 1;
        self.gateways[g].change = Change::Attesting;
        for (i, node) in self.nodes.iter_mut().enumerate() {
            let view = &mut node.views[g];
            view.wanted = (view.member && drop & (1 << i) == 0) || add & (1 << i) != 0;
        }
    }

    fn kept(&self, g: usize) -> impl Iterator<Item = &Node> {
        self.members(g).filter(move |n| n.views[g].wanted)
    }

    /// Such a change needs no attestation: every quorum of the new set contains one of the old.
    pub fn only_adds(&self, g: usize) -> bool {
        self.gateways[g].wanted_quorum.is_none() && self.members(g).all(|n| n.views[g].wanted)
    }

    /// Every acknowledged write is on every member that is kept, and every later one will be.
    fn is_attested(&self, g: usize, setup: &Setup) -> bool {
        let current = self.kept(g).all(|n| n.views[g].live && n.views[g].is_current());
        let answered = || self.gateways[g].ops.iter().filter(|op| op.answered);
        let have_all = self.kept(g).all(|n| !answered().any(|op| n.views[g].owes.has(op.name())));
        (current || !setup.rules.on(Rule::KeptAreCurrent)) && (have_all || !setup.rules.on(Rule::KeptHaveAll))
    }

    /// A member is lost. If it was to be kept and nothing was sent yet, the change is abandoned.
    pub fn give_up_attesting(&mut self, g: usize, lost: usize) {
        if self.gateways[g].change == Change::Attesting && self.nodes[lost].views[g].wanted {
            self.forget_change(g);
        }
    }

    fn forget_change(&mut self, g: usize) {
        self.gateways[g].change = Change::None;
        self.gateways[g].wanted_quorum = None;
        self.nodes.iter_mut().for_each(|n| n.views[g].wanted = false);
    }

    pub fn ask(&mut self, g: usize, setup: &Setup) {
        self.gateways[g].change = Change::Sent;
        self.serve_if_adopted(g, setup);
        self.settle_ops(g, setup);
    }

    /// The meta server's compare-and-set on epoch and config number.
    pub fn accepts(&self, g: usize, config: u8, setup: &Setup) -> bool {
        let newest = self.gateways[g].epoch == self.meta.epoch || !setup.rules.on(Rule::ChangeByCurrent);
        newest && config == self.meta.config
    }

    /// The meta server gets the request.
    pub fn answer_change(&mut self, g: usize, setup: &Setup) {
        let Gateway { config, wanted_quorum, .. } = self.gateways[g];
        let removes_sole = wanted_quorum.is_none() && self.nodes.iter().any(|n| n.sole && !n.views[g].wanted);
        if !self.accepts(g, config, setup) || (removes_sole && setup.rules.on(Rule::SoleStays)) {
            self.gateways[g].change = Change::Refused;
            return;
        }
        self.gateways[g].change = Change::Made;
        if let Some(quorum) = wanted_quorum {
            return self.record_quorum(g, quorum, |view| view.wanted, setup);
        }
        self.meta.config += 1;
        for node in &mut self.nodes {
            node.retired |= node.member && !node.views[g].wanted;
            node.member = node.views[g].wanted;
        }
    }

    /// The gateway hears what became of its request.
    pub fn learn(&mut self, g: usize, setup: &Setup) {
        match (self.gateways[g].change, self.gateways[g].wanted_quorum) {
            (Change::Made, Some(quorum)) => self.learn_quorum(g, quorum, setup),
            (Change::Made, None) => self.learn_members(g, setup),
            _ => {}
        }
        self.forget_change(g);
        self.serve_if_adopted(g, setup);
        self.settle_ops(g, setup);
    }

    fn learn_members(&mut self, g: usize, setup: &Setup) {
        self.gateways[g].config += 1;
        let mut newcomer = View::of_member(true).unknown();
        let open = self.gateways[g].ops.iter().filter(|op| op.answered);
        open.filter(|_| setup.rules.on(Rule::NewcomerMissesOpen)).for_each(|op| newcomer.dirty.add(op.block));
        for view in self.nodes.iter_mut().map(|n| &mut n.views[g]) {
            match (view.member, view.wanted) {
                (false, true) => *view = newcomer,
                (true, false) => *view = View::default(),
                _ => {}
            }
        }
    }
}
