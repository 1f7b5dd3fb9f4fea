//! Two clusters and their replicators in one thread, from one seed: `levee-sim --sites`.
//!
//! The meta servers' state machine and [`levee_replication`] are the code that ships. Gateways and disks are a model
//! with versions, fences and held responses, which the simulation of one cluster checks for the real ones. An operator
//! gives commands at random, wise or not, while links, replicators and daemons fail.

mod check;
mod cluster;
mod faults;
mod gateways;
mod link;
mod operator;
mod replicator;
mod world;

pub(crate) use cluster::registration;

use crate::run::Outcome;
use levee_core::ports::Runtime;
use std::time::Duration;
use world::World;

/// The deliberate bugs in the state machine and the replicator.
pub const SITE_MUTANTS: &[&str] = &[
    "a comparison keeps surplus blocks",
    "a demoted site follows at once",
    "a final point may lack a volume",
    "a forced promotion keeps half a transfer",
    "a forecast counts as progress",
    "a full copy sends no zeros",
    "a higher term is ignored",
    "a promotion does not ask the other site",
    "a promotion needs no final point",
    "a rejoin keeps no snapshot",
    "a replaced session goes on",
    "a salvage suspends nothing",
    "a session keeps its attachments",
    "a standby has its usual socket",
    "a standby is attached",
    "a transfer ignores its base",
    "a writer does not check its session",
    "an abandoned transfer is resumed",
    "an earlier session's point is confirmed",
    "an old term is accepted",
    "an unsealed point is acknowledged",
    "another transfer is resumed",
    "attached volumes are demoted",
    "checksums are not compared",
    "each volume has its own moment",
    "progress is recorded before the write",
    "the base is dropped too early",
    "the higher of two forced terms wins",
    "writes look idle",
];

pub(crate) fn run(seed: u64, logging: bool) -> Outcome {
    let world = World::new(seed, logging);
    let rt = world.rt.clone();
    let story = async {
        operator::set_up(&world);
        for site in 0..2 {
            rt.spawn(gateways::run(world.clone(), site));
            rt.spawn(gateways::end_stale_sessions(world.clone(), site));
            rt.spawn(operator::guest(world.clone(), site));
            (0..world.between(1, 2)).for_each(|node| replicator::start(&world, site, node as usize));
        }
        rt.spawn(faults::run(world.clone()));
        rt.spawn(operator::run(world.clone()));
        rt.sleep(Duration::from_secs(world.between(20, 60))).await;
        world.is_calm.set(true);
        operator::settle(&world).await;
    };
    rt.run_until(story, || world.failure.borrow().is_some());
    let (trace, polls, time) = (rt.trace(), rt.polls(), rt.now());
    rt.abort_all();
    let (failure, reached, events) = (world.failure.take(), world.reached.take(), world.events.take());
    Outcome { seed, failure, trace, answered: world.writes.get(), polls, time, reached, events }
}
