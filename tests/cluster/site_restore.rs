//! A lost site is rebuilt from its backups.

use crate::cluster::{Cluster, MIB};
use levee_harness::guest::Guest;
use serde_json::{Value, json};
use std::path::Path;

fn levee(cluster: &Cluster, line: &str) -> Value {
    cluster.ok(&line.split(' ').collect::<Vec<_>>())
}

/// The largest data object, with a bit flipped in its last frame.
fn damage(repository: &Path) {
    let objects = std::fs::read_dir(repository.join("data")).unwrap().map(|entry| entry.unwrap().path());
    let path = objects.max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    let at = bytes.len() - 20;
    bytes[at] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

fn back_up_a_site(repository: &Path, to: &str) {
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    cluster.ok(&["backup", "init", repository.to_str().unwrap()]);
    levee(&cluster, "type create gold --iops 90000");
    levee(&cluster, "project create acme --volumes 7");
    levee(&cluster, "volume create db --size 64M --copies 2 --type gold --label team=db --protect");
    levee(&cluster, "volume create web --size 32M --copies 1 --project acme");
    let mut guest = Guest::connect(&cluster.attach("db", "node-1"));
    for (snapshot, written) in [("db@old", MIB), ("db@new", 3 * MIB)] {
        guest.write(0, written);
        levee(&cluster, &format!("snapshot create {snapshot}"));
        levee(&cluster, &format!("backup create {snapshot} {to}"));
    }
    assert_eq!(cluster.volume("db")["last_backup"]["snapshot"], "new");
    levee(&cluster, &format!("backup run web --keep-last 1 --project acme {to}"));
}

#[test]
fn one_command_restores_every_volume_with_its_settings() {
    let dir = tempfile::tempdir().unwrap();
    let repository = dir.path().join("backups");
    let at = format!("--repository {}", repository.display());
    back_up_a_site(&repository, &at);

    let cluster = Cluster::start(&["--disk-size", "1G"]);
    let report = levee(&cluster, &format!("backup restore --all {at}"));
    assert_eq!((&report["restored"][0], report["restored"].as_array().unwrap().len()), (&json!("db@new"), 2));
    let db = cluster.volume("db");
    assert_eq!((&db["copies"], &db["protected"], &db["labels"]), (&json!(2), &json!(true), &json!({"team": "db"})));
    assert_eq!(db["qos"]["volume_type"], "gold");
    assert_eq!(levee(&cluster, "volume show web --project acme")["copies"], 1);
    let projects = levee(&cluster, "project list");
    assert_eq!(projects.as_array().unwrap().iter().find(|it| it["name"] == "acme").unwrap()["quotas"]["volumes"], 7);
    Guest::connect(&cluster.attach("db", "node-2")).check(0, 3 * MIB);
    assert_eq!(levee(&cluster, &format!("backup restore --all {at}"))["existing"], report["restored"]);

    damage(&repository);
    let restore = ["backup", "restore", "db@new", "rest", "--repository", repository.to_str().unwrap()];
    assert!(cluster.refused(&restore, 1).contains("--partial"));
    let partial = cluster.run(&[&restore[..], &["--partial"]].concat()).expect(1).json();
    assert_eq!(partial["missing"], json!([{"offset": 3 * MIB - 65536, "length": 65536}]));
    let mut guest = Guest::connect(&cluster.attach("rest", "node-2"));
    guest.check(0, 3 * MIB - 65536);
    guest.check_zeroes(3 * MIB - 65536, MIB);
}
