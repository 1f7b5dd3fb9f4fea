//! What replication costs guests and the link.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use levee_harness::guest::{BLOCK, Guest};
use levee_harness::load::latency::Latencies;
use levee_harness::load::{self, LoadOptions, LoadReport, Pattern, Until};
use levee_harness::rng::Rng;
use levee_harness::sites::history::content;
use levee_harness::sites::{GROUP, NODE, Site, set_link_down};
use levee_harness::spread::Spread;

use super::Figures;
use crate::benchmarks::api::connection::Poller;

const VOLUME: &str = "replicated";
const SIZE: u64 = 256 << 20;
const WRITES_PER_SECOND: f64 = 2000.0;
const PAIRS: u32 = 5;
const LAG_POLL: Duration = Duration::from_millis(100);
const CHUNK: u64 = 64 << 20;
const CHUNKS: u64 = 4096;
const CYCLES: u64 = 10;

/// Alternates between a volume in no group and a replicated one.
pub fn under_load([primary, standby]: &[Site; 2], time: Duration) -> Result<Figures> {
    let prepare = |name: &str| {
        primary.cluster.create_volume(name, SIZE)?;
        let socket = primary.cluster.attach_at(name, NODE)?.socket;
        load::fill(&socket, SIZE).map(|_| socket)
    };
    let (alone, replicated) = (prepare("alone")?, prepare(VOLUME)?);
    primary.replicate(&[VOLUME], standby)?;
    let sent = || primary.sync()?["sent_bytes"].as_u64().context("the group does not count its bytes");
    let (api, before) = (Poller::new(primary.cluster.api()?), sent()?);
    let (mut lags, mut pairs, mut writes) = (Latencies::default(), Vec::new(), 0);
    for _ in 0..PAIRS {
        let without = write_and_poll(&alone, time, &api, &mut Latencies::default())?;
        let with = write_and_poll(&replicated, time, &api, &mut lags)?;
        primary.sync()?;
        writes += with.ios;
        pairs.push((without.latency_us.p50, with.latency_us.p50));
    }
    let ratio = Spread::of(pairs.iter().map(|(without, with)| with / without)).context("no measurement")?;
    let baseline = Spread::of(pairs.iter().map(|(without, _)| *without)).context("no measurement")?;
    Ok(vec![
        ("writes per second", writes as f64 / (time * PAIRS).as_secs_f64()),
        ("  lag, p99, s", lags.percentiles().p99 / 1e6),
        ("  median latency without replication, us", baseline.median),
        ("  with it, as a ratio: median of the pairs", ratio.median),
        ("    lowest", ratio.min),
        ("    highest", ratio.max),
        (
            "  bytes sent before compression, per byte written",
            (sent()? - before) as f64 / (writes * BLOCK as u64) as f64,
        ),
    ])
}

fn write_and_poll(socket: &Path, time: Duration, api: &Poller, lags: &mut Latencies) -> Result<LoadReport> {
    let options = LoadOptions {
        rate: Some(WRITES_PER_SECOND),
        ..LoadOptions::new(socket, Pattern::Randwrite, 64, Until::Elapsed(time))
    };
    std::thread::scope(|scope| {
        let guest = scope.spawn(|| load::run(&options));
        while !guest.is_finished() {
            let lag = api.get(&format!("/v1/replication-groups/{GROUP}"))?["lag_ms"].as_u64();
            lags.record(Duration::from_millis(lag.context("the group has no lag")?));
            std::thread::sleep(LAG_POLL);
        }
        guest.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Counts at the proxy, so framing and TLS are included. The data does not compress.
pub fn bytes(sites: &[Site; 2], seed: u64) -> Result<Figures> {
    let ([first, second], mut rng, blocks) = (sites, Rng::new(seed), SIZE / BLOCK as u64);
    let mut change = |site: &Site, count: u64| -> Result<()> {
        let mut chosen = BTreeSet::new();
        while (chosen.len() as u64) < count {
            chosen.insert(rng.below(blocks));
        }
        write_blocks(site, chosen.into_iter().map(|block| block * BLOCK as u64), rng.next_u64() >> 1)
    };
    first.cluster.create_volume(VOLUME, SIZE)?;
    change(first, blocks)?;
    first.replicate(&[VOLUME], second)?;
    // As many as 2,000 writes per second change in a cycle.
    let (changed, before) = (10_000, second.proxy.received());
    change(first, changed)?;
    first.sync()?;
    let cycle = (second.proxy.received() - before) as f64 / (changed * BLOCK as u64) as f64;
    set_link_down(sites, true);
    change(first, blocks / 100)?;
    second.act("promote", &["--force"])?;
    change(second, blocks / 100)?;
    let before = first.proxy.received();
    set_link_down(sites, false);
    first.wait_for_role("superseded")?;
    first.detach(VOLUME)?;
    first.act("rejoin", &[])?;
    second.sync()?;
    let failback = (first.proxy.received() - before) as f64 / SIZE as f64;
    Ok(vec![
        ("bytes on the link per changed byte", cycle),
        ("failback after a change of 1 % at each site, % of the volume", failback * 100.0),
    ])
}

pub fn one_block([primary, standby]: &[Site; 2]) -> Result<Figures> {
    primary.cluster.create_volume(VOLUME, CHUNKS * CHUNK)?;
    write_blocks(primary, (0..CHUNKS).map(|chunk| chunk * CHUNK), 1)?;
    primary.replicate(&[VOLUME], standby)?;
    let cycle = |round: u64| {
        write_blocks(primary, [round * 401 * CHUNK + BLOCK as u64].into_iter(), round + 1)?;
        let begun = Instant::now();
        primary.sync().map(|_| begun.elapsed().as_secs_f64())
    };
    let times = Spread::of((0..CYCLES).map(cycle).collect::<Result<Vec<_>>>()?).context("no cycle")?;
    Ok(vec![("cycle with one changed block of 4,096 chunks, median, s", times.median), ("  longest, s", times.max)])
}

fn write_blocks(site: &Site, offsets: impl Iterator<Item = u64>, first: u64) -> Result<()> {
    let mut guest = Guest::connect(&site.cluster.attach_at(VOLUME, NODE)?.socket);
    offsets.zip(first..).for_each(|(offset, number)| guest.begin_write_of(offset, &content(number)));
    guest.finish();
    guest.close();
    Ok(())
}
