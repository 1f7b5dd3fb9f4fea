//! Backup commands that are interrupted, fail, or meet other commands.

use crate::cluster::{Cluster, MIB};
use crate::snapshots::{exported, with_guest};
use levee_harness::command::Ran;
use serde_json::{Value, json};
use std::fs;
use std::io::Read;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// One node, a repository, and the volumes `a` and `b` with 1 MiB of data.
struct Site {
    cluster: Cluster,
    repository: TempDir,
}

impl Site {
    fn start() -> Site {
        let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "1G"]);
        let site = Site { cluster, repository: tempfile::tempdir().unwrap() };
        site.ok(&format!("backup init {}", site.repository.path().display()));
        for name in ["a", "b"] {
            site.ok(&format!("volume create {name} --size 64M --copies 1"));
            with_guest(&site.cluster, name, "node-1", |guest| guest.fill(0..MIB, 1));
        }
        site
    }

    fn command(&self, line: &str) -> Command {
        let mut command = self.cluster.command(&line.split(' ').collect::<Vec<_>>());
        command.env("LEVEE_REPOSITORY", self.repository.path());
        command
    }

    fn run(&self, line: &str) -> Ran {
        Ran::of(self.command(line).arg("--json"))
    }

    #[track_caller]
    fn ok(&self, line: &str) -> Value {
        self.run(line).expect(0).json()
    }

    fn spawn(&self, line: &str) -> Child {
        self.command(line).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    fn back_up(&self, snapshot: &str) {
        self.ok(&format!("snapshot create {snapshot}"));
        self.ok(&format!("backup create {snapshot}"));
    }

    fn first_snapshot(&self, volume: &str) -> String {
        let name = |_: &Cluster| self.ok(&format!("snapshot list {volume}"))[0]["name"].as_str().map(String::from);
        format!("{volume}@{}", self.cluster.until("it has a snapshot", name))
    }

    fn wait_connected(&self, name: &str) {
        self.wait_for_connection(name, true);
    }

    fn wait_for_connection(&self, name: &str, wanted: bool) {
        let attachment = || self.run(&format!("volume show {name}")).json()["attachment"].take();
        let is_reached = |_: &Cluster| (attachment()["report"]["front_end"]["connected"] == wanted).then_some(());
        self.cluster.until("the command connects or disconnects", is_reached);
    }

    fn delete(&self, volume: &str) {
        self.ok(&format!("snapshot delete {}", self.first_snapshot(volume)));
        let is_deleted = |_: &Cluster| (self.run(&format!("volume delete {volume} --purge")).status == 0).then_some(());
        self.cluster.until("the volume is deleted", is_deleted);
    }
}

#[test]
fn a_failed_restore_leaves_another_volume_of_its_name() {
    let site = Site::start();
    site.back_up("a@1");
    // Reading a FIFO blocks like a repository that hangs.
    let object = fs::read_dir(site.repository.path().join("data")).unwrap().next().unwrap().unwrap().path();
    fs::remove_file(&object).unwrap();
    Ran::of(Command::new("mkfifo").arg(&object)).expect(0);
    let mut hanging = site.spawn("backup restore a@1 new --copies 1");
    site.wait_connected("new");
    for line in ["volume detach new --force", "volume delete new", "volume rename b new"] {
        site.ok(line);
    }
    fs::write(object, "").unwrap();
    assert!(!hanging.wait().unwrap().success());
    assert_eq!(exported(&site.cluster, "new")[0], 1);
}

#[test]
fn a_repeated_site_restore_completes_settings_and_distrusts_unwritten_volumes() {
    let site = Site::start();
    for line in ["type create gold --iops 1000", "volume retype a gold"] {
        site.ok(line);
    }
    site.back_up("a@1");
    for line in ["type update gold --iops 9000", "volume retype b gold", "qos set b --iops 5000", "volume protect b"] {
        site.ok(line);
    }
    site.back_up("b@1");
    site.ok("backup create b@1 --as-image golden");
    site.ok("volume unprotect b");
    ["a", "b"].into_iter().for_each(|volume| site.delete(volume));
    site.ok("type delete gold");
    // As a command leaves them that is killed before it writes the data, and after that.
    site.ok("volume create a --size 64M --copies 1 --label restore.unfinished=data");
    site.ok("volume create b --size 64M --copies 1 --label restore.unfinished=settings");
    let report = site.run("backup restore --all").expect(1).json();
    assert!(report["failed"][0].as_str().unwrap().contains("volume a is not completely written"), "{report}");
    assert_eq!(report["restored"], json!(["b@1", "golden@image"]));
    let b = site.cluster.volume("b");
    assert_eq!((&b["protected"], &b["qos"]["limits"]["iops"]), (&json!(true), &json!(5000)));
    assert_eq!(site.ok("type list")[0]["policy"]["limits"]["iops"], 9000);

    site.ok("volume delete a");
    assert_eq!(site.ok("backup restore --all --lazy")["restored"], json!(["a@1"]));
    for volume in ["a", "b", "golden"].map(|name| site.cluster.volume(name)) {
        assert!(volume["labels"]["restore.unfinished"].is_null(), "{volume}");
    }
}

#[test]
fn a_signal_ends_a_whole_run_which_leaves_no_snapshot() {
    let site = Site::start();
    with_guest(&site.cluster, "a", "node-1", |guest| guest.fill(0..8 * MIB, 2));
    let running = site.spawn("backup run a b --keep-last 1 --rate 1K");
    site.wait_connected(&site.first_snapshot("a"));
    Ran::of(Command::new("sh").args(["-c", &format!("kill {}", running.id())])).expect(0);
    site.cluster.until("the snapshot is deleted", |_| (site.ok("snapshot list a") == json!([])).then_some(()));
    assert!(!running.wait_with_output().unwrap().status.success());
    assert_eq!((site.ok("snapshot list b"), site.ok("backup list")), (json!([]), json!([])));
}

#[test]
fn a_signal_between_two_volumes_ends_the_run() {
    let site = Site::start();
    site.back_up("b@1");
    // The manifests are read before and after each transfer, and opening a FIFO blocks until it has a writer.
    let manifests = site.repository.path().join("backups");
    let fifo = manifests.join("x@1.json");
    Ran::of(Command::new("mkfifo").arg(&fifo)).expect(0);
    let mut running = site.spawn("backup run a b --keep-last 1");
    fs::write(&fifo, "").unwrap();
    let manifest = manifests.join(format!("{}.json", site.first_snapshot("a")));
    site.cluster.until("the first volume is backed up", |_| manifest.exists().then_some(()));
    Ran::of(Command::new("sh").args(["-c", &format!("kill {}", running.id())])).expect(0);
    let _writer = fs::File::options().read(true).write(true).open(&fifo).unwrap();
    fs::remove_file(&fifo).unwrap();
    assert!(!running.wait().unwrap().success());
    assert_eq!(site.ok("backup list").as_array().unwrap().len(), 2);
}

#[test]
fn a_site_is_restored_without_its_catalog() {
    let site = Site::start();
    site.back_up("a@1");
    site.delete("a");
    fs::create_dir(site.repository.path().join("catalog.json")).unwrap();
    let is_about_catalog = |text: &Value| text.as_str().unwrap().contains("the catalog cannot be read");
    let report = site.run("backup verify").expect(1).json();
    assert!(report["backups"] == json!(["a@1"]) && is_about_catalog(&report["wrong"][0]), "{report}");
    assert_eq!(site.run("backup list").expect(1).json()[0]["name"], "a@1");
    let report = site.run("backup restore --all").expect(1).json();
    assert!(report["restored"] == json!(["a@1"]) && is_about_catalog(&report["failed"][0]), "{report}");
    assert_eq!(exported(&site.cluster, "a")[0], 1);
}

#[test]
fn a_scheduled_run_that_has_lost_a_snapshot_is_not_complete() {
    let site = Site::start();
    site.cluster.ok(&["schedule", "create", "leap", "a", "b", "--at", "0 3 29 2 *", "--keep-last", "2", "--backup"]);
    site.ok("schedule run leap");
    site.ok(&format!("snapshot delete {}", site.first_snapshot("a")));
    let ran = site.run("backup run --scheduled").expect(1).json();
    assert_eq!(ran["backups"].as_array().unwrap().len(), 1, "{ran}");
    let info = &site.ok("schedule list")[0];
    assert!(info["backed_up_at"].is_null() && info["backup_problem"].as_str().unwrap().contains("volume a"), "{info}");
}

#[test]
fn a_snapshot_that_a_command_reads_is_left_to_it() {
    let site = Site::start();
    let old = "a@backup-2020-01-01-0300";
    // More than the command buffers, so it blocks until its output is read.
    with_guest(&site.cluster, "a", "node-1", |guest| guest.fill(0..64 * MIB, 2));
    site.back_up(old);
    let reader = site.spawn(&format!("snapshot export-diff {old}"));
    site.wait_connected(old);
    assert!(site.run(&format!("backup create {old} --as-image x")).expect(1).stdout.contains("by another command"));
    site.ok("backup run a --keep-last 1");
    assert!(reader.wait_with_output().unwrap().status.success());
}

#[test]
fn one_of_two_simultaneous_commands_gets_a_snapshot_that_a_killed_one_has_left() {
    let site = Site::start();
    with_guest(&site.cluster, "a", "node-1", |guest| guest.fill(0..8 * MIB, 2));
    site.ok("snapshot create a@1");
    let mut killed = site.spawn("backup create a@1 --rate 1K");
    site.wait_connected("a@1");
    killed.kill().unwrap();
    killed.wait().unwrap();
    site.wait_for_connection("a@1", false);
    let both = ["x", "y"].map(|image| site.spawn(&format!("backup create a@1 --as-image {image}")));
    let ended = both.map(|command| command.wait_with_output().unwrap());
    assert!(ended.iter().any(|output| output.status.success()), "{ended:?}");
}

#[test]
fn verify_checks_metadata_backups() {
    let site = Site::start();
    let saved = site.ok(&format!("meta backup --allow-unencrypted --repository {}", site.repository.path().display()));
    assert_eq!(site.ok("backup verify")["metadata"], json!([saved["cluster"]]));
    let path = site.repository.path().join("metadata").join(saved["cluster"].as_str().unwrap());
    let mut bytes = fs::read(&path).unwrap();
    bytes[100] ^= 1;
    fs::write(path, bytes).unwrap();
    let report = site.run("backup verify").expect(1).json();
    assert!(report["wrong"][0].as_str().unwrap().contains("checksum is wrong"), "{report}");
}

#[test]
fn an_export_releases_its_snapshot_before_a_slow_receiver_has_everything() {
    let site = Site::start();
    site.ok("snapshot create a@1");
    let mut sender = site.spawn("snapshot export-diff a@1");
    let mut output = sender.stdout.take().unwrap();
    output.read_exact(&mut [0; 8]).unwrap();
    let is_released = |_: &Cluster| site.run("volume show a@1").json()["attachment"].is_null().then_some(());
    site.cluster.until("the snapshot is detached", is_released);
    assert!(std::io::copy(&mut output, &mut std::io::sink()).unwrap() > MIB);
    assert!(sender.wait().unwrap().success());
}
