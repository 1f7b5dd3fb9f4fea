//! `levee-stored grow`: a disk keeps its data and gains capacity.

use crate::cluster::Cluster;
use levee_harness::command::built;
use levee_harness::guest::Guest;
use std::process::Command;

const LEN: u64 = 8 << 20;

/// The exit status, and what it says.
fn grow(cluster: &Cluster, size: &str) -> (Option<i32>, String) {
    let mut command = Command::new(built().with_file_name("levee-stored"));
    let output = command.arg("grow").arg(cluster.disk("node-1")).args(["--size", size]).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into())
}

#[test]
fn a_disk_grows_in_place() {
    let cluster = Cluster::start(&["--nodes", "1", "--cores", "2", "--disk-size", "512M"]);
    let capacity = |cluster: &Cluster| cluster.ok(&["disk", "list"])[0]["capacity"].as_u64().unwrap();
    let before = capacity(&cluster);
    cluster.create("vol", &["--size", "64M", "--copies", "1"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.write(0, LEN);
    let log = || cluster.log("node-1");
    cluster.until("the disk is converted", |_| log().contains("to format version 3").then_some(()));
    guest.write(LEN, LEN);

    cluster.ok(&["down", "node-1"]);
    assert!(matches!(grow(&cluster, "256M"), (Some(1), said) if said.contains("cannot shrink")));
    assert!(matches!(grow(&cluster, "2G"), (Some(0), said) if said.contains("has grown")));
    assert!(matches!(grow(&cluster, "2G"), (Some(0), said) if said.contains("stays at")));
    cluster.up();
    cluster.until("the capacity has grown", |cluster| (capacity(cluster) > 4 * before).then_some(()));
    guest.check(0, 2 * LEN);
    guest.close();
}
