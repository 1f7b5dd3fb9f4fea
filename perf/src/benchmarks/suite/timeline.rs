//! The latency of a guest's writes over time, while a snapshot is taken and daemons are killed.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use levee_frontend::{FrontEnd, FrontEndOptions, Operation, Shape};
use levee_harness::cluster::{Attached, Cluster};
use levee_harness::limits::LOAD_STALL;
use levee_harness::rng::Rng;
use levee_harness::spread::Spread;
use levee_proto::BLOCK_SIZE;

use super::WORKING_SET;
use crate::results::Timeline;

/// Before and after each event.
const CALM: Duration = Duration::from_secs(2);
/// Requests that begin within one of these make a point.
const STEP: Duration = Duration::from_millis(100);

pub fn measure(cluster: &Cluster, volume: &str, attached: &Attached) -> Result<Timeline> {
    let options = FrontEndOptions { socket: attached.socket.clone(), queues: 1, max_data: BLOCK_SIZE };
    let (mut guest, mut rng, start) = (FrontEnd::connect(options)?, Rng::new(1), Instant::now());
    let mut steps: BTreeMap<u32, Vec<f64>> = BTreeMap::new();
    let events = std::thread::scope(|scope| {
        let events = scope.spawn(|| disturb(cluster, volume, &attached.node, start));
        while !events.is_finished() {
            let begun = Instant::now();
            write(&mut guest, rng.below(WORKING_SET / BLOCK_SIZE as u64))?;
            let step = (begun - start).div_duration_f64(STEP) as u32;
            steps.entry(step).or_default().push(begun.elapsed().as_micros() as f64);
        }
        events.join().unwrap_or_else(|_| bail!("the thread of the events panicked"))
    })?;
    guest.close()?;
    let point = |(step, us): (u32, Vec<f64>)| Spread::of(us).map(|us| ((STEP * step).as_secs_f64(), us.median, us.max));
    Ok(Timeline { events, points: steps.into_iter().filter_map(point).collect() })
}

fn write(guest: &mut FrontEnd, block: u64) -> Result<()> {
    let tag = guest.free_slot(0).context("the queue is full")?;
    let operation = Operation::Write { offset: block * BLOCK_SIZE as u64, len: BLOCK_SIZE };
    guest.submit(tag, operation, Shape { indirect: false, pieces: 1 });
    guest.kick();
    let (mut done, begun) = (Vec::new(), Instant::now());
    while done.is_empty() {
        ensure!(begun.elapsed() < LOAD_STALL, "a write was not completed within {} s", LOAD_STALL.as_secs());
        guest.poll(STEP, &mut done)?;
    }
    ensure!(done[0].status == 0, "a write failed");
    Ok(())
}

/// Returns the events, each with its second.
fn disturb(cluster: &Cluster, volume: &str, gateway: &str, start: Instant) -> Result<Vec<(f64, String)>> {
    let kill = |is_gateway: bool| {
        let daemons = cluster.daemons()?;
        let victim = daemons.iter().find(|d| d.is_storage() && (d.name == gateway) == is_gateway);
        victim.context("a storage daemon is missing")?.kill_and_wait()
    };
    let plan: [(&str, &dyn Fn() -> Result<()>); 4] = [
        ("snapshot", &|| cluster.snapshot(&format!("{volume}@timeline"))),
        ("replica killed", &|| kill(false)),
        ("it is back", &|| cluster.up()),
        ("gateway killed", &|| kill(true).and_then(|()| cluster.up())),
    ];
    let mut events = Vec::new();
    std::thread::sleep(CALM);
    for (name, event) in plan {
        events.push((start.elapsed().as_secs_f64(), name.into()));
        event().context(name)?;
        std::thread::sleep(CALM);
    }
    Ok(events)
}
