//! Encrypted volumes: what guests read, and what a stolen disk shows.

use crate::clones::snapshot;
use crate::cluster::{Cluster, MIB};
use crate::snapshots::{exported, with_guest};
use levee_harness::command::Ran;
use levee_proto::BLOCK_SIZE;
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::unistd::{Whence, lseek};
use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;

/// Guests write this byte, and blocks that begin with the mark.
const FILL: u8 = 0x5a;
const MARK: &[u8] = b"A block:";

/// Bits per byte. Random blocks have 7.955, with a standard deviation of 0.004.
fn entropy(block: &[u8]) -> f64 {
    let mut counts = [0_u32; 256];
    block.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
    let shares = counts.iter().filter(|count| **count > 0).map(|count| f64::from(*count) / block.len() as f64);
    shares.map(|share| -share * share.log2()).sum()
}

/// Counts the blocks on the disks of node-2 that show plaintext, and the distinct ones that look random.
fn examine(cluster: &Cluster) -> (u64, u64) {
    let (mut plain, mut random, mut block) = (0, BTreeSet::new(), [0; BLOCK_SIZE]);
    for name in ["disk-1.img", "disk-2.img"] {
        let file = std::fs::File::open(cluster.disk("node-2").with_file_name(name)).unwrap();
        // Holes that were read ahead could count as data.
        posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_RANDOM).unwrap();
        let mut next = 0;
        while let Ok(at) = lseek(&file, next, Whence::SeekData) {
            file.read_exact_at(&mut block, at as u64).unwrap();
            next = at + BLOCK_SIZE as i64;
            if block != [0; BLOCK_SIZE] {
                plain += u64::from(block.chunks(16).any(|part| part == [FILL; 16] || part.starts_with(MARK)));
                random.extend((entropy(&block) > 7.9).then(|| block.to_vec()));
            }
        }
    }
    (plain, random.len() as u64)
}

#[test]
fn no_plaintext_reaches_a_disk_whatever_is_done_to_a_volume() {
    // Mirrors need six disks.
    let cluster = Cluster::start(&["--cores", "1", "--disks-per-node", "2", "--disk-size", "2G"]);
    cluster.create("vol", &["--size", "4M", "--encrypt"]);
    cluster.ok(&["volume", "resize", "vol", "--size", "8M"]);
    with_guest(&cluster, "vol", "node-1", |guest| {
        guest.fill(2 * MIB..5 * MIB + 1536, FILL);
        guest.write(0, MIB);
        // A takeover needs no provider.
        let (key, away) = (cluster.dir.join("master.key"), cluster.dir.join("away"));
        std::fs::copy(&key, &away).unwrap();
        std::fs::write(&key, "unusable").unwrap();
        cluster.kill("node-1");
        cluster.up();
        guest.check(0, MIB);
        std::fs::rename(&away, &key).unwrap();
        cluster.ok(&["snapshot", "create", "vol@a"]);
        cluster.ok(&["key", "rotate", "default"]);
        guest.fill(0..MIB, FILL);
    });
    cluster.verify_equal("vol");
    let (plain, random) = examine(&cluster);
    assert!(plain == 0 && random > 5 * MIB / BLOCK_SIZE as u64, "{plain} plain and {random} random blocks");

    cluster.ok(&["snapshot", "rollback", "vol@a"]);
    let content = exported(&cluster, "vol");
    assert!(content.starts_with(MARK) && content[5 * MIB as usize + 1535..][..2] == [FILL, 0]);
    clones(&cluster, &content);
    backups(&cluster, &content);
    assert_eq!(examine(&cluster).0, 0);

    assert!(cluster.careful(&["key", "delete", "default"]).expect(2).stderr.contains("for good"));
    cluster.ok(&["key", "delete", "default"]);
    assert!(cluster.refused(&["volume", "attach", "vol"], 1).contains("its key was deleted"));

    // The search does find what is not encrypted.
    cluster.create("plain", &["--size", "1M", "--min-copies", "3"]);
    with_guest(&cluster, "plain", "node-1", |guest| guest.write(0, MIB));
    assert!(examine(&cluster).0 >= MIB / BLOCK_SIZE as u64);
}

fn clones(cluster: &Cluster, content: &[u8]) {
    cluster.create("desk", &["--from", "vol@a", "--count", "64"]);
    cluster.until("a mirror", |c| snapshot(c, "vol", "a").filter(|s| s["read_copies"] == 6));
    // Each node has a cache of its own, and the clones begin with different copies.
    for (name, node) in [("desk-1", "node-1"), ("desk-3", "node-2"), ("desk-5", "node-3")] {
        with_guest(cluster, name, node, |guest| {
            assert!(guest.contents(8 * MIB) == content, "{name}");
            guest.fill(3 * MIB + 512..4 * MIB, FILL);
        });
    }
    cluster.ok(&["snapshot", "create", "desk-1@b"]);
    cluster.create("flat", &["--from", "desk-1@b"]);
    cluster.ok(&["volume", "flatten", "flat"]);
    assert!(exported(cluster, "flat") == content);
}

fn backups(cluster: &Cluster, content: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    let [open, sealed, key] = ["open", "sealed", "key"].map(|name| dir.path().join(name).display().to_string());
    cluster.ok(&["backup", "init", &open]);
    assert!(cluster.refused(&["backup", "create", "vol@a", "--repository", &open], 1).contains("is encrypted"));
    cluster.ok(&["backup", "init", &sealed, "--key-file", &key]);
    let backup =
        |args: &[&str]| cluster.ok(&[&["backup"], args, &["--repository", &sealed, "--key-file", &key]].concat());
    backup(&["create", "vol@a"]);
    backup(&["restore", "vol@a", "whole"]);
    cluster.kill_all();
    Ran::of(cluster.command(&["up", "--detach"]).env("LEVEE_REPOSITORY_KEY", &key)).expect(0);
    backup(&["restore", "vol@a", "lazy", "--lazy"]);
    for name in ["lazy", "whole"] {
        assert!(exported(cluster, name) == content && cluster.volume(name)["encryption"] == "encrypted", "{name}");
    }
    cluster.until("the restore", |c| c.volume("lazy")["restoring"].is_null().then_some(()));
}
