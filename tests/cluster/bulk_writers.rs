//! Imports, restores, flattening and standbys leave the last space to guests.

use crate::cluster::{Cluster, MIB, PATIENCE, with_sites};
use crate::snapshots::{used, with_guest};
use levee_harness::command::{Process, Ran};
use levee_harness::guest::Guest;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

const REFUSAL: &str = "the rest is kept for guests";
/// Bulk writers may fill 10 % of a disk of 1 GiB, which holds this once, but not twice.
const DATA: u64 = 56 * MIB;
const LIMITS: [&str; 6] = ["cluster", "limits", "--warn", "15", "--full", "15"];

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// One disk, and the volume `vol` with [`DATA`] bytes of ones.
fn half_full() -> Cluster {
    let cluster = Cluster::start(&["--nodes", "1", "--cores", "1", "--disk-size", "1G"]);
    cluster.ok(&LIMITS);
    cluster.create("vol", &["--size", "256M", "--copies", "1"]);
    with_guest(&cluster, "vol", "node-1", |guest| guest.fill(0..DATA, 1));
    cluster.until("the data is reported", |c| (DATA..2 * DATA).contains(&used(c)).then_some(()));
    cluster
}

#[track_caller]
fn assert_no_room(ran: Ran) {
    let error = ran.expect(1).json()["error"].clone();
    assert!(error["kind"] == "no-space" && error["detail"].as_str().unwrap().contains(REFUSAL), "{error}");
}

fn content(cluster: &Cluster, volume: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    with_guest(cluster, volume, "node-1", |guest| bytes = guest.contents(DATA + MIB));
    bytes
}

#[test]
fn a_restore_in_place_takes_space_only_for_what_differs() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), half_full());
    let backup = |args: &[&str]| cluster.run(&[&["backup"], args, &["--repository", text(dir.path())]].concat());
    cluster.ok(&["backup", "init", text(dir.path())]);
    cluster.ok(&["snapshot", "create", "vol@monday"]);
    backup(&["create", "vol@monday"]).expect(0);
    cluster.ok(&["snapshot", "delete", "vol@monday"]);
    let monday = content(&cluster, "vol");
    assert_no_room(backup(&["restore", "vol@monday", "new", "--copies", "1"]));
    assert_no_room(backup(&["restore", "vol@monday", "new", "--copies", "1", "--lazy"]));
    cluster.run(&["volume", "show", "new"]).expect(1);

    with_guest(&cluster, "vol", "node-1", |guest| {
        guest.fill(MIB..2 * MIB, 2);
        guest.discard(8 * MIB, MIB);
        guest.fill(DATA..DATA + MIB, 2);
    });
    let safety = backup(&["restore", "vol@monday", "vol", "--overwrite"]).expect(0).json()["snapshot"].clone();
    assert!(content(&cluster, "vol") == monday);
    assert_eq!(cluster.ok(&["volume", "show", "vol", "--measure", "--timeout", "60s"])["usage"]["exclusive"], 2 * MIB);

    cluster.ok(&["snapshot", "delete", safety.as_str().unwrap()]);
    with_guest(&cluster, "vol", "node-1", |guest| guest.fill(0..DATA, 3));
    assert_no_room(backup(&["restore", "vol@monday", "vol", "--overwrite"]));
    let volume = cluster.volume("vol");
    assert!(volume["job"].is_null() && volume["snapshots"] == 0, "{volume}");
}

#[test]
fn what_cannot_fit_is_refused_before_its_first_write() {
    let (dir, cluster) = (tempfile::tempdir().unwrap(), half_full());
    let (raw, qcow2, stream) = (dir.path().join("disk.raw"), dir.path().join("disk.qcow2"), dir.path().join("stream"));
    std::fs::write(&raw, vec![2; DATA as usize]).unwrap();
    assert_no_room(cluster.run(&["volume", "import", text(&raw), "new", "--copies", "1"]));
    assert_no_room(cluster.run(&["image", "import", text(&raw), "new", "--copies", "1"]));
    // Without a snapshot, it takes the place of what it overwrites.
    cluster.ok(&["volume", "import", text(&raw), "vol", "--overwrite"]);
    cluster.ok(&["volume", "export", "vol", text(&qcow2)]);
    cluster.ok(&["snapshot", "create", "vol@s"]);
    cluster.ok(&["volume", "import", text(&qcow2), "vol", "--overwrite"]);
    std::fs::write(&raw, vec![3; DATA as usize]).unwrap();
    assert_no_room(cluster.run(&["volume", "import", text(&raw), "vol", "--overwrite"]));
    assert!(content(&cluster, "vol")[..DATA as usize].iter().all(|byte| *byte == 2));

    cluster.ok(&["volume", "create", "clone", "--from", "vol@s"]);
    assert_no_room(cluster.run(&["volume", "flatten", "clone"]));
    let mut export = cluster.command(&["snapshot", "export-diff", "vol@s"]);
    assert!(export.stdout(File::create(&stream).unwrap()).status().unwrap().success());
    cluster.create("new", &["--size", "256M", "--copies", "1"]);
    let mut import = cluster.command(&["snapshot", "import-diff", "new", "--json"]);
    assert_no_room(Ran::of(import.stdin(File::open(&stream).unwrap())));

    // Zeros take no space, even if the file stores them.
    std::fs::write(&raw, [vec![0; 2 * DATA as usize], vec![4; 4096]].concat()).unwrap();
    assert_eq!(cluster.ok(&["volume", "import", text(&raw), "new"])["data"], 4096);
}

#[test]
fn a_stream_pauses_while_guests_write_and_resumes_when_there_is_room() {
    let cluster = half_full();
    let mut command = cluster.command(&["volume", "import", "-", "new", "--copies", "1", "--size", "112M"]);
    let mut import = Process(command.stdin(Stdio::piped()).spawn().unwrap());
    let mut pipe = import.0.stdin.take().unwrap();
    let sender = std::thread::spawn(move || pipe.write_all(&vec![2; 2 * DATA as usize]).unwrap());
    cluster.until("the pause is reported", |c| c.doctor().stdout.contains("are paused for 1 volume").then_some(()));
    assert_eq!(cluster.ok(&["cluster", "limits"])["level"], "fine");
    with_guest(&cluster, "vol", "node-1", |guest| guest.fill(DATA..DATA + MIB, 1));
    cluster.ok(&["cluster", "limits", "--full", "95"]);
    sender.join().unwrap();
    assert!(import.0.wait().unwrap().success());
    assert!(content(&cluster, "new").iter().all(|byte| *byte == 2));
}

#[test]
fn a_standby_refuses_what_does_not_fit_and_catches_up_after_a_discard() {
    with_sites(|[primary, standby]| {
        standby.cluster.levee(&LIMITS).unwrap();
        primary.cluster.levee(&["volume", "create", "vol", "--size", "256M"]).unwrap();
        primary.cluster.levee(&["volume", "attach", "vol", "--node", "node-1"]).unwrap();
        let mut guest = Guest::connect(&primary.cluster.dir().join("run/vol.sock"));
        guest.fill(0..MIB, 1);
        primary.replicate(&["vol"], standby).unwrap();
        guest.fill(MIB..2 * DATA, 2);
        let problem = || primary.act("show", &[]).unwrap()["problem"].as_str().map(String::from);
        let deadline = Instant::now() + PATIENCE;
        while !problem().is_some_and(|problem| problem.contains(REFUSAL)) {
            assert!(Instant::now() < deadline, "{:?}", problem());
            std::thread::sleep(Duration::from_millis(100));
        }
        (1..2 * DATA / MIB).for_each(|at| guest.discard(at * MIB, MIB));
        guest.fill(3 * DATA..3 * DATA + MIB, 3);
        primary.sync().unwrap();
        primary.act("verify", &[]).unwrap();
        guest.close();
    });
}
