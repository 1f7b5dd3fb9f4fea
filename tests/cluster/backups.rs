//! Snapshots that are kept outside of the cluster, and come back.

use crate::cluster::{Cluster, MIB};
use levee_harness::guest::{BLOCK, Guest};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// What a volume holds.
fn content(cluster: &Cluster, volume: &str, dir: &Path) -> Vec<u8> {
    let path = dir.join(volume);
    cluster.ok(&["volume", "export", volume, path.to_str().unwrap(), "--format", "raw", "--overwrite"]);
    std::fs::read(path).unwrap()
}

/// Its own old backups and snapshots go, also those under a former name of the volume; others stay.
fn run_by_timer(cluster: &Cluster, backup: impl Fn(&[&str]) -> Value) {
    cluster.ok(&["snapshot", "create", "vol@backup-2020-01-01-0300"]);
    cluster.ok(&["volume", "rename", "vol", "was"]);
    backup(&["create", "was@backup-2020-01-01-0300"]);
    cluster.ok(&["volume", "rename", "was", "vol"]);
    let ran = backup(&["run", "vol", "--keep-last", "1"]);
    assert_eq!((&ran["backups"][0]["since"], &ran["failed"]), (&"was@backup-2020-01-01-0300".into(), &json!([])));
    let names = |list: Value| list.as_array().unwrap().iter().map(|b| b["name"].clone()).collect::<Vec<_>>();
    let made = ran["backups"][0]["name"].clone();
    assert_eq!(names(backup(&["list"])), [json!("vol@tuesday"), json!("vol@wednesday"), made.clone()]);
    let snapshots = names(cluster.ok(&["snapshot", "list", "vol"]));
    assert_eq!(snapshots[..3], [json!("monday"), json!("tuesday"), json!("wednesday")]);
    assert!(snapshots.len() == 4 && made.as_str().unwrap().ends_with(snapshots[3].as_str().unwrap()), "{snapshots:?}");
}

/// A failure is visible in the cluster until the backups are made.
fn run_by_schedule(cluster: &Cluster, backup: impl Fn(&[&str]) -> Value) {
    let old = "vol@leap-2020-02-29-0300";
    cluster.ok(&["snapshot", "create", old]);
    backup(&["create", old]);
    cluster.run(&["schedule", "create", "leap", "vo*", "--at", "0 3 29 2 *", "--backup"]).expect(2);
    cluster.ok(&["schedule", "create", "leap", "vo*", "--at", "0 3 29 2 *", "--keep-last", "2", "--backup"]);
    assert_eq!(backup(&["run", "--scheduled"])["backups"], json!([]));
    cluster.ok(&["schedule", "run", "leap"]);
    cluster.run(&["backup", "run", "--scheduled", "--repository", "/nowhere"]).expect(1);
    let is_reported = |c: &Cluster| c.run(&["doctor"]).stdout.contains("no repository at /nowhere");
    cluster.until("the failure is reported", |c| is_reported(c).then_some(()));
    assert_eq!(backup(&["run", "--scheduled"])["backups"][0]["since"], old);
    let info = &cluster.ok(&["schedule", "list"])[0];
    assert!(info["backup_problem"].is_null() && info["backed_up_at"] == info["last_run_at"], "{info}");
    assert_eq!(backup(&["run", "--scheduled"])["backups"], json!([]));
}

#[test]
fn backups_hold_what_snapshots_held_and_read_only_what_has_changed() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    let repository: PathBuf = dir.path().join("backups");
    let backup =
        |args: &[&str]| cluster.ok(&[&["backup"], args, &["--repository", repository.to_str().unwrap()]].concat());
    cluster.ok(&["backup", "init", repository.to_str().unwrap()]);
    cluster.create("vol", &["--size", "96M"]);
    let socket = cluster.attach("vol", "node-1");
    let mut guest = Guest::connect(&socket);
    guest.write(3 * MIB, 40 * MIB);
    cluster.ok(&["snapshot", "create", "vol@monday"]);
    let first = backup(&["create", "vol@monday"]);
    assert!(first["since"].is_null() && first["read"].as_u64() >= Some(40 * MIB), "{first}");

    // The guest goes on. A few blocks here and there have changed since.
    for block in [0, 5000, 5002, 12_000] {
        guest.begin_block(block * BLOCK as u64);
    }
    guest.fill(20 * MIB..21 * MIB, 9);
    cluster.ok(&["snapshot", "create", "vol@tuesday"]);
    guest.fill(0..4 * MIB, 8);
    let second = backup(&["create", "vol@tuesday"]);
    assert_eq!(second["since"], "vol@monday");
    assert!(second["read"].as_u64() <= Some(MIB + 8 * BLOCK as u64), "{second}");
    assert_eq!(backup(&["verify"])["wrong"], json!([]));
    drop(guest);
    cluster.detach("vol");

    // It goes back to what it was, and on from there, on a larger disk.
    cluster.ok(&["snapshot", "rollback", "vol@monday"]);
    cluster.ok(&["volume", "resize", "vol", "--size", "200M"]);
    cluster.ok(&["snapshot", "create", "vol@wednesday"]);
    assert_eq!(backup(&["create", "vol@wednesday"])["since"], "vol@tuesday");

    for day in ["monday", "tuesday", "wednesday"] {
        let (snapshot, clone) = (format!("vol@{day}"), format!("clone-{day}"));
        backup(&["restore", &snapshot, day, "--copies", "2"]);
        cluster.ok(&["volume", "create", &clone, "--from", &snapshot]);
        assert!(content(&cluster, day, dir.path()) == content(&cluster, &clone, dir.path()), "{day}");
    }
    backup(&["delete", "vol@monday"]);
    backup(&["clean"]);
    assert_eq!(backup(&["verify", "vol@tuesday"])["wrong"], json!([]));
    assert_eq!(backup(&["list"]).as_array().unwrap().len(), 2);

    run_by_timer(&cluster, backup);
    run_by_schedule(&cluster, backup);
    let line = cluster.refused(&["backup", "create", "vol@tuesday", "--repository", repository.to_str().unwrap()], 1);
    assert!(line.contains("has a backup vol@tuesday already"), "{line}");
}

#[test]
fn a_volume_is_used_while_it_is_restored() {
    let dir = tempfile::tempdir().unwrap();
    let repository = dir.path().join("backups");
    let repository = repository.to_str().unwrap();
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    let backup = |args: &[&str]| cluster.ok(&[&["backup"], args, &["--repository", repository]].concat());
    cluster.ok(&["backup", "init", repository]);
    cluster.create("vol", &["--size", "160M"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.write(0, 100 * MIB);
    cluster.ok(&["snapshot", "create", "vol@monday"]);
    backup(&["create", "vol@monday", "--as-image", "golden"]);

    cluster.ok(&["volume", "create", "copy", "--from", "golden", "--repository", repository]);
    backup(&["delete", "golden@image"]);
    backup(&["clean"]);
    let mut guest = Guest::connect(&cluster.attach("copy", "node-2"));
    guest.check(90 * MIB, MIB);
    guest.fill(10 * MIB..11 * MIB, 7);
    guest.discard(50 * MIB, MIB);
    drop(guest);
    cluster.kill("node-2");
    cluster.up();
    let mut guest = Guest::connect(&cluster.attach("copy", "node-2"));
    let check = |guest: &mut Guest| {
        guest.check(0, 10 * MIB);
        assert!(guest.contents(11 * MIB)[10 * MIB as usize..].iter().all(|byte| *byte == 7));
        guest.check(11 * MIB, 39 * MIB);
        guest.check_zeroes(50 * MIB, MIB);
        guest.check(51 * MIB, 49 * MIB);
        guest.check_zeroes(100 * MIB, 60 * MIB);
    };
    check(&mut guest);
    cluster.until("the volume has everything", |c| c.volume("copy")["restoring"].is_null().then_some(()));
    std::fs::remove_dir_all(repository).unwrap();
    check(&mut guest);
    drop(guest);
    cluster.ok(&["snapshot", "create", "copy@tuesday"]);
    cluster.verify_equal("copy");
}
