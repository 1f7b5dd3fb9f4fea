//! A volume that follows another by what `export-diff` writes.

use crate::cluster::{Cluster, MIB};
use crate::snapshots::{exported, held, with_guest};
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;

/// Writes a stream to a file.
fn export(cluster: &Cluster, args: &[&str], to: &Path) {
    let mut command = cluster.command(&[&["snapshot", "export-diff"], args].concat());
    let done = command.stdout(File::create(to).unwrap()).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

/// What is said if it fails.
fn import(cluster: &Cluster, from: &Path) -> Result<(), String> {
    import_with(cluster, &["copy"], from)
}

fn import_with(cluster: &Cluster, args: &[&str], from: &Path) -> Result<(), String> {
    let mut command = cluster.command(&[&["snapshot", "import-diff"], args].concat());
    let done = command.stdin(Stdio::from(File::open(from).unwrap())).output().unwrap();
    if done.status.success() { Ok(()) } else { Err(String::from_utf8(done.stderr).unwrap()) }
}

/// Imports three quarters of a stream, and returns the `--after` that it then asks for.
fn break_off(cluster: &Cluster, stream: &Path) -> String {
    let whole = std::fs::read(stream).unwrap();
    std::fs::write(stream, &whole[..whole.len() * 3 / 4]).unwrap();
    let why = import(cluster, stream).unwrap_err();
    let (_, after) = why.split_once("--after ").unwrap_or_else(|| panic!("{why}"));
    let after: String = after.chars().take_while(char::is_ascii_digit).collect();
    assert_ne!(after, "0");
    after
}

#[test]
fn a_volume_follows_another_by_streams() {
    let dir = tempfile::tempdir().unwrap();
    let stream = dir.path().join("stream");
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    cluster.create("vol", &["--size", "64M"]);
    cluster.create("copy", &["--size", "64M", "--copies", "2"]);
    with_guest(&cluster, "vol", "node-1", |guest| guest.fill(3 * MIB..30 * MIB, 1));
    cluster.ok(&["snapshot", "create", "vol@a"]);
    with_guest(&cluster, "vol", "node-1", |guest| {
        guest.fill(MIB..2 * MIB, 2);
        guest.discard(8 * MIB, 5 * MIB);
        guest.fill(20 * MIB..23 * MIB + 4096, 3);
        guest.fill(60 * MIB..64 * MIB, 4);
    });
    cluster.ok(&["snapshot", "create", "vol@b"]);

    // The connection breaks, and the rest comes later. The whole stream would leave what the volume holds by now.
    export(&cluster, &["vol@a"], &stream);
    let whole = std::fs::read(&stream).unwrap();
    let after = break_off(&cluster, &stream);
    std::fs::write(&stream, &whole).unwrap();
    let why = import(&cluster, &stream).unwrap_err();
    assert!(why.contains("holds data already"), "{why}");
    export(&cluster, &["vol@a", "--after", &after], &stream);
    import(&cluster, &stream).unwrap();
    assert!(exported(&cluster, "copy") == held(&cluster, "vol@a"));

    export(&cluster, &["vol@a", "vol@b"], &stream);
    let whole = std::fs::read(&stream).unwrap();
    let after = break_off(&cluster, &stream);
    export(&cluster, &["vol@a", "vol@b", "--after", &after], &stream);
    assert!(std::fs::metadata(&stream).unwrap().len() < whole.len() as u64);
    import(&cluster, &stream).unwrap();
    assert!(exported(&cluster, "copy") == held(&cluster, "vol@b"));
    assert!(held(&cluster, "copy@b") == held(&cluster, "vol@b"));

    // It cannot go on from what it is not.
    let why = import(&cluster, &stream).unwrap_err();
    assert!(why.contains("lacks the beginning"), "{why}");
    std::fs::write(&stream, &whole).unwrap();
    let why = import(&cluster, &stream).unwrap_err();
    assert!(why.contains("was written since copy@a"), "{why}");
}

/// One node with the volumes `vol` and `copy` of 16 MiB, both at snapshot `a`.
fn replicated(stream: &Path) -> Cluster {
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "1G"]);
    for name in ["vol", "copy"] {
        cluster.create(name, &["--size", "16M", "--copies", "1"]);
    }
    change(&cluster, "vol", 0..MIB, 1, "vol@a");
    export(&cluster, &["vol@a"], stream);
    import(&cluster, stream).unwrap();
    cluster
}

fn change(cluster: &Cluster, volume: &str, range: std::ops::Range<u64>, byte: u8, snapshot: &str) {
    with_guest(cluster, volume, "node-1", |guest| guest.fill(range, byte));
    cluster.ok(&["snapshot", "create", snapshot]);
}

#[test]
fn a_base_is_known_by_its_content_in_both_directions() {
    let dir = tempfile::tempdir().unwrap();
    let stream = dir.path().join("stream");
    let cluster = replicated(&stream);
    change(&cluster, "copy", MIB..2 * MIB, 2, "copy@b");
    export(&cluster, &["copy@a", "copy@b"], &stream);
    import_with(&cluster, &["vol"], &stream).unwrap();

    cluster.ok(&["snapshot", "delete", "vol@b"]);
    cluster.ok(&["snapshot", "create", "vol@b"]);
    change(&cluster, "vol", 2 * MIB..3 * MIB, 3, "vol@c");
    export(&cluster, &["vol@b", "vol@c"], &stream);
    let why = import(&cluster, &stream).unwrap_err();
    assert!(why.contains("copy@b is not the snapshot that the stream continues from"), "{why}");
    import_with(&cluster, &["copy", "--trust-base"], &stream).unwrap();
    assert!(exported(&cluster, "copy@c") == exported(&cluster, "vol@c"));
}

#[test]
fn a_repeated_import_keeps_the_size_of_the_stream() {
    let dir = tempfile::tempdir().unwrap();
    let stream = dir.path().join("stream");
    let cluster = replicated(&stream);
    for name in ["vol", "copy"] {
        cluster.ok(&["volume", "resize", name, "--size", "32M"]);
    }
    change(&cluster, "vol", 8 * MIB..20 * MIB, 2, "vol@b");
    export(&cluster, &["vol@a", "vol@b"], &stream);
    let whole = std::fs::read(&stream).unwrap();
    std::fs::write(&stream, &whole[..whole.len() / 2]).unwrap();
    import(&cluster, &stream).unwrap_err();
    std::fs::write(&stream, whole).unwrap();
    import(&cluster, &stream).unwrap();
    assert!(exported(&cluster, "copy@b") == exported(&cluster, "vol@b"));
}

#[test]
fn a_whole_stream_is_repeated_if_no_progress_was_recorded() {
    let dir = tempfile::tempdir().unwrap();
    let stream = dir.path().join("stream");
    let cluster = replicated(&stream);
    cluster.create("new", &["--size", "16M", "--copies", "1"]);
    let whole = std::fs::read(&stream).unwrap();
    std::fs::write(&stream, &whole[..whole.len() - 1]).unwrap();
    let why = import_with(&cluster, &["new"], &stream).unwrap_err();
    assert!(why.contains("--after 0`"), "{why}");
    std::fs::write(&stream, whole).unwrap();
    import_with(&cluster, &["new"], &stream).unwrap();
    assert!(exported(&cluster, "new@a") == exported(&cluster, "vol@a"));
}

#[test]
fn a_transfer_ends_when_its_attachment_does_and_leaves_that_of_a_user() {
    let dir = tempfile::tempdir().unwrap();
    let stream = dir.path().join("stream");
    let cluster = replicated(&stream);
    let spawn = |args: &[&str]| {
        let mut command = cluster.command(args);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };
    let connected = |name: &str| {
        let is_connected = |c: &Cluster| c.report(name)["front_end"]["connected"] == true;
        cluster.until("the command connects", |c| is_connected(c).then_some(()));
    };
    // More than the command buffers, so it blocks until its output is read.
    cluster.ok(&["volume", "resize", "vol", "--size", "64M"]);
    change(&cluster, "vol", 0..64 * MIB, 2, "vol@b");
    let exporting = spawn(&["snapshot", "export-diff", "vol@b"]);
    connected("vol@b");
    cluster.attach("vol@b", "node-1");
    let done = exporting.wait_with_output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    assert!(cluster.volume("vol@b")["attachment"].is_object());

    // This one blocks on its input.
    cluster.create("new", &["--size", "64M", "--copies", "1"]);
    let mut importing = spawn(&["snapshot", "import-diff", "new"]);
    let mut input = importing.stdin.take().unwrap();
    input.write_all(&done.stdout[..4096]).unwrap();
    connected("new");
    cluster.ok(&["volume", "detach", "new", "--force"]);
    cluster.until("the command ends", |_| importing.try_wait().unwrap());
    let why = String::from_utf8(importing.wait_with_output().unwrap().stderr).unwrap();
    assert!(why.contains("'new' was detached while this command was using it"), "{why}");
}

#[test]
fn holes_are_not_read() {
    let dir = tempfile::tempdir().unwrap();
    let repository = dir.path().join("backups");
    let repository = repository.to_str().unwrap();
    let cluster = replicated(&dir.path().join("stream"));
    change(&cluster, "vol", 9 * MIB..9 * MIB + 8192, 2, "vol@b");
    cluster.ok(&["backup", "init", repository]);
    assert_eq!(cluster.ok(&["backup", "create", "vol@b", "--repository", repository])["read"], MIB + 8192);
}

#[test]
fn retention_keeps_a_snapshot_that_a_user_has_attached() {
    let dir = tempfile::tempdir().unwrap();
    let repository = dir.path().join("backups");
    let repository = repository.to_str().unwrap();
    let cluster = replicated(&dir.path().join("stream"));
    let old = "vol@backup-2020-01-01-0300";
    cluster.ok(&["backup", "init", repository]);
    cluster.ok(&["snapshot", "create", old]);
    cluster.ok(&["backup", "create", old, "--repository", repository]);
    cluster.attach(old, "node-1");
    cluster.ok(&["backup", "run", "vol", "--keep-last", "1", "--repository", repository]);
    assert!(cluster.volume(old)["attachment"].is_object());
}
