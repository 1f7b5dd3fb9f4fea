//! What a small request allocates in all daemons together: the reference count of its buffer, and nothing else.

use crate::cluster::Cluster;
use crate::guest::{BLOCK, Guest};

const REQUESTS: u64 = 1000;

fn allocations(cluster: &Cluster) -> f64 {
    let of = |node| cluster.metric_values(node)["levee_memory_allocations_total{}"];
    ["node-1", "node-2", "node-3"].map(of).iter().sum()
}

#[test]
fn small_requests_allocate_next_to_nothing() {
    let cluster = Cluster::start(&["--disk-size", "1G", "--cores", "1"]);
    cluster.create("v", &["--size", "64M"]);
    let mut guest = Guest::connect(&cluster.attach("v", "node-1"));
    let read = |guest: &mut Guest, offset| drop(guest.read(offset, BLOCK));
    for request in [Guest::begin_block, read] {
        // The first round fills the pools. Timers and reports allocate too, the more the slower the machine is.
        cluster.until("a round with fewer than five allocations per request", |cluster| {
            let before = allocations(cluster);
            (0..REQUESTS).for_each(|block| request(&mut guest, block * BLOCK as u64));
            guest.finish();
            let each = (allocations(cluster) - before) / REQUESTS as f64;
            println!("{each:.2} allocations per request");
            (each < 5.0).then_some(())
        });
    }
    guest.close();
}
