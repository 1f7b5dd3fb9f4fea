//! A request on the fast path has no allocation of its own, in any daemon. Other requests have a bounded number.

use crate::cluster::{Cluster, MIB};
use levee_frontend::{Operation, Shape};
use levee_harness::guest::{BLOCK, Guest, REQUEST};
use std::time::Instant;

const REQUESTS: u64 = 4096;
/// What three daemons may allocate in a second for timers, reports and going to sleep, which they do more often on a
/// crowded machine.
const EACH_SECOND: f64 = 8000.0;
/// Allocations of a request: on the fast path, on the general one, and for a large read of scattered blocks.
const FAST: u64 = 0;
const GENERAL: u64 = 20;
const FRAGMENTED: u64 = 64;
/// The part of a volume that has data. After the small writes, neighbouring blocks lie apart on the disks.
const WRITTEN: u64 = REQUESTS * BLOCK as u64;

/// A kind of request: its name, its length, and the offset of the one with a number.
type Kind = (&'static str, usize, fn(u64) -> u64);

const SMALL: Kind = ("small", BLOCK, |n| n * 1237 % REQUESTS * BLOCK as u64);
const PARTIAL: Kind = ("part of a block", 512, |n| SMALL.2(n) + 1024);
const CROSSING: Kind = ("across stripe units", 2 * BLOCK, |n| (1 + n % 500) * MIB - BLOCK as u64);
const LARGE: Kind = ("large", REQUEST, |n| n * REQUEST as u64 % WRITTEN);
/// Each one changes another page of the index, and there are more of these than stay open.
const SCATTERED: Kind = ("all over", BLOCK, |n| n * 1237 % (2 * REQUESTS) * MIB);

/// Without the one that each append to a log makes for all its requests.
fn allocations(cluster: &Cluster) -> f64 {
    let of = |node| {
        let values = cluster.metric_values(node);
        let is_append = |name: &str| name.starts_with("levee_disk_operations_total") && name.contains("kind=\"write\"");
        let appends: f64 = values.iter().filter(|(name, _)| is_append(name)).map(|(_, count)| count).sum();
        values["levee_memory_allocations_total"] - appends
    };
    ["node-1", "node-2", "node-3"].into_iter().filter(|node| cluster.disk(node).exists()).map(of).sum()
}

/// The first rounds fill pools and caches.
fn check(cluster: &Cluster, guest: &mut Guest, is_write: bool, (name, len, offset): Kind, each: u64) {
    let mut offsets = (0..).map(offset);
    cluster.until(&format!("a round without allocations for its requests ({name})"), |cluster| {
        let (begun, before) = (Instant::now(), allocations(cluster));
        for offset in offsets.by_ref().take(REQUESTS as usize) {
            let operation = if is_write { Operation::Write { offset, len } } else { Operation::Read { offset, len } };
            guest.begin(operation, Shape { indirect: true, pieces: len.div_ceil(BLOCK) });
        }
        guest.finish();
        let (made, seconds) = (allocations(cluster) - before, begun.elapsed().as_secs_f64());
        println!("{name}, write: {is_write}: {made} allocations for {REQUESTS} requests in {seconds:.2} s");
        (made < EACH_SECOND * seconds + (each * REQUESTS) as f64).then_some(())
    });
}

#[test]
fn requests_between_cores_have_no_allocation_of_their_own() {
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "4G", "--cores", "2"]);
    cluster.create("v", &["--size", "1G", "--copies", "1"]);
    let mut guest = Guest::connect(&cluster.attach("v", "node-1"));
    for kind in [LARGE, SMALL] {
        [true, false].into_iter().for_each(|is_write| check(&cluster, &mut guest, is_write, kind, FAST));
    }
    guest.close();
}

#[test]
fn requests_have_no_allocation_of_their_own() {
    let cluster = Cluster::start(&["--disk-size", "12G", "--cores", "1"]);
    cluster.create("v", &["--size", "8G"]);
    let mut guest = Guest::connect(&cluster.attach("v", "node-1"));
    for (kind, write, read) in [
        (LARGE, FAST, FAST),
        (SCATTERED, FAST, FAST),
        (PARTIAL, GENERAL, FAST),
        (CROSSING, GENERAL, GENERAL),
        (SMALL, FAST, FAST),
    ] {
        check(&cluster, &mut guest, true, kind, write);
        check(&cluster, &mut guest, false, kind, read);
    }
    check(&cluster, &mut guest, false, LARGE, FRAGMENTED);
    guest.close();

    cluster.ok(&["snapshot", "create", "v@s"]);
    cluster.create("clone", &["--from", "v@s"]);
    let mut guest = Guest::connect(&cluster.attach("clone", "node-1"));
    for (is_write, kind, each) in
        [(false, SMALL, GENERAL), (true, CROSSING, GENERAL), (false, LARGE, FRAGMENTED), (true, SMALL, FAST)]
    {
        check(&cluster, &mut guest, is_write, kind, each);
    }
    guest.close();
}
