//! Steps of a gateway whose chunk is in doubt: fence, reconcile, adopt, serve.

use crate::check::Invariant;
use crate::gateway::{Gateway, Stage, View, decide, is_quorum, is_witness};
use crate::order::{Blocks, Set};
use crate::quorum::Quorum;
use crate::replica::Answer;
use crate::rules::Rule;
use crate::steps::Step;
use crate::world::{Setup, World};

impl World {
    /// Whether a request of the gateway is taken by the node.
    pub fn reaches(&self, g: usize, i: usize, setup: &Setup) -> bool {
        self.nodes[i].replica.admits(self.gateways[g].epoch, setup.rules)
    }

    pub fn steps_in_doubt(&self, g: usize, setup: &Setup, out: &mut Vec<Step>) {
        let gateway = &self.gateways[g];
        if self.attempt(g, setup).is_some() {
            out.push(Step::Reconcile { g });
        }
        for (i, node) in self.nodes.iter().enumerate() {
            let view = &node.views[g];
            if !view.member {
                continue;
            }
            if view.answer.is_none() && node.replica.fence <= gateway.epoch {
                out.push(Step::Fence { g, i });
            }
            if view.answer.is_some() && (!node.replica.awake || node.replica.must_report(setup.rules)) {
                out.push(Step::Distrust { g, i });
            }
            if self.may_decide_alone(g, i, setup) {
                out.push(Step::DecideAlone { g, i });
            }
            if !view.in_attempt {
                continue;
            }
            if self.left.losses > 0 {
                out.push(Step::Lose { g, i });
            }
            if self.reaches(g, i, setup) {
                let left = (0..setup.bounds.blocks).filter(|b| !view.placed.has(*b));
                out.extend(left.clone().map(|block| Step::Place { g, i, block }));
                let early = !setup.rules.on(Rule::AdoptWhenHeld) && left.count() == 0;
                if early && node.replica.adopted != gateway.epoch {
                    out.push(Step::Adopt { g, i });
                }
            }
        }
    }

    /// The members that an attempt to reconcile would take, and whether it needs no listing. `None`: it cannot begin.
    fn attempt(&self, g: usize, setup: &Setup) -> Option<bool> {
        let Setup { bounds, rules, .. } = setup;
        let gateway = &self.gateways[g];
        if gateway.target.is_some() && self.meets_quorum(g, |view| view.in_attempt) {
            return None;
        }
        let answered = || self.members(g).filter(|n| n.views[g].answer.is_some());
        let can_adopt = gateway.quorum.can_adopt(self.members_that(g, |view| view.answer.is_some()), bounds);
        if !can_adopt || !self.can_decide(g, setup) {
            return None;
        }
        let is_witness = |view: &View| view.answer.is_some_and(|a| is_witness(&a, *rules));
        if self.meets_quorum(g, is_witness) && self.witnesses_agree(g, setup) {
            return Some(true);
        }
        let listed = answered().all(|n| n.replica.admits(gateway.epoch, *rules));
        listed.then_some(false)
    }

    fn can_decide(&self, g: usize, setup: &Setup) -> bool {
        let members = self.members(g).map(|n| (n.views[g].sole, n.views[g].answer));
        is_quorum(members, self.gateways[g].config, self.gateways[g].quorum, setup.rules)
    }

    /// Whether the witnesses' answers are still valid, all the same, and of replicas that exist.
    fn witnesses_agree(&self, g: usize, setup: &Setup) -> bool {
        let mut witnesses = self.members(g).filter_map(|n| n.views[g].answer).filter(|a| is_witness(a, setup.rules));
        !self.gateways[g].touched && witnesses.next().is_some_and(|first| first.exists && witnesses.all(|a| a == first))
    }

    /// Whether the member holds a state that can be decided, and no second holder is needed.
    fn may_decide_alone(&self, g: usize, i: usize, setup: &Setup) -> bool {
        let (gateway, view) = (&self.gateways[g], &self.nodes[i].views[g]);
        let needs_no_listing = || {
            gateway.target.is_none()
                && view.answer.is_some_and(|a| is_witness(&a, setup.rules))
                && self.witnesses_agree(g, setup)
                && self.can_decide(g, setup)
        };
        gateway.quorum.lets_one_adopt(&setup.bounds) && (view.is_holder() || needs_no_listing())
    }

    /// The member's state stands for this epoch. The others are caught up with it.
    pub fn decide_alone(&mut self, g: usize, i: usize, setup: &Setup) {
        let answer = self.nodes[i].views[g].answer;
        self.gateways[g].target = self.gateways[g].target.or(answer.map(|a| a.entries));
        self.nodes.iter_mut().enumerate().for_each(|(j, n)| n.views[g].in_attempt = j == i);
        self.decided(g, setup);
    }

    /// Decides at once if all answers are equal; else lists the members and begins to bring them to one state.
    pub fn reconcile(&mut self, g: usize, setup: &Setup) {
        if self.attempt(g, setup) == Some(true) {
            let equal = self.members(g).filter_map(|n| n.views[g].answer).find(|a| is_witness(a, setup.rules));
            self.nodes.iter_mut().for_each(|n| {
                let view = &mut n.views[g];
                view.in_attempt = view.answer.is_some_and(|a| is_witness(&a, setup.rules));
            });
            self.gateways[g].target = equal.map(|a| a.entries);
            return self.decided(g, setup);
        }
        for node in self.nodes.iter_mut().filter(|n| n.views[g].answer.is_some()) {
            if !node.replica.exists {
                node.replica.create();
            }
            node.views[g].in_attempt = true;
        }
        let listed: Vec<Answer> =
            self.nodes.iter().filter(|n| n.views[g].in_attempt).map(|n| n.replica.answer()).collect();
        let target = decide(listed.iter(), setup.rules);
        for node in self.nodes.iter_mut().filter(|n| n.views[g].in_attempt) {
            node.views[g].placed = same(&node.replica.entries, &target);
        }
        self.gateways[g].target = Some(target);
        self.decide_if_held(g, setup);
    }

    /// Brings one block of a member to the wanted state.
    pub fn place(&mut self, g: usize, i: usize, block: u8, setup: &Setup) {
        let gateway = &mut self.gateways[g];
        gateway.touched = true;
        let Some(target) = gateway.target else { return };
        let node = &mut self.nodes[i];
        node.replica.repair(gateway.epoch, block, target[usize::from(block)], setup.rules);
        node.views[g].placed.add(block);
        self.decide_if_held(g, setup);
    }

    /// When a write quorum durably holds the state, it stands for this epoch.
    fn decide_if_held(&mut self, g: usize, setup: &Setup) {
        if !self.meets_quorum(g, View::is_holder) {
            return;
        }
        self.nodes.iter_mut().for_each(|n| n.views[g].in_attempt = n.views[g].is_holder());
        self.decided(g, setup);
    }

    /// Those in the attempt hold the state, and are to adopt it; the others are caught up with them.
    fn decided(&mut self, g: usize, setup: &Setup) {
        self.gateways[g].stage = Stage::Adopting;
        self.gateways[g].touched = false;
        let epoch = self.gateways[g].epoch;
        for node in self.nodes.iter_mut().filter(|n| n.views[g].member) {
            let view = &mut node.views[g];
            let adopt = node.replica.adopted != epoch;
            *view = match view.in_attempt {
                true => View { live: true, made: true, adopt, ..view.reset() },
                false if setup.rules.on(Rule::ReconcileLatecomers) => view.unknown(),
                false => View { adopt: true, ..view.reset() },
            };
        }
        self.serve_if_adopted(g, setup);
    }

    pub fn adopt(&mut self, g: usize, i: usize, setup: &Setup) {
        let gateway = &self.gateways[g];
        let node = &mut self.nodes[i];
        // Without the refusal, a replica does not keep track of what it has reported.
        node.replica.unreported = node.replica.must_report(setup.rules) && setup.rules.on(Rule::ClearListedDamage);
        node.replica.adopt(gateway.epoch);
        if gateway.is_decided() {
            node.views[g].adopt = false;
            self.serve_if_adopted(g, setup);
        }
    }

    /// Serves the chunk once enough members are current.
    pub fn serve_if_adopted(&mut self, g: usize, setup: &Setup) {
        let is_current = |view: &View| view.live && view.is_current();
        let quorum = if setup.rules.on(Rule::ServeWhenAdopted) { self.gateways[g].quorum } else { Quorum::Any(1) };
        let is_early = !setup.rules.on(Rule::ServeAfterRecord) && self.awaits_record_of(g, is_current);
        let enough = quorum.is_met_by(self.members_that(g, is_current)) || is_early;
        if self.gateways[g].stage == Stage::Adopting && enough {
            self.gateways[g].stage = Stage::Served;
            let base = self.gateways[g].target.take().unwrap_or_default();
            self.promise(g, base);
        }
    }

    /// From now on readers see what was adopted: the newest acknowledged state, or a write that was pending.
    fn promise(&mut self, g: usize, base: Blocks) {
        let epoch = self.gateways[g].epoch;
        if epoch <= self.spec.served {
            return;
        }
        for (truth, adopted) in self.spec.truth.iter_mut().zip(&base) {
            let pending = adopted.seq > truth.seq && adopted.seq.epoch() == self.spec.served;
            if adopted.value() != truth.value() && !pending {
                let revived = adopted.seq > truth.seq;
                self.broken = Some(if revived { Invariant::I4 } else { Invariant::I1 });
            }
            // A tombstone that was dropped is still the newest state.
            let is_dropped = adopted.value() == truth.value() && adopted.seq < truth.seq;
            *truth = if is_dropped { *truth } else { *adopted };
        }
        self.spec.served = epoch;
        self.spec.effective.extend(base);
    }

    /// A new process opens the volume: a new epoch, and the map as it is now.
    pub fn open(&mut self, setup: &Setup) {
        if setup.rules.on(Rule::EpochPerIncarnation) {
            self.meta.epoch += 1;
        }
        self.meta.incarnations += 1;
        let quorum = self.meta.quorum.at_takeover(&setup.bounds, setup.rules);
        self.gateways.push(Gateway::new(&self.meta, quorum));
        for node in &mut self.nodes {
            node.views.push(View { sole: node.sole, ..View::of_member(node.member) });
        }
    }
}

fn same(a: &Blocks, b: &Blocks) -> Set {
    let mut same = Set::default();
    (0..a.len()).filter(|i| a[*i] == b[*i]).for_each(|i| same.add(i as u8));
    same
}
