//! What all parts of a run share.

use super::check::Ledger;
use super::cluster::Cluster;
use super::link::Wire;
use super::replicator::Process;
use crate::world::Failure;
use levee_core::ports::Runtime;
use levee_meta_state::Change;
use levee_proto::api::Problem;
use levee_testing::{TestRng, TestRuntime};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::rc::{Rc, Weak};
use std::time::Duration;

pub const GROUP: &str = "g";

pub struct World {
    pub rt: TestRuntime,
    rng: RefCell<TestRng>,
    pub sites: [Cluster; 2],
    /// By site and node.
    pub replicators: RefCell<BTreeMap<(usize, usize), Process>>,
    pub wires: RefCell<Vec<Weak<Wire>>>,
    pub is_partitioned: Cell<bool>,
    /// The site whose disks are full.
    pub full_site: Cell<Option<usize>>,
    /// Faults, guests and the random operator have ended.
    pub is_calm: Cell<bool>,
    pub ledger: RefCell<Ledger>,
    pub writes: Cell<u64>,
    pub failure: RefCell<Option<Failure>>,
    pub reached: RefCell<BTreeMap<&'static str, u64>>,
    pub events: RefCell<Vec<String>>,
    logging: bool,
}

impl World {
    pub fn new(seed: u64, logging: bool) -> Rc<World> {
        Rc::new(World {
            rt: TestRuntime::new(seed),
            rng: RefCell::new(TestRng::new(!seed)),
            sites: [0, 1].map(Cluster::new),
            replicators: RefCell::default(),
            wires: RefCell::default(),
            is_partitioned: Cell::new(false),
            full_site: Cell::new(None),
            is_calm: Cell::new(false),
            ledger: RefCell::default(),
            writes: Cell::new(0),
            failure: RefCell::default(),
            reached: RefCell::default(),
            events: RefCell::default(),
            logging,
        })
    }

    pub fn between(&self, least: u64, most: u64) -> u64 {
        self.rng.borrow_mut().between(least, most)
    }

    pub fn one_in(&self, n: u64) -> bool {
        self.rng.borrow_mut().one_in(n)
    }

    /// The same for a fault.
    pub fn fails(&self, one_in: u64) -> bool {
        !self.is_calm.get() && self.one_in(one_in)
    }

    pub fn is_full(&self, site: usize) -> bool {
        !self.is_calm.get() && self.full_site.get() == Some(site)
    }

    pub fn pick<T>(&self, mut items: Vec<T>) -> Option<T> {
        (!items.is_empty()).then(|| items.swap_remove(self.rng.borrow_mut().index(items.len())))
    }

    /// Sleeps for up to `most_ms`, each order of magnitude being as likely.
    pub async fn pause(&self, most_ms: u64) {
        let time = Duration::from_millis(self.rng.borrow_mut().spread(1, most_ms));
        self.rt.sleep(time).await;
    }

    /// The latency of a request, which is rarely long.
    pub async fn latency(&self) {
        self.pause(if self.fails(50) { 4000 } else { 20 }).await;
    }

    /// A site's clock. The second one is a day ahead.
    pub fn clock_ms(&self, site: usize) -> u64 {
        (1000 + site as u64) * 86_400_000 + self.rt.now().as_millis() as u64
    }

    pub fn log(&self, site: usize, text: impl FnOnce() -> String) {
        if self.logging {
            let line = format!("{:>9.3} site {site}: {}", self.rt.now().as_secs_f64(), text());
            tracing::info!("{line}");
            self.events.borrow_mut().push(line);
        }
    }

    pub fn reach(&self, name: &'static str) {
        *self.reached.borrow_mut().entry(name).or_default() += 1;
    }

    pub fn ensure(&self, holds: bool, check: &'static str, what: impl FnOnce() -> String) {
        if !holds {
            self.failure.borrow_mut().get_or_insert_with(|| Failure { check, what: what() });
        }
    }

    /// Applies a command at a site, without checking the world.
    pub fn apply_unchecked<C: Change + Debug>(&self, site: usize, command: &C) -> Result<C::Answer, Problem> {
        let mut state = self.sites[site].state.borrow_mut();
        state.set_clock(self.clock_ms(site));
        let before = self.one_in(20).then(|| state.clone());
        let outcome = state.apply(command);
        let is_unchanged = outcome.is_ok() || before.is_none_or(|before| before == *state);
        self.ensure(is_unchanged, "a refusal changes nothing", || format!("{command:?}"));
        drop(state);
        self.log(site, || {
            let shown: String = format!("{command:?}").chars().take(400).collect();
            format!("{shown}: {:?}", outcome.as_ref().map(drop).map_err(|problem| &problem.detail))
        });
        self.sites[site].changed.notify();
        outcome
    }

    pub fn apply<C: Change + Debug>(&self, site: usize, command: &C) -> Result<C::Answer, Problem> {
        let outcome = self.apply_unchecked(site, command);
        if outcome.is_ok() {
            super::check::site(self, site);
        }
        outcome
    }
}
