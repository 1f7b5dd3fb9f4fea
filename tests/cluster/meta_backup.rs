//! All meta directories are lost, and a metadata backup is older than the volumes' chunks.

use crate::cluster::{Cluster, MIB};
use crate::snapshots::with_guest;
use levee_harness::command::{Ran, program};
use levee_harness::guest::Guest;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

/// Bytes that are written after the backup: `LEVEE_META_BACKUP_MIB`, at most 2048. The default fills a whole stripe.
fn bytes_to_write() -> u64 {
    std::env::var("LEVEE_META_BACKUP_MIB").map_or(8, |text| text.parse().expect("a number of MiB")) * MIB
}

/// Saves the metadata in a new repository, and returns a file that was fetched from there without a cluster.
fn through_a_repository(cluster: &Cluster) -> String {
    let [plain, repository, key, file] =
        ["plain", "repository", "key", "fetched"].map(|name| cluster.dir.join(name).display().to_string());
    cluster.ok(&["backup", "init", &plain]);
    assert!(cluster.refused(&["meta", "backup", "--repository", &plain], 1).contains("is not encrypted"));
    assert!(cluster.refused(&["meta", "fetch-backup", &file, "--repository", &plain], 1).contains("has no metadata"));
    cluster.ok(&["meta", "backup", "--repository", &plain, "--allow-unencrypted"]);

    cluster.ok(&["backup", "init", &repository, "--key-file", &key]);
    let place = ["--repository", &repository, "--key-file", &key];
    let saved = cluster.ok(&[&["meta", "backup"], &place[..]].concat());
    // Whether it cleans a repository without volumes or refuses to, the metadata must stay.
    cluster.run(&[&["backup", "clean"], &place[..]].concat());
    let fetch = |extra: &[&str]| {
        let mut command = Command::new(program("levee").unwrap());
        Ran::of(command.env_clear().args(["meta", "fetch-backup", &file]).args(place).args(extra))
    };
    let stored = |id: &str| format!("{repository}/metadata/{id}");
    let (id, other) = (saved["cluster"].as_str().unwrap(), "00000000-0000-0000-0000-000000000007");
    assert!(!std::fs::read(stored(id)).unwrap().starts_with(b"LVMETABK"));
    std::fs::write(stored(other), "damaged").unwrap();
    assert!(fetch(&[]).expect(1).stderr.contains("several clusters"));
    assert!(fetch(&["--cluster-id", other]).expect(1).stderr.contains("is damaged"));
    std::fs::rename(stored(other), stored(".DS_Store")).unwrap();
    fetch(&[]).expect(0);
    assert!(fetch(&[]).expect(1).stderr.contains("exists"));
    file
}

/// Replaces the stopped meta server's directory with the backup.
fn restore(cluster: &Cluster, backup: &str, id: &str, options: &[&str]) {
    let dir = cluster.dir.join("meta-1");
    std::fs::remove_dir_all(&dir).unwrap();
    let mut command = Command::new(program("levee-metad").unwrap());
    command.args(["recover", "--from", backup, "--id", "1", "--url", &cluster.meta_url(1), "--confirm", &id[..8]]);
    Ran::of(command.arg("--dir").arg(dir).args(options)).expect(0);
}

/// Restores a backup that knows all nodes, and waits until volumes can be opened.
fn recover(cluster: &Cluster, backup: &str, id: &str) {
    restore(cluster, backup, id, &["--no-added-nodes"]);
    cluster.up();
    wait_for_reports(cluster);
}

fn wait_for_reports(cluster: &Cluster) {
    let is_done = |cluster: &Cluster| cluster.run(&["events"]).stdout.contains("all nodes have reported");
    cluster.until("the nodes have reported", |cluster| is_done(cluster).then_some(()));
}

#[test]
fn volumes_return_with_the_chunks_that_are_newer_than_the_backup() {
    let written = bytes_to_write();
    let cluster = Cluster::start(&["--disk-size", &format!("{}M", 1024 + 2 * written / MIB)]);
    cluster.create("vol", &["--size", "8G"]);
    let has_format_2 = |cluster: &Cluster| cluster.ok(&["meta", "list"])["features"].to_string().contains("disk-2");
    cluster.until("disk-2 is enabled", |cluster| has_format_2(cluster).then_some(()));
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.write(0, MIB);

    let backup = cluster.dir.join("metadata.backup").display().to_string();
    std::fs::write(&backup, "something else").unwrap();
    assert!(cluster.refused(&["meta", "backup", &backup], 1).contains("is not a metadata backup of this cluster"));
    std::fs::remove_file(&backup).unwrap();
    let is_recorded = || cluster.metrics(None).contains("\nlevee_meta_backup_age_seconds ");
    assert!(!is_recorded(), "a download is not a backup");
    cluster.ok(&["meta", "backup", &backup]);
    assert!(is_recorded());
    cluster.ok(&["meta", "forget-backup"]);
    assert!(!is_recorded());
    let id = cluster.ok(&["meta", "backup", &backup])["cluster"].as_str().unwrap().to_string();
    assert_eq!(std::fs::metadata(&backup).unwrap().mode() & 0o777, 0o600);
    assert!(cluster.run(&["audit"]).expect(0).stdout.contains("/v1/meta-backup"));
    let fetched = through_a_repository(&cluster);

    guest.write(2048 * MIB, written);
    cluster.create("later", &["--size", "64M"]);
    with_guest(&cluster, "later", "node-2", |guest| guest.write(0, MIB));
    guest.close();
    cluster.kill("meta-1");
    recover(&cluster, &backup, &id);
    assert!(cluster.run(&["events"]).stdout.contains("is newer than the recovered state"));
    assert!(is_recorded());
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.check(2048 * MIB, written);
    guest.write(6144 * MIB, MIB);
    guest.close();
    cluster.verify_equal("vol");

    // An equally old backup, now after a power failure.
    cluster.kill_all();
    recover(&cluster, &fetched, &id);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    [(0, MIB), (2048 * MIB, written), (6144 * MIB, MIB)].into_iter().for_each(|(at, len)| guest.check(at, len));
    guest.check_zeroes(4096 * MIB, MIB);
    guest.close();
}

#[test]
fn volumes_wait_for_a_node_that_is_newer_than_the_backup_and_down() {
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "1G"]);
    cluster.create("vol", &["--size", "1G", "--copies", "1"]);
    let has_format_2 = |cluster: &Cluster| cluster.ok(&["meta", "list"])["features"].to_string().contains("disk-2");
    cluster.until("disk-2 is enabled", |cluster| has_format_2(cluster).then_some(()));
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    let backup = cluster.dir.join("metadata.backup").display().to_string();
    let id = cluster.ok(&["meta", "backup", &backup])["cluster"].as_str().unwrap().to_string();
    // The only copy goes to the new node.
    cluster.ok(&["up", "--detach", "--nodes", "2"]);
    cluster.ok(&["node", "drain", "node-1"]);
    guest.write(0, MIB);
    guest.close();

    for (options, reason) in [(&["--added-nodes", "node-2"][..], "node 'node-2' reports"), (&[], "may have joined")] {
        cluster.kill_all();
        restore(&cluster, &backup, &id, options);
        cluster.ok(&["up", "--detach", "meta-1", "node-1"]);
        let doctor = || cluster.doctor().expect(1).stdout;
        cluster.until("node-1 has reported", |_| (!doctor().contains("node 'node-1' reports")).then_some(()));
        assert!(doctor().contains(reason), "{}", doctor());
        let refusal = cluster.run(&["snapshot", "create", "vol@early"]).expect(1).stdout;
        assert!(refusal.contains(reason) && !refusal.contains("node remove"), "{refusal}");
        // The node registers again, so the meta server waits for another report.
        let disk = cluster.dir.join(format!("node-1/added-{}.img", options.len())).display().to_string();
        cluster.ok(&["disk", "add", "node-1", &disk, "--format", "--size", "1G"]);
        let said = doctor();
        assert!(!said.contains("remove node-1") || said.contains("node-1 is down"), "{said}");

        cluster.up();
        if options.is_empty() {
            assert!(cluster.careful(&["meta", "confirm-nodes"]).expect(2).stderr.contains("node-1, node-2"));
            cluster.ok(&["meta", "confirm-nodes"]);
        }
        wait_for_reports(&cluster);
        let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
        guest.check(0, MIB);
        guest.close();
    }
}

#[test]
fn a_slow_change_of_disks_delays_no_attach_after_a_recovery() {
    let cluster = Cluster::start(&["--disk-size", "512M"]);
    cluster.create("vol", &["--size", "4M"]);
    with_guest(&cluster, "vol", "node-1", |guest| guest.write(0, MIB));
    let [backup, spare] = ["metadata.backup", "node-1/spare"].map(|name| cluster.dir.join(name).display().to_string());
    let id = cluster.ok(&["meta", "backup", &backup])["cluster"].as_str().unwrap().to_string();
    cluster.kill_all();
    recover(&cluster, &backup, &id);

    let old = cluster.disk_of("node-1");
    let path = old["path"].as_str().unwrap();
    cluster.ok(&["disk", "add", "node-1", &spare, "--format", "--size", "512M"]);
    cluster.ok(&["disk", "remove", &old["id"].to_string(), "--force"]);
    cluster.until("the old disk has left", |c| (!c.ok(&["disk", "list"]).to_string().contains(path)).then_some(()));
    std::fs::remove_file(path).unwrap();
    let mut format = Command::new(program("levee-stored").unwrap());
    Ran::of(format.args(["format", path, "--size", "512M", "--cores", "1"])).expect(0);

    // The node registers to release the old disk, and then waits for the lock. An attach that waited too would
    // outlast the node's patience.
    let lock = std::fs::File::open(path).unwrap();
    lock.lock().unwrap();
    let mut add = cluster.command(&["disk", "add", "node-1", path]);
    let add = std::thread::spawn(move || Ran::of(&mut add));
    let log = || cluster.log("node-1");
    let waits = format!("{path} is still in use");
    let is_waiting = |log: &str| log.split_once("was added").is_some_and(|(_, later)| later.contains(&waits));
    cluster.until("the node waits", |_| is_waiting(&log()).then_some(()));
    cluster.attach("vol", "node-1");
    drop(lock);
    add.join().unwrap().expect(0);
}

#[test]
fn volumes_that_are_newer_than_the_backup_are_adopted_or_freed_as_advised() {
    let cluster = Cluster::start(&["--disk-size", "2G"]);
    let has_format_2 = |cluster: &Cluster| cluster.ok(&["meta", "list"])["features"].to_string().contains("disk-2");
    cluster.until("disk-2 is enabled", |cluster| has_format_2(cluster).then_some(()));
    let backup = cluster.dir.join("metadata.backup").display().to_string();
    let id = cluster.ok(&["meta", "backup", &backup])["cluster"].as_str().unwrap().to_string();
    let [kept, scratch] = ["kept", "scratch"].map(|name| {
        cluster.create(name, &["--size", "64M"]);
        with_guest(&cluster, name, "node-1", |guest| guest.write(0, 8 * MIB));
        cluster.volume(name)["id"].to_string()
    });
    cluster.ok(&["snapshot", "create", "kept@good"]);
    with_guest(&cluster, "kept", "node-1", |guest| guest.write(8 * MIB, MIB));
    cluster.ok(&["snapshot", "rollback", "kept@good"]);
    with_guest(&cluster, "kept", "node-1", |guest| guest.write(9 * MIB, MIB));
    cluster.kill("meta-1");
    recover(&cluster, &backup, &id);

    let doctor = || cluster.doctor().stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    let advice = doctor();
    for command in ["meta unknown-volumes", "meta adopt-volume ID NAME", "meta free-volume ID"] {
        assert!(advice.contains(command), "{advice}");
    }
    let listed = || -> Vec<String> {
        cluster.ok(&["meta", "unknown-volumes"]).as_array().unwrap().iter().map(|one| one["id"].to_string()).collect()
    };
    assert!(cluster.careful(&["meta", "free-volume", &scratch]).expect(2).stderr.contains("cannot be undone"));
    assert!(cluster.careful(&["meta", "adopt-volume", &kept, "back"]).expect(2).stderr.contains("encrypted"));
    assert_eq!(listed(), [kept.as_str(), &scratch]);
    cluster.ok(&["meta", "free-volume", &scratch]);
    cluster.ok(&["meta", "adopt-volume", &kept, "back"]);
    assert!(cluster.refused(&["meta", "free-volume", &kept], 1).contains("no unknown volume"));
    with_guest(&cluster, "back", "node-2", |guest| {
        guest.check(0, 8 * MIB);
        guest.check_zeroes(8 * MIB, MIB);
        guest.check(9 * MIB, MIB);
        guest.write(8 * MIB, MIB);
    });
    assert!(listed().is_empty() && !doctor().contains("no known volume"));

    // Another recovery shows what the disks really hold.
    cluster.kill_all();
    recover(&cluster, &backup, &id);
    assert_eq!(listed(), [kept.as_str()]);
    cluster.ok(&["meta", "adopt-volume", &kept, "back", "--size", "64M"]);
    with_guest(&cluster, "back", "node-3", |guest| guest.check(0, 10 * MIB));
}
