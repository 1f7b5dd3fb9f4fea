//! A volume that follows another by what `export-diff` writes.

use crate::cluster::Cluster;
use crate::snapshots::{exported, held, with_guest};
use std::fs::File;
use std::path::Path;
use std::process::Stdio;

const MIB: u64 = 1 << 20;

/// Writes a stream to a file.
fn export(cluster: &Cluster, args: &[&str], to: &Path) {
    let mut command = cluster.command(&[&["snapshot", "export-diff"], args].concat());
    let done = command.stdout(File::create(to).unwrap()).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

/// What is said if it fails.
fn import(cluster: &Cluster, from: &Path) -> Result<(), String> {
    let mut command = cluster.command(&["snapshot", "import-diff", "copy"]);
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
