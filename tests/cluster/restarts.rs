//! A daemon with much to replay serves its guests before its disks are open.

use crate::cluster::Cluster;
use levee_harness::guest::Guest;

const LEN: u64 = 96 << 20;
const EARLY: &str = "volumes are served from other nodes";

fn with_long_logs() -> (Cluster, Guest) {
    let cluster = Cluster::start(&["--disk-size", "16G", "--disks-per-node", "2", "--cores", "2"]);
    cluster.create("v", &["--size", "1G"]);
    let mut guest = Guest::connect(&cluster.attach("v", "node-1"));
    guest.write(0, LEN);
    cluster.verify_equal("v");
    (cluster, guest)
}

#[test]
fn a_node_joins_before_its_disks_are_open() {
    let (cluster, mut guest) = with_long_logs();
    cluster.kill("node-1");
    cluster.up();
    guest.write(512 << 20, 8 << 20);
    guest.check(0, LEN);
    assert_eq!(cluster.log("node-1").matches(" is open\n").count(), 2);
    assert!(cluster.log("node-1").contains(EARLY));
    cluster.verify_equal("v");
    cluster.kill("node-2");
    guest.check(512 << 20, 8 << 20);
    guest.close();
}

#[test]
fn a_node_does_not_join_a_restarted_meta_server_before_its_disks_are_open() {
    let (cluster, mut guest) = with_long_logs();
    cluster.kill_all();
    cluster.ok(&["up", "--detach", "meta-1", "node-2"]);
    cluster.up();
    guest.check(0, LEN);
    assert!(["node-1", "node-2", "node-3"].iter().all(|node| !cluster.log(node).contains(EARLY)));
    cluster.verify_equal("v");
    guest.close();
}
