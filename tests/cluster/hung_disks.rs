//! A disk that hangs delays no other disk, and neither keeps its daemon alive nor from starting.

use crate::cluster::{Cluster, MIB};
use levee_frontend::{Operation, Shape};
use levee_harness::guest::Guest;
use levee_harness::hanging::HangingDevice;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

const BLOCK: u64 = 4096;
const LEN: u64 = 8 * MIB;

fn device(directory: &Path) -> Option<HangingDevice> {
    HangingDevice::create(directory, 1 << 30).inspect_err(|e| eprintln!("skipped: no device can hang: {e:#}")).ok()
}

/// Node 1 has only the disk at `path`, and serves a volume whose blocks are scattered over it.
fn cluster_with(path: &Path) -> (Cluster, Guest) {
    let (path, directory) = (path.to_str().unwrap(), path.parent().unwrap().to_str().unwrap());
    let is_device = directory == "/dev";
    let cluster = Cluster::start(&["--disk-size", "1G", "--allow-format", if is_device { path } else { directory }]);
    let disks = cluster.ok(&["disk", "list"]);
    let old = disks.as_array().unwrap().iter().find(|disk| disk["node_name"] == "node-1").unwrap()["id"].to_string();
    let size: &[&str] = if is_device { &[] } else { &["--size", "768M"] };
    cluster.ok(&[&["disk", "add", "node-1", path, "--format"], size].concat());
    cluster.ok(&["disk", "drain", &old, "--wait"]);
    cluster.create("v", &["--size", "64M"]);
    let mut guest = Guest::connect(&cluster.attach("v", "node-1"));
    (0..LEN / BLOCK).for_each(|n| guest.begin_block(n * 1021 % (LEN / BLOCK) * BLOCK));
    guest.finish();
    (cluster, guest)
}

#[test]
fn a_guest_continues_when_the_device_below_a_disk_file_hangs() {
    let directory = tempfile::tempdir().unwrap();
    let Some(mut device) = device(directory.path()) else { return };
    let (cluster, mut guest) = cluster_with(&device.mount().unwrap().join("disk"));
    guest.check(0, MIB);
    let _hang = device.hang().unwrap();
    guest.write(0, 64 << 10);
    // These are more requests than the device's queue holds.
    for offset in (0..LEN).step_by(64 << 10) {
        guest.begin(Operation::Read { offset, len: 64 << 10 }, Shape::default());
    }
    guest.finish();
    guest.check(0, LEN);
    assert!(!cluster.log("node-1").contains("has made no progress"));
    guest.close();
}

#[test]
fn a_daemon_stops_and_starts_again_while_its_writes_hang() {
    for (is_file, how) in [(false, None), (true, Some("--kill"))] {
        let directory = tempfile::tempdir().unwrap();
        let Some(mut device) = device(directory.path()) else { return };
        let path = if is_file { device.mount().unwrap().join("disk") } else { device.path().into() };
        let (cluster, mut guest) = cluster_with(&path);
        let _hang = device.hang().unwrap();
        guest.write(0, 2 * LEN);
        cluster.ok(&["down", "node-1"].into_iter().chain(how).collect::<Vec<_>>());
        cluster.up();
        guest.check(0, 2 * LEN);
        assert!(cluster.log("node-1").contains("continuing without it"));
        guest.close();
    }
}

#[test]
fn a_daemon_that_was_frozen_keeps_its_disk() {
    let directory = tempfile::tempdir().unwrap();
    let Some(device) = device(directory.path()) else { return };
    let (cluster, mut guest) = cluster_with(device.path());
    let daemon = cluster.daemon("node-1");
    // The write is outstanding from before the freeze until the daemon has checked its disks again.
    let hang = device.hang().unwrap();
    guest.write(0, BLOCK);
    daemon.halt().unwrap();
    sleep(Duration::from_secs(31));
    daemon.resume().unwrap();
    sleep(Duration::from_secs(2));
    drop(hang);
    guest.check(0, LEN);
    assert!(!cluster.log("node-1").contains("out of service"));
    guest.close();
}

#[test]
fn a_format_that_hangs_keeps_no_other_disk_from_the_next_daemon() {
    let directory = tempfile::tempdir().unwrap();
    let Some(mut device) = device(directory.path()) else { return };
    let mounted = device.mount().unwrap();
    let cluster = Cluster::start(&["--nodes", "1", "--allow-format", mounted.to_str().unwrap()]);
    cluster.create("v", &["--size", "64M", "--copies", "1"]);
    let mut guest = Guest::connect(&cluster.attach("v", "node-1"));
    guest.write(0, MIB);
    let (_hang, path) = (device.hang().unwrap(), mounted.join("disk"));
    let add = ["disk", "add", "node-1", path.to_str().unwrap(), "--format", "--size", "512M"];
    let mut adding = cluster.command(&add).spawn().unwrap();
    cluster.until("the format has begun", |_| path.exists().then_some(()));
    assert!(adding.try_wait().unwrap().is_none());
    cluster.kill("node-1");
    cluster.up();
    guest.check(0, MIB);
    assert!(!adding.wait().unwrap().success());
    guest.close();
}
