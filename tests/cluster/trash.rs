//! Deleted volumes come back with their data, and give way when disks are full.

use crate::cluster::{Cluster, MIB};
use levee_harness::guest::Guest;
use serde_json::{Value, json};

fn column(cluster: &Cluster, list: &str, field: &str) -> Vec<Value> {
    cluster.ok(&[list, "list"]).as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

fn write(cluster: &Cluster, volume: &str, length: u64) {
    let mut guest = Guest::connect(&cluster.attach(volume, "node-1"));
    guest.write(0, length);
    guest.close();
    cluster.detach(volume);
}

#[test]
fn a_deleted_volume_is_drained_comes_back_and_expires() {
    let cluster = Cluster::start(&["--nodes", "2", "--disk-size", "1G"]);
    cluster.create("first", &["--size", "64M", "--copies", "1", "--label", "team=db", "--protect"]);
    write(&cluster, "first", 4 * MIB);
    cluster.ok(&["volume", "rename", "first", "vol"]);
    assert!(cluster.refused(&["volume", "delete", "vol", "--purge"], 1).contains("levee volume unprotect vol"));
    cluster.ok(&["volume", "unprotect", "vol"]);
    cluster.ok(&["volume", "delete", "vol"]);
    cluster.create("vol", &["--size", "1M", "--copies", "1"]);
    assert!(cluster.metrics(None).contains("levee_trash_volumes 1"));
    for loss in [&["trash", "empty"][..], &["volume", "purge", "vol"], &["trash", "retention", "0"]] {
        assert!(cluster.careful(loss).expect(2).stderr.contains("Nothing was changed"));
    }

    cluster.ok(&["node", "drain", "node-1", "--wait", "--timeout", "2m"]);
    cluster.ok(&["down", "node-1"]);
    assert!(cluster.refused(&["volume", "undelete", "vol"], 1).contains("--as"));
    assert_eq!(cluster.ok(&["volume", "undelete", "vol", "--as", "back"])["labels"], json!({"team": "db"}));
    let mut guest = Guest::connect(&cluster.attach("back", "node-2"));
    guest.check(0, 4 * MIB);
    guest.close();

    cluster.detach("back");
    cluster.ok(&["volume", "delete", "vol", "back"]);
    cluster.ok(&["volume", "purge", "vol"]);
    assert_eq!(column(&cluster, "trash", "name"), ["back"]);
    cluster.ok(&["trash", "retention", "1s"]);
    cluster.until("its copies are deleted", |c| (column(c, "disk", "replicas") == [0, 0]).then_some(()));
}

#[test]
fn a_waiting_guest_gets_the_space_of_the_oldest_volume_after_a_warning() {
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "960M"]);
    for (name, length) in [("empty", 0), ("old", 256 * MIB), ("recent", MIB)] {
        cluster.create(name, &["--size", "256M", "--copies", "1"]);
        write(&cluster, name, length);
        cluster.ok(&["volume", "delete", name]);
    }
    // Snapshots fill the disk without another chunk.
    cluster.create("vol", &["--size", "256M", "--copies", "1"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    for snapshot in ["vol@a", "vol@b"] {
        guest.write(0, 240 * MIB);
        cluster.ok(&["snapshot", "create", snapshot]);
    }
    guest.write(0, 240 * MIB);
    guest.close();
    assert_eq!(column(&cluster, "trash", "name"), ["empty", "recent"]);
    let events = cluster.run(&["events"]).stdout;
    assert!(events.find("oldest first").unwrap() < events.find("was purged early").unwrap(), "{events}");
}
