//! One run: a safety phase, in which everything goes wrong, and a liveness phase, in which nothing does any more and
//! everything has to become whole in bounded time.

use crate::ballast;
use crate::check;
use crate::faults;
use crate::outages;
use crate::packs;
use crate::setup::Setup;
use crate::storage;
use crate::trials;
use crate::world::{Failure, World};
use levee_core::ports::Runtime;
use levee_core::probe;
use levee_testing::TestRuntime;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

/// Before the first fault.
const WARM_UP: Duration = Duration::from_millis(300);
/// Within which everything has to be whole again, of simulated time.
const RECOVERY: Duration = Duration::from_secs(240);
/// The same where disks stay slow.
const SLOW_RECOVERY: Duration = Duration::from_secs(2400);
/// More is an endless loop.
const MAX_POLLS: u64 = 30_000_000;
/// Bytes to all disks; the same. It is twenty times what any other run has written.
const MAX_WRITTEN: u64 = 20 << 30;
/// Polls after which what was written is looked at.
const LOOK_EVERY: u64 = 4096;

/// How a run ended.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub seed: u64,
    pub failure: Option<Failure>,
    /// Equal for equal runs.
    pub trace: u64,
    /// Requests that guests had answered.
    pub answered: u64,
    /// What it cost.
    pub polls: u64,
    /// Of simulated time.
    pub time: Duration,
    /// How often rare branches were taken.
    pub reached: BTreeMap<&'static str, u64>,
    /// The last events, if they were kept.
    pub events: Vec<String>,
}

/// Runs a seed. `logging`: events are kept.
pub fn run(seed: u64, logging: bool) -> Outcome {
    run_story(Setup::of(seed), logging, story)
}

pub fn run_story(setup: Setup, logging: bool, story: impl AsyncFnOnce(&World)) -> Outcome {
    let seed = setup.seed;
    probe::take_counts();
    let rt = TestRuntime::new(seed);
    let mut world = None;
    rt.block_on(async { world = Some(World::create(&rt, setup, logging).await) });
    let world = world.expect("made");
    let writes_for_ever = || rt.polls().is_multiple_of(LOOK_EVERY) && written(&world) > MAX_WRITTEN;
    let is_over = || world.has_failed() || rt.polls() > MAX_POLLS || writes_for_ever();
    let ended = rt.run_until(story(&world), is_over);
    if ended.is_none() && !world.has_failed() {
        world.fail("stuck", "it runs and runs");
    }
    let outcome = Outcome {
        seed,
        failure: world.failure(),
        trace: rt.trace(),
        answered: world.guests().iter().map(|g| g.answered()).sum(),
        polls: rt.polls(),
        time: rt.now(),
        reached: probe::take_counts(),
        events: world.events(),
    };
    world.end();
    outcome
}

/// Bytes that all disks were given.
fn written(world: &World) -> u64 {
    world.nodes().iter().flat_map(|n| &n.disks).map(|d| d.disk.bytes_written()).sum()
}

async fn story(world: &World) {
    world.log(|| format!("{:?}", world.setup()));
    storage::start(world);
    world.rt().spawn(outages::expire_relocations(world.clone()));
    world.rt().spawn(crate::lost_writes::keep_recording(world.clone()));
    let nodes = world.nodes();
    nodes.iter().for_each(|n| world.start(n));
    world.guests().iter().for_each(|guest| faults::attach(world, guest.name()));
    if let Some(trial) = world.setup().trial {
        trials::run(world, trial).await;
    }
    for (guest, volume) in world.guests().iter().zip(&world.setup().volumes) {
        guest.start(volume.depth, world.setup().think);
    }
    let (mut striking, mut packing) = (pin!(strike_repeatedly(world)), pin!(packs::keep_packing(world)));
    poll_fn(|cx| {
        _ = packing.as_mut().poll(cx);
        striking.as_mut().poll(cx)
    })
    .await;
    recover(world).await;
}

async fn strike_repeatedly(world: &World) {
    world.rt().sleep(WARM_UP).await;
    for _ in 0..world.setup().rounds {
        faults::strike(world).await;
        let pause = world.below(world.setup().pause.as_micros() as u64);
        world.rt().sleep(Duration::from_micros(pause)).await;
    }
}

/// Faults stop: everything becomes healthy, all copies equal, every sector as it may be.
async fn recover(world: &World) {
    // What was begun by faults comes to its end.
    world.log(|| "-- faults stop".into());
    faults::stop_all(world);
    world.rt().sleep(Duration::from_millis(300)).await;
    world.guests().iter().for_each(|g| g.finish());
    world.rt().sleep(faults::LONGEST).await;
    faults::stop_all(world);
    ballast::remove_all(world).await;
    packs::remove_policies(world);
    let end = world.rt().now() + if world.setup().slow.is_some() { SLOW_RECOVERY } else { RECOVERY };
    loop {
        while let Some(why) = check::unfinished(world) {
            // A daemon that was still starting shows its ballast only now.
            ballast::remove(world);
            storage::lift_classes(world);
            if world.rt().now() + RECOVERY / 2 > end {
                crate::restore::accept_late_reports(world);
                ballast::shrink_fillers(world).await;
            }
            if world.rt().now() > end {
                return world.fail("stuck", &why);
            }
            world.rt().sleep(Duration::from_millis(100)).await;
        }
        faults::end_slowness(world);
        // A node that has just come back into service is given copies that there was no place for.
        if check::compare(world).await {
            return;
        }
    }
}
