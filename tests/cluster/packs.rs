//! Cold policies and packs: refusals, snapshots and backups across a packing, lost nodes, and detached volumes.

use crate::cluster::{Cluster, MIB};
use crate::snapshots::{exported, held, with_guest};
use levee_harness::guest::Guest;
use serde_json::{Value, json};

/// Four chunks with 5 MiB each; a chunk with less than 4 MiB is not packed.
const LEN: u64 = 20 * MIB;

/// A cluster with an empty volume `vol`.
fn start(nodes: &str) -> Cluster {
    let cluster = Cluster::start(&["--nodes", nodes, "--disk-size", "1G", "--repair-after", "5"]);
    cluster.create("vol", &["--size", "20M"]);
    cluster
}

fn cold(cluster: &Cluster) -> Value {
    cluster.volume("vol")["cold"].clone()
}

fn pack_report(cluster: &Cluster) -> Value {
    cluster.report("vol")["packs"].clone()
}

#[test]
fn policies_are_checked_and_a_pass_without_enough_nodes_fails_with_the_reason() {
    let cluster = start("3");
    let refused = |args: &[&str], status| cluster.refused(&[&["volume"], args].concat(), status);
    assert!(refused(&["cold", "vol", "--code", "4+2"], 1).contains("4+2 needs 6 live nodes"));
    assert!(refused(&["cold", "vol", "--code", "2+1"], 1).contains("--single-parity"));
    assert!(refused(&["cold", "vol", "--after", "1h"], 2).contains("--code 4+2"));
    assert!(refused(&["pack", "vol"], 1).contains("has no cold policy"));
    assert!(cluster.refused(&["type", "create", "wide", "--code", "2+2"], 1).contains("2+2 needs 4 live nodes"));
    cluster.run(&["volume", "cold", "vol", "--off", "--after", "1h"]).expect(2);

    cluster.ok(&["type", "create", "small", "--code", "2+1", "--single-parity"]);
    assert_eq!(
        cluster.ok(&["type", "cold", "small", "--after", "2h"])["cold"]["code"],
        json!({"data": 2, "parity": 1})
    );
    cluster.ok(&["volume", "retype", "vol", "small"]);
    let own = cluster.ok(&["volume", "cold", "vol", "--after", "3h"])["cold"].clone();
    assert_eq!((&own["from_type"], &own["policy"]["after_s"]), (&json!(false), &json!(10_800)));
    cluster.ok(&["volume", "cold", "vol", "--off"]);
    let shown = cluster.careful(&["volume", "cold", "vol"]).expect(0).stdout;
    assert!(shown.contains("the cold policy of its type: 2+1 after 2"), "{shown}");

    cluster.ok(&["volume", "set", "vol", "--copies", "2"]);
    with_guest(&cluster, "vol", "node-1", |guest| guest.write(0, LEN));
    assert!(cluster.refused(&["node", "drain", "node-3"], 2).contains("packs of volume 'vol' have 3 fragments"));
    cluster.ok(&["node", "drain", "node-3", "--force", "--wait", "--timeout", "2m"]);
    let failed = cluster.run(&["volume", "pack", "vol", "--wait"]).expect(1);
    assert!(
        failed.stderr.contains("is not fully packed") && failed.stderr.contains("3 live nodes"),
        "{}",
        failed.stderr
    );
    cluster.until("the warning", |c| c.run(&["doctor"]).stdout.contains("cannot be satisfied").then_some(()));
    cluster.ok(&["node", "undrain", "node-3"]);
    let packed = cluster.ok(&["volume", "pack", "vol", "--wait"])["cold"].clone();
    assert_eq!((&packed["packs"], &packed["problem"]), (&json!(4), &Value::Null), "{packed}");

    cluster.ok(&["type", "cold", "small", "--off"]);
    assert!(cluster.refused(&["node", "drain", "node-3"], 2).contains("packs of volume 'vol' have 3 fragments"));
}

#[test]
fn snapshots_clones_and_incremental_backups_are_the_same_across_a_packing() {
    let (cluster, dir) = (start("4"), tempfile::tempdir().unwrap());
    let repository = dir.path().join("backups");
    let repository = repository.to_str().unwrap();
    let backup = |args: &[&str]| cluster.ok(&[&["backup"], args, &["--repository", repository]].concat());
    cluster.ok(&["backup", "init", repository]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.write(0, LEN);
    cluster.ok(&["snapshot", "create", "vol@before"]);
    let before = guest.contents(LEN);
    backup(&["create", "vol@before"]);
    cluster.create("clone", &["--from", "vol@before"]);
    let mut clone = Guest::connect(&cluster.attach("clone", "node-2"));
    clone.check(0, MIB);

    guest.fill(2 * MIB..3 * MIB, 7);
    cluster.ok(&["volume", "cold", "vol", "--code", "2+2"]);
    let packed = cluster.ok(&["volume", "pack", "vol", "--wait"])["cold"].clone();
    assert_eq!((&packed["packs"], &packed["data_bytes"]), (&json!(4), &json!(LEN + MIB)), "{packed}");
    assert!(packed["disk_bytes"].as_u64().unwrap() < (LEN + MIB) * 21 / 10, "{packed}");
    assert_eq!(cluster.status()["packs"]["on_disks"], packed["disk_bytes"]);
    assert!(cluster.careful(&["volume", "show", "vol"]).stdout.contains("4 packs with 21 MiB of data"));
    guest.fill(9 * MIB..10 * MIB, 8);
    cluster.ok(&["snapshot", "create", "vol@after"]);

    let mut after = before.clone();
    after[2 << 20..3 << 20].fill(7);
    after[9 << 20..10 << 20].fill(8);
    assert!(guest.contents(LEN) == after && clone.contents(LEN) == before && held(&cluster, "vol@before") == before);
    let second = backup(&["create", "vol@after"]);
    assert_eq!((&second["since"], &second["read"]), (&json!("vol@before"), &json!(2 * MIB)), "{second}");
    backup(&["restore", "vol@after", "restored"]);
    assert!(exported(&cluster, "restored") == after);
    cluster.verify_equal("vol");
}

#[test]
fn packs_are_read_without_two_nodes_and_become_whole_again() {
    let cluster = start("6");
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.write(0, LEN);
    cluster.ok(&["volume", "cold", "vol", "--code", "2+2"]);
    assert_eq!(cluster.ok(&["volume", "pack", "vol", "--wait"])["cold"]["packs"], 4);

    cluster.ok(&["maintenance", "start", "--for", "1h"]);
    ["node-5", "node-6"].into_iter().for_each(|node| cluster.kill(node));
    guest.check(0, LEN);
    cluster.until("degraded packs", |c| (pack_report(c)["degraded"].as_u64() > Some(0)).then_some(()));
    assert!(cluster.doctor().stdout.contains("fragments, so reads are slower"));
    assert!(cluster.metric_values("node-1")["levee_volume_packs_degraded{volume=\"vol\"}"] > 0.0);

    cluster.ok(&["maintenance", "stop"]);
    cluster.until("empty dead disks", |c| {
        let disks = c.ok(&["disk", "list"]);
        let emptied = disks.as_array().unwrap().iter().filter(|disk| disk["state"] == "dead" && disk["replicas"] == 0);
        (emptied.count() == 2).then_some(())
    });
    cluster.until("whole chunks", |c| (c.report("vol")["degraded_chunks"] == 0).then_some(()));
    cluster.verify_equal("vol");

    // Every pack has a fragment on each remaining node, so these reads need the rebuilt ones.
    ["node-2", "node-3"].into_iter().for_each(|node| cluster.kill(node));
    guest.check(0, LEN);
}

#[test]
fn a_detached_volume_is_packed_without_a_command() {
    let cluster = start("4");
    with_guest(&cluster, "vol", "node-1", |guest| guest.write(0, LEN));
    cluster.ok(&["volume", "cold", "vol", "--code", "2+2", "--after", "1s"]);
    cluster.until("the packs", |c| Some(cold(c)).filter(|cold| cold["packs"] == 4 && cold["packing"] == false));
    cluster.until("the end of the pass", |c| c.volume("vol")["attachment"].is_null().then_some(()));
    cluster.until("the metric", |c| c.metrics(None).contains("\nlevee_packs 4\n").then_some(()));
    // On a busy machine, a node can count as slow for a while.
    cluster.until("all is well", |c| (c.run(&["doctor"]).status == 0).then_some(()));

    cluster.ok(&["maintenance", "start", "--for", "1h"]);
    cluster.kill("node-4");
    cluster.until("the note", |c| c.run(&["doctor"]).stdout.contains("4 packs of 1 unserved volume").then_some(()));
    with_guest(&cluster, "vol", "node-2", |guest| guest.check(0, LEN));
}

#[test]
fn a_clone_reads_its_packed_parent_without_a_meta_server() {
    let cluster = start("4");
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.write(0, LEN);
    cluster.ok(&["snapshot", "create", "vol@base"]);
    cluster.create("clone", &["--from", "vol@base"]);
    let mut clone = Guest::connect(&cluster.attach("clone", "node-2"));
    cluster.ok(&["volume", "cold", "vol", "--code", "2+2"]);
    cluster.ok(&["volume", "pack", "vol", "--wait"]);
    cluster.until("the old copies are deleted", |cluster| {
        let placed: u64 = cluster.disks().iter().filter_map(|disk| disk["replicas"].as_u64()).sum();
        // Four chunks with four fragments and three copies each.
        (placed == 4 * 7).then_some(())
    });
    cluster.kill("meta-1");
    // Its first reads: nothing is in the daemon's cache.
    clone.check(0, LEN);
}
