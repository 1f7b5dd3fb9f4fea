//! Volumes that come back from a single copy.

use crate::cluster::{Cluster, MIB};
use levee_harness::guest::{BLOCK, Guest};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Stdio;

fn write_and_detach(cluster: &Cluster, offsets: &[u64]) {
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    offsets.iter().for_each(|offset| guest.write(*offset, MIB));
    guest.close();
    cluster.verify_equal("vol");
    cluster.detach("vol");
}

fn until_salvage_is_advised(cluster: &Cluster) {
    cluster
        .until("salvage is advised", |c| c.run(&["doctor"]).stdout.contains("levee volume salvage vol").then_some(()));
}

/// The position of the first index page that the newest checkpoint names; see `docs/internals/disk-format.md`.
fn first_index_page(disk: &File) -> u64 {
    let number = |at: u64, len: usize| {
        let mut bytes = [0; 8];
        disk.read_exact_at(&mut bytes[..len], at).unwrap();
        u64::from_le_bytes(bytes)
    };
    let (shard, block) = (MIB, BLOCK as u64);
    let segments = shard + 16 * block;
    let root = [shard, shard + 8 * block].into_iter().max_by_key(|root| number(root + 24, 8)).unwrap();
    let checkpoint = segments + number(root + 104, 4) * 4 * MIB;
    let replicas = (1..1024).map(|n| checkpoint + n * block).find(|piece| number(piece + 6, 2) == 3).unwrap();
    assert_eq!(number(replicas + 100, 4), 0, "the entries of block 0 are in a page of their own");
    segments + number(replicas + 104, 4) * block
}

#[test]
fn a_volume_comes_back_from_one_of_three_copies_and_regains_the_others() {
    let cluster = Cluster::start(&["--disk-size", "512M"]);
    cluster.create("vol", &["--size", "256M"]);
    write_and_detach(&cluster, &[0, MIB]);
    cluster.ok(&["up", "--detach", "--nodes", "5"]);
    let nodes = cluster.ok(&["node", "list"]);
    let lost = |id| {
        nodes.as_array().unwrap().iter().any(|n| n["id"] == id && (n["name"] == "node-2" || n["name"] == "node-3"))
    };
    let disks = cluster.ok(&["disk", "list"]);
    let disks = disks.as_array().unwrap().iter().filter(|disk| lost(disk["node"].clone()));
    let disks: Vec<String> = disks.map(|disk| disk["id"].to_string()).collect();
    ["node-2", "node-3"].into_iter().for_each(|node| cluster.kill(node));
    for disk in &disks {
        cluster.ok(&["disk", "fail", disk]);
    }
    let attach = ["volume", "attach", "vol", "--node", "node-1", "--timeout", "3s"];
    assert!(cluster.refused(&attach, 1).contains("it stays attached"));
    until_salvage_is_advised(&cluster);
    assert!(cluster.refused(&["volume", "salvage", "vol"], 1).contains("detached"));
    cluster.ok(&["volume", "detach", "vol"]);

    let asked = cluster.careful(&["volume", "salvage", "vol"]).expect(2).stderr;
    assert!(asked.contains("4 chunks (up to 256 MiB) may lack writes") && asked.contains("--yes"), "{asked}");
    assert_eq!(cluster.ok(&["volume", "salvage", "vol"])["stale_chunks"], 4);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.check(0, 2 * MIB);
    guest.discard(0, MIB);
    guest.write(2 * MIB, MIB);
    guest.close();
    cluster.until("all copies are there again", |c| {
        let report = &c.report("vol");
        (report["degraded_chunks"] == 0 && report["leaving_replicas"] == 0).then_some(())
    });
    cluster.verify_equal("vol");
    cluster.detach("vol");

    // The lost nodes return with their old data, and the survivor fails.
    cluster.up();
    cluster.kill("node-1");
    let mut guest = Guest::connect(&cluster.attach("vol", "node-2"));
    guest.check_zeroes(0, MIB);
    guest.check(MIB, 2 * MIB);
    guest.close();
}

#[test]
fn the_only_copy_is_used_without_the_page_that_its_index_has_lost() {
    let cluster = Cluster::start(&["--nodes", "1", "--cores", "1", "--disk-size", "512M"]);
    cluster.create("vol", &["--size", "256M", "--copies", "1"]);
    // In two pages of the first chunk.
    let offsets = [0, 128 * MIB];
    write_and_detach(&cluster, &offsets);
    // Two restarts leave the pages of the index in the log.
    for _ in 0..2 {
        cluster.ok(&["down", "node-1"]);
        cluster.up();
    }
    let disk = File::options().read(true).write(true).open(cluster.disk("node-1")).unwrap();
    disk.write_all_at(&[0xff; BLOCK], first_index_page(&disk)).unwrap();
    disk.sync_all().unwrap();

    cluster.attach("vol", "node-1");
    // It finds the damage, and then waits for the chunk.
    let mut verify = cluster.command(&["volume", "verify", "vol"]).stderr(Stdio::null()).spawn().unwrap();
    until_salvage_is_advised(&cluster);
    verify.kill().unwrap();
    verify.wait().unwrap();
    cluster.ok(&["volume", "detach", "vol"]);
    // Without a gateway, only the node's heartbeats say so.
    until_salvage_is_advised(&cluster);
    cluster.ok(&["volume", "salvage", "vol"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.check_zeroes(offsets[0], BLOCK as u64);
    guest.check(offsets[1], MIB);
    guest.write(0, MIB);
    guest.check(0, MIB);
    guest.close();
    cluster.verify_equal("vol");
}
