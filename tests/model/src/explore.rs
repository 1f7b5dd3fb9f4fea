//! Runs the checker over a scenario.

use crate::allocation::Allocation;
use crate::check::{self, Invariant};
use crate::explain::{Told, tell, tell_plainly};
use crate::packs::Packs;
use crate::reads::Reads;
use crate::rules::Rules;
use crate::scenario::{Kind, Scenario};
use crate::sites::Sites;
use crate::steps::Step;
use crate::versions::Versions;
use crate::world::{Setup, World};
use stateright::{Checker, Expectation, HasDiscoveries, Model, Path, Property};
use std::hash::Hash;
use std::time::{Duration, Instant};

pub const SAFE: &str = "every invariant holds";

impl Model for Setup {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        vec![World::first(&self.bounds).canonical()]
    }

    fn actions(&self, state: &World, actions: &mut Vec<Step>) {
        state.steps(self, actions);
    }

    fn next_state(&self, last: &World, step: Step) -> Option<World> {
        let mut next = last.clone();
        next.take(step, self);
        let next = next.canonical();
        (next != *last).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Setup>> {
        let is_safe = |setup: &Setup, world: &World| check::broken(world, setup).is_none() && !is_stuck(world, setup);
        let mut all = vec![Property::always(SAFE, is_safe)];
        if self.bounds.copies == 2 && self.bounds.budget.quorums > 0 && self.bounds.epochs > 1 {
            all.push(Property::sometimes("a successor writes without a member", |_, world: &World| {
                world.has_failed_over()
            }));
        }
        all
    }
}

/// Nothing can happen any more, and something is left to do.
pub fn is_stuck(world: &World, setup: &Setup) -> bool {
    let mut steps = vec![];
    if !setup.live {
        return false;
    }
    world.steps(setup, &mut steps);
    steps.is_empty() && !check::is_settled(world, setup)
}

/// What an exploration found.
#[derive(Debug)]
pub struct Outcome {
    pub states: usize,
    pub depth: usize,
    pub took: Duration,
    /// An execution that breaks an invariant: the shortest, unless the scenario is large.
    pub broken: Option<Broken>,
    /// Situations that the model must reach, and did not. Meaningful only if nothing is broken.
    pub unreached: Vec<&'static str>,
}

#[derive(Debug)]
pub struct Broken {
    pub invariant: Option<Invariant>,
    pub steps: Vec<Told>,
}

/// Explores a scenario under some rules. `live`: it is also an error if the chunk stays unserved.
pub fn explore(scenario: &Scenario, rules: Rules, live: bool, threads: usize) -> Outcome {
    let (bounds, large) = (scenario.bounds, scenario.large);
    match scenario.kind {
        Kind::Replication => {
            let setup = Setup { bounds, rules, live };
            run(setup, threads, large, |path| {
                let (steps, invariant) = tell(&path.into_states(), &setup);
                Broken { invariant, steps }
            })
        }
        Kind::Versions => run(Versions { bounds, rules }, threads, large, |path| {
            let invariant = path.last_state().broken;
            Broken { invariant, steps: tell_plainly(path) }
        }),
        Kind::Allocation => run(Allocation { bounds, rules }, threads, large, |path| {
            let invariant = path.last_state().broken;
            Broken { invariant, steps: tell_plainly(path) }
        }),
        Kind::Sites => run(Sites { bounds, rules }, threads, large, |path| {
            let invariant = path.last_state().broken;
            Broken { invariant, steps: tell_plainly(path) }
        }),
        Kind::Reads => run(Reads { bounds, rules }, threads, large, |path| {
            let invariant = path.last_state().broken;
            Broken { invariant, steps: tell_plainly(path) }
        }),
        Kind::Packs => run(Packs { bounds, rules }, threads, large, |path| {
            let invariant = path.last_state().broken(rules);
            Broken { invariant, steps: tell_plainly(path) }
        }),
    }
}

/// Breadth first, so that what is found is the shortest there is, or nearly so with several threads. A `large` model is
/// explored depth first, because the states of one level do not fit into memory.
fn run<M>(model: M, threads: usize, large: bool, tell: impl FnOnce(Execution<M>) -> Broken) -> Outcome
where
    M: Model + Send + Sync + 'static,
    M::State: Send + Sync + Hash + Clone + std::fmt::Debug + PartialEq + 'static,
    M::Action: Send + Sync + Clone + std::fmt::Debug + PartialEq,
{
    let begin = Instant::now();
    let checker = model.checker().threads(threads).finish_when(HasDiscoveries::AnyFailures);
    let (states, depth, path, unreached) =
        if large { finish(checker.spawn_dfs()) } else { finish(checker.spawn_bfs()) };
    Outcome { states, depth, took: begin.elapsed(), broken: path.map(tell), unreached }
}

type Execution<M> = Path<<M as Model>::State, <M as Model>::Action>;

/// Waits for a checker. Returns the number of states, the depth, an execution that breaks an invariant, and the
/// `sometimes` properties without an example.
fn finish<M: Model>(checker: impl Checker<M>) -> (usize, usize, Option<Execution<M>>, Vec<&'static str>)
where
    M::State: Clone + PartialEq,
    M::Action: Clone + PartialEq,
{
    let checker = checker.join();
    let examples = checker.model().properties().into_iter().filter(|p| p.expectation == Expectation::Sometimes);
    let unreached = examples.map(|p| p.name).filter(|name| checker.discovery(name).is_none()).collect();
    (checker.unique_state_count(), checker.max_depth(), checker.discovery(SAFE), unreached)
}
