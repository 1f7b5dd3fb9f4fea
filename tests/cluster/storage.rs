//! Changes of class and copies while a guest writes, and rebalancing without a command.

use crate::cluster::{Cluster, MIB};
use levee_harness::guest::{Guest, Load};
use serde_json::Value;

fn add_disk(cluster: &Cluster, node: &str, class: &str, size: &str) {
    let path = cluster.disk(node).with_file_name(format!("second-{class}"));
    cluster.ok(&["disk", "add", node, path.to_str().unwrap(), "--format", "--size", size, "--class", class]);
}

/// The copies on SSDs and on hard disks.
fn copies(cluster: &Cluster) -> [u64; 2] {
    let disks = cluster.disks();
    let of = |class| disks.iter().filter(|d| d["class"] == class).map(|d| d["replicas"].as_u64().unwrap()).sum();
    [of("ssd"), of("hdd")]
}

fn until_changed(cluster: &Cluster, expected: [u64; 2]) {
    cluster.until("the end of the change", |c| c.volume("vol")["storage_change"].is_null().then_some(()));
    assert_eq!(copies(cluster), expected);
}

/// Four nodes with a disk of each class. `vol` has four chunks on SSDs, with data from 64 MiB on.
fn mixed() -> Cluster {
    let cluster = Cluster::start(&["--nodes", "4", "--disk-size", "1G"]);
    let other = if cluster.disks()[0]["class"] == "ssd" { "hdd" } else { "ssd" };
    for node in ["node-1", "node-2", "node-3", "node-4"] {
        add_disk(&cluster, node, other, "1G");
    }
    cluster.create("vol", &["--size", "256M", "--class", "ssd"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.write(64 * MIB, 16 * MIB);
    guest.close();
    assert_eq!(copies(&cluster), [12, 0]);
    cluster
}

fn check_data(cluster: &Cluster, volume: &str) {
    let mut guest = Guest::connect(&cluster.attach(volume, "node-1"));
    guest.check(64 * MIB, 16 * MIB);
    guest.close();
}

#[test]
fn class_and_copies_change_and_return_under_load_with_a_daemon_killed() {
    let cluster = mixed();
    cluster.ok(&["snapshot", "create", "vol@before"]);
    cluster.create("clone", &["--from", "vol@before"]);
    check_data(&cluster, "clone");
    let load = Load::start(&cluster.socket("vol"), 8 * MIB, 5, None);
    load.progress(100);

    let changing = cluster.ok(&["volume", "set", "vol", "--class", "hdd", "--copies", "4"]);
    assert_eq!(changing["storage_change"]["chunks_left"], 4, "{changing}");
    cluster.until("a copy on a hard disk", |c| (copies(c)[1] > 0).then_some(()));
    cluster.kill("node-2");
    load.progress(100);
    cluster.up();
    until_changed(&cluster, [0, 16]);

    cluster.ok(&["type", "create", "fast", "--class", "ssd", "--copies", "2"]);
    cluster.ok(&["volume", "retype", "vol", "fast"]);
    cluster.until("a copy on an SSD", |c| (copies(c)[0] > 0).then_some(()));
    cluster.kill("node-1");
    cluster.up();
    until_changed(&cluster, [8, 0]);
    cluster.ok(&["type", "set", "fast", "--copies", "3"]);
    until_changed(&cluster, [12, 0]);

    load.progress(100);
    load.finish();
    cluster.verify_equal("vol");
    check_data(&cluster, "vol");
    check_data(&cluster, "clone");
}

#[test]
fn a_detached_volume_changes_once_its_class_has_nodes_with_room() {
    let cluster = mixed();
    cluster.detach("vol");
    cluster.ok(&["cluster", "limits", "--warn", "1%"]);
    cluster.create("filler", &["--size", "256M", "--class", "hdd", "--copies", "4"]);
    let mut filler = Guest::connect(&cluster.attach("filler", "node-1"));
    filler.write(0, 16 * MIB);
    filler.close();
    cluster.until("the usage of the hard disks", |c| {
        c.metrics(None).contains("levee_class_level{class=\"hdd\"} 1").then_some(())
    });
    let refusal = cluster.refused(&["volume", "set", "vol", "--class", "hdd"], 1);
    assert!(refusal.contains("the hdd disks have room for"), "{refusal}");

    // Maintenance holds the moves back until the class is above the warning level again.
    cluster.ok(&["cluster", "limits", "--warn", "80%"]);
    cluster.ok(&["maintenance", "start", "--for", "1h"]);
    cluster.ok(&["volume", "set", "vol", "--class", "hdd", "--copies", "3"]);
    cluster.ok(&["cluster", "limits", "--warn", "1%"]);
    cluster.ok(&["maintenance", "stop"]);
    cluster.until("the pause", |c| c.volume("vol")["storage_change"]["paused"].is_string().then_some(()));
    assert!(cluster.doctor().stdout.contains("the change of class or copies is paused"));
    assert_eq!(copies(&cluster), [12, 16]);

    cluster.ok(&["cluster", "limits", "--warn", "80%"]);
    until_changed(&cluster, [0, 28]);
    check_data(&cluster, "vol");
}

#[test]
fn a_new_disk_gets_its_share_without_a_command_if_that_is_enabled() {
    let cluster = Cluster::start(&["--nodes", "3", "--disk-size", "512M", "--repair-after", "2"]);
    cluster.create("vol", &["--size", "256M"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.write(0, 224 * MIB);
    add_disk(&cluster, "node-2", cluster.disks()[0]["class"].as_str().unwrap(), "2G");
    std::thread::sleep(std::time::Duration::from_secs(5));
    assert_eq!(cluster.ok(&["rebalance", "status"])["state"], "none", "it is off by default");

    cluster.ok(&["cluster", "placement", "--auto-rebalance", "on"]);
    cluster.until("a rebalance", |c| (c.ok(&["rebalance", "status"])["state"] == "done").then_some(()));
    assert!(cluster.disks().iter().all(|disk| disk["replicas"].as_u64() > Some(0)));
    guest.check(0, 224 * MIB);
    guest.close();
}

#[test]
fn a_change_of_copies_ends_only_when_a_detached_volume_has_them() {
    let cluster = mixed();
    cluster.ok(&["volume", "set", "vol", "--copies", "4"]);
    cluster.until("the new members", |c| (copies(c) == [16, 0]).then_some(()));
    cluster.detach("vol");
    until_changed(&cluster, [16, 0]);
    let is_filled = |disk: &Value| disk["class"] != "ssd" || disk["used"].as_u64() >= Some(16 * MIB);
    assert!(cluster.disks().iter().all(is_filled), "{:?}", cluster.disks());
}
