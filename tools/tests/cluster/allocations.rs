//! A request has no allocation of its own, in any daemon.

use crate::cluster::Cluster;
use crate::guest::{BLOCK, Guest};
use std::time::Instant;

const REQUESTS: u64 = 8000;
/// What three daemons may allocate in a second for timers, reports and going to sleep, which they do more often on a
/// crowded machine.
const EACH_SECOND: f64 = 8000.0;

fn allocations(cluster: &Cluster) -> f64 {
    let of = |node| cluster.metric_values(node)["levee_memory_allocations_total{}"];
    ["node-1", "node-2", "node-3"].map(of).iter().sum()
}

#[test]
fn small_requests_have_no_allocation_of_their_own() {
    let cluster = Cluster::start(&["--disk-size", "1G", "--cores", "1"]);
    cluster.create("v", &["--size", "64M"]);
    let mut guest = Guest::connect(&cluster.attach("v", "node-1"));
    let read = |guest: &mut Guest, offset| drop(guest.read(offset, BLOCK));
    for request in [Guest::begin_block, read] {
        // The first round fills the pools.
        cluster.until("a round without allocations for its requests", |cluster| {
            let (begun, before) = (Instant::now(), allocations(cluster));
            (0..REQUESTS).for_each(|block| request(&mut guest, block * BLOCK as u64));
            guest.finish();
            let (made, seconds) = (allocations(cluster) - before, begun.elapsed().as_secs_f64());
            println!("{made} allocations for {REQUESTS} requests in {seconds:.2} s");
            (made < EACH_SECOND * seconds).then_some(())
        });
    }
    guest.close();
}
