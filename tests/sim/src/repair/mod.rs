//! A cluster that looks after itself: the shipping [`levee_leader`] hears heartbeats, derives health and schedules
//! repairs, while most volumes are detached. An operator replaces disks whenever health allows it.
//!
//! Invariants, checked against the content of the disks:
//! - If health says that all is well, every block has all its copies, rightly spread, apart from unread damage.
//! - Once faults end, that state is reached without an attach or an operator.
//!
//! Faults other than bad sectors and replaced disks are temporary. Bad sectors leave one good copy, and no disk is
//! replaced meanwhile, so every loss is the cluster's fault.

mod bad_sectors;
mod check;
mod faults;
mod leader;
mod operator;
mod volumes;

use crate::run::{Outcome, run_story};
use crate::setup::{Domains, Setup};
use crate::world::World;
use levee_core::ports::Runtime;
use levee_proto::ReplicaId;
use levee_proto::api::PackCode;
use levee_testing::TestRng;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

pub const REPAIR_MUTANTS: &[&str] = &[
    "a detach ends the doubt",
    "a crash leaves no doubt",
    "a new gateway forgets known damage",
    "detached copies do not catch up",
    "finished repairs keep their slots",
    "a replaced copy is deleted at once",
    "a replaced fragment is deleted at once",
    "a fragment that returns in time is deleted",
    "crowded copies go unnoticed",
    "crowded packs go unnoticed",
    "crowded chunks stay crowded",
    "a blocked node keeps its copies",
    "a restarted disk is taken for complete",
    "a copy is dropped without reading the others",
    "a dead source holds up its own replacement",
    "a lost disk raises no doubt",
    "a store keeps bad blocks to itself",
    "an old report covers the replacements of a removed disk",
    "a dead node keeps its volumes",
];

/// Within which all must be well again. A node counts as flapping for two minutes.
const RECOVERY: Duration = Duration::from_secs(300);
const POLL: Duration = Duration::from_millis(500);

struct Scene {
    world: World,
    leader: RefCell<leader::Term>,
    volumes: Vec<volumes::Volume>,
    /// When the last fault began. Nobody can know of it at once.
    struck: Cell<Duration>,
    /// The replicas with a bad sector that nobody has read.
    unread: RefCell<Vec<ReplicaId>>,
    /// How many more disks the operator replaces.
    replacements: Cell<u64>,
    /// The leader hears no heartbeats and does not tick.
    is_leader_paused: Cell<bool>,
}

pub fn run(seed: u64, logging: bool) -> Outcome {
    let mut answered = 0;
    let outcome = run_story(setup(seed), logging, async |world| answered = story(world).await);
    Outcome { answered, ..outcome }
}

fn setup(seed: u64) -> Setup {
    let rng = &mut TestRng::new(seed ^ 0x4e9a_1400);
    let nodes = rng.between(3, 7) as u32;
    Setup {
        nodes,
        has_quorums: true,
        has_leader: true,
        domains: [Domains::None, Domains::Zones, Domains::Racks][rng.index(3)],
        cold: Some(PackCode { data: 2, parity: if nodes > 3 { rng.between(1, 2) as u8 } else { 1 } }),
        volumes: Vec::new(),
        faults: Vec::new(),
        rounds: rng.between(2, 5),
        nearly_full: false,
        trial: None,
        slow: None,
        index_memory: u64::MAX,
        commit_period: Duration::from_secs(2),
        ..Setup::of(seed)
    }
}

/// Returns the number of writes.
async fn story(world: &World) -> u64 {
    world.log(|| format!("{:?}", world.setup()));
    world.meta().set_clock(world.clock_ms());
    let (volumes, leader) = (volumes::create(world), RefCell::new(leader::Term::new(world)));
    let (struck, unread, replacements, is_leader_paused) = Default::default();
    let scene =
        Rc::new(Scene { world: world.clone(), leader, volumes, struck, unread, replacements, is_leader_paused });
    world.nodes().iter().for_each(|node| world.start(node));
    let (leading, operating) = (scene.clone(), scene.clone());
    world.rt().spawn(async move { leading.lead().await });
    world.rt().spawn(async move { operating.operate().await });
    scene.until_well().await;
    scene.fill_volumes().await;
    for _ in 0..world.setup().rounds {
        scene.replacements.set(world.below(3));
        scene.strike().await;
        match world.one_in(2) {
            true => scene.until_well().await,
            false => world.rt().sleep(world.some_time(8000)).await,
        }
    }
    world.log(|| "-- faults stop".into());
    scene.settle().await;
    scene.read_all().await;
    scene.volumes.iter().map(volumes::Volume::writes).sum()
}

impl Scene {
    async fn until_well(&self) {
        let end = self.world.rt().now() + RECOVERY;
        while !self.is_well() {
            if self.world.rt().now() > end {
                self.world.fail("stuck", &format!("{:?}", self.health().conditions));
            }
            self.world.rt().sleep(POLL).await;
        }
    }

    /// Stops the operator, and waits until all is well and the disks confirm it.
    async fn settle(&self) {
        self.replacements.set(0);
        while !self.check_if_well().await {
            self.world.rt().sleep(POLL).await;
            self.until_well().await;
        }
    }

    fn begin_fault(&self, what: impl FnOnce() -> String) {
        self.struck.set(self.world.rt().now());
        self.world.log(|| format!("-- {}", what()));
    }
}
