//! What the cluster knows about the copies of volumes that nobody uses, and what it does about them.

use crate::bit_rot::flip_bits;
use crate::cluster::Cluster;
use crate::snapshots::with_guest;
use levee_harness::guest::{Guest, REQUEST};

const LEN: u64 = 2 << 20;

fn start(options: &[&str]) -> Cluster {
    let cluster = Cluster::start(&[&["--disk-size", "512M"], options].concat());
    cluster
        .until("the feature", |c| c.ok(&["meta", "list"])["features"].to_string().contains("findings").then_some(()));
    cluster.create("vol", &["--size", "4M"]);
    cluster
}

fn until_well(cluster: &Cluster) {
    cluster.until("all is well", |c| c.careful(&["doctor"]).stdout.contains("All is well").then_some(()));
}

fn until_said(cluster: &Cluster, words: &str) -> String {
    cluster.until(words, |c| Some(c.doctor().stdout).filter(|said| said.contains(words)))
}

/// The first blocks are then no longer in the last batch of a log, where damage looks like a torn write.
fn fill(cluster: &Cluster, guest: &mut Guest) {
    guest.write(0, LEN);
    cluster.verify_equal("vol");
    guest.write(LEN, REQUEST as u64);
    cluster.verify_equal("vol");
}

#[test]
fn a_detached_volume_catches_up_before_all_is_well() {
    let cluster = start(&[]);
    cluster.kill("node-3");
    with_guest(&cluster, "vol", "node-1", |guest| guest.write(0, LEN));
    cluster.until("the count", |c| (c.status()["repair"]["degraded_chunks"] == 4).then_some(()));
    cluster.kill_all();
    cluster.up();
    until_well(&cluster);
    // The report of node-3 may lag. With the other nodes gone, it can only show what the disk had by now.
    cluster.kill("node-1");
    cluster.kill("node-2");
    cluster.until("the third copy", |c| (c.disk_of("node-3")["used"].as_u64().unwrap() >= LEN).then_some(()));
}

#[test]
fn a_removed_disk_is_replaced_at_its_path_when_its_copies_have_no_other_place() {
    let cluster = start(&[]);
    with_guest(&cluster, "vol", "node-1", |guest| guest.write(0, LEN));
    for (node, is_swapped) in [("node-1", false), ("node-2", true), ("node-3", false)] {
        until_well(&cluster);
        let old = cluster.disk_of(node);
        let path = old["path"].as_str().unwrap();
        let add = |options: &[&'static str]| [&["disk", "add", node, path], options].concat();
        let check_refusal = || assert!(cluster.refused(&add(&["--format", "--force"]), 1).contains("remove it first"));
        let remove = || cluster.ok(&["disk", "remove", &old["id"].to_string(), "--force"]);
        check_refusal();
        remove();
        cluster.ok(&["disk", "undrain", &old["id"].to_string()]);
        check_refusal();
        remove();
        let refusal = cluster.refused(&add(&[]), 1);
        assert!(refusal.contains("--format --force"), "{refusal}");
        if is_swapped {
            std::fs::remove_file(path).unwrap();
        }
        cluster.ok(&add(if is_swapped { &["--format", "--size", "512M"] } else { &["--format", "--force"] }));
        cluster.until("the old disk has left", |c| (c.disk_of(node)["id"] != old["id"]).then_some(()));
    }
    until_well(&cluster);
    cluster.verify_equal("vol");
    with_guest(&cluster, "vol", "node-1", |guest| guest.check(0, LEN));
}

#[test]
fn a_removed_disk_is_still_served_after_its_replacement_was_refused() {
    let cluster = start(&[]);
    with_guest(&cluster, "vol", "node-1", |guest| guest.write(0, LEN));
    let old = cluster.disk_of("node-1");
    let (id, path) = (old["id"].to_string(), old["path"].as_str().unwrap());
    cluster.ok(&["disk", "remove", &id, "--force"]);
    let link = format!("{path}.link");
    std::os::unix::fs::symlink(path, &link).unwrap();
    assert!(cluster.refused(&["disk", "add", "node-1", &link], 1).contains("was removed"));
    let refusal = cluster.refused(&["disk", "add", "node-1", &link, "--format", "--force", "--size", "1G"], 1);
    assert!(refusal.contains("leave --size out"), "{refusal}");
    cluster.ok(&["disk", "undrain", &id]);
    assert!(cluster.refused(&["disk", "add", "node-1", path], 1).contains("remove it first"));
    until_well(&cluster);
    cluster.verify_equal("vol");
}

#[test]
fn the_only_disk_of_a_node_is_replaced_at_its_path_after_its_copies_have_moved() {
    let cluster = start(&[]);
    cluster.ok(&["volume", "set", "vol", "--copies", "2"]);
    with_guest(&cluster, "vol", "node-1", |guest| guest.write(0, LEN));
    until_well(&cluster);
    let old = cluster.disk_of("node-1");
    assert_ne!(old["replicas"], 0);
    let path = old["path"].as_str().unwrap();
    cluster.ok(&["disk", "remove", &old["id"].to_string(), "--force"]);
    cluster.until("the old disk has left", |c| (!c.ok(&["disk", "list"]).to_string().contains(path)).then_some(()));
    cluster.ok(&["disk", "add", "node-1", path, "--format", "--force"]);
    until_well(&cluster);
    with_guest(&cluster, "vol", "node-1", |guest| guest.check(0, LEN));
}

#[test]
fn a_block_returns_with_the_copy_that_was_replaced() {
    lose_a_block_until_its_node_returns(true);
}

#[test]
fn the_repair_of_a_detached_volume_reports_the_block_that_it_cannot_read() {
    lose_a_block_until_its_node_returns(false);
}

fn lose_a_block_until_its_node_returns(is_attached: bool) {
    let cluster = start(&["--repair-after", "5"]);
    cluster.ok(&["volume", "set", "vol", "--copies", "2"]);
    let spare = cluster.disk_of("node-3")["id"].to_string();
    cluster.ok(&["disk", "drain", &spare]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    fill(&cluster, &mut guest);
    guest.close();
    if !is_attached {
        cluster.detach("vol");
    }
    cluster.ok(&["disk", "undrain", &spare]);
    flip_bits(&cluster.disk("node-1"), [10].into_iter());
    cluster.kill("node-2");
    until_said(&cluster, "of node-2 may still have it");
    cluster.detach("vol");
    cluster.until("the record", |c| (c.volume("vol")["redundancy"]["lost"] == true).then_some(()));
    let old = cluster.disk_of("node-2")["id"].to_string();
    assert!(cluster.refused(&["disk", "remove", &old], 1).contains("--force"));

    cluster.up();
    until_well(&cluster);
    cluster.verify_equal("vol");
    cluster.until("the old copy is released", |c| (c.disk_of("node-2")["replicas"] == 0).then_some(()));
}

#[test]
fn damage_that_a_clone_finds_in_its_detached_parent_is_repaired() {
    let cluster = start(&[]);
    with_guest(&cluster, "vol", "node-1", |guest| fill(&cluster, guest));
    cluster.ok(&["snapshot", "create", "vol@base"]);
    cluster.ok(&["volume", "create", "clone", "--from", "vol@base"]);
    let idle =
        |c: &Cluster| Some(c.volume("vol")).filter(|it| it["attachment"].is_null()).map(|it| it["epoch"].clone());
    let before = cluster.until("the parent is closed", idle);
    flip_bits(&cluster.disk("node-1"), [10].into_iter());
    with_guest(&cluster, "clone", "node-1", |guest| guest.check(0, LEN));
    cluster.until("the parent is repaired", |c| idle(c).filter(|epoch| *epoch != before));
    until_well(&cluster);
    cluster.verify_equal("vol");
}

#[test]
fn an_old_copy_that_cannot_heal_a_block_makes_way_for_a_repair() {
    let cluster = start(&["--nodes", "4", "--repair-after", "5"]);
    cluster.ok(&["node", "drain", "node-4"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    fill(&cluster, &mut guest);
    cluster.ok(&["node", "undrain", "node-4"]);
    ["node-1", "node-2", "node-3"].into_iter().for_each(|node| flip_bits(&cluster.disk(node), [10].into_iter()));
    cluster.kill("node-2");
    until_said(&cluster, "of node-2 may still have it");
    cluster.up();
    cluster.kill("node-3");
    until_said(&cluster, "of node-3 may still have it");
    cluster.until("the repair", |c| (c.status()["repair"]["degraded_chunks"] == 0).then_some(()));
}
