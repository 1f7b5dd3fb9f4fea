//! Who is connected to a volume, and what is done to it meanwhile.

use crate::cluster::{Cluster, MIB};
use levee_harness::command::Ran;
use levee_harness::guest::Guest;
use serde_json::Value;
use std::io::Read;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::Command;
use std::time::Duration;

const QEMU: &str = "qemu-system-x86_64";
/// Parts of the reasons for which a gateway refuses a returning guest.
const OTHER_WRITER: &str = "another user has written";
const OTHER_CONTENT: &str = "the volume has changed";

/// What a person is told.
fn text(cluster: &Cluster, args: &[&str]) -> String {
    Ran::of(&mut cluster.command(args)).expect(0).stdout
}

fn front_end(cluster: &Cluster) -> Value {
    cluster.report("vol")["front_end"].clone()
}

#[test]
fn a_volume_is_not_taken_from_its_guest() {
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    cluster.create("vol", &["--size", "64M"]);
    let socket = cluster.attach("vol", "node-1");
    assert_eq!(front_end(&cluster)["connected"], false);
    let mut guest = Guest::connect(&socket);
    guest.fill(0..MIB, 1);
    cluster.until("the guest is reported", |c| (front_end(c)["started"] == true).then_some(()));
    let line = cluster.refused(&["volume", "detach", "vol"], 1);
    let process = std::process::id();
    assert!(
        line.contains(&format!("in use: process {process} on node 'node-1'")) && line.contains("--force"),
        "{line}"
    );
    let shown = front_end(&cluster);
    assert_eq!((&shown["connected"], &shown["started"]), (&true.into(), &true.into()), "{shown}");
    let shown = text(&cluster, &["volume", "show", "vol"]);
    assert!(shown.contains(&format!("Guest       process {process}, connected for")), "{shown}");
    let list = text(&cluster, &["volume", "list"]);
    assert!(list.contains("GUEST"), "{list}");

    // Who comes second is told at once, and so is the operator.
    let mut second = UnixStream::connect(&socket).unwrap();
    assert_eq!(second.read(&mut [0]).unwrap_or(0), 0);
    guest.fill(0..MIB, 2);
    cluster.until("the refusal is reported", |c| front_end(c)["last_refusal"].is_string().then_some(()));
    let shown = text(&cluster, &["volume", "show", "vol"]);
    assert!(shown.contains("Rejected    1 connections; the last one: process"), "{shown}");

    // The guest goes, and nothing stands in the way any more.
    guest.close();
    cluster.until("the disconnection is reported", |c| (front_end(c)["connected"] == false).then_some(()));
    cluster.ok(&["volume", "detach", "vol"]);

    // Whoever has served it on this host may have the socket for a moment more.
    let before = cluster.until("the socket is gone", |_| UnixListener::bind(&socket).ok());
    // The listener closes once the new gateway has probed it.
    let leaving = std::thread::spawn(move || drop(before.accept().unwrap()));
    assert_eq!(cluster.attach("vol", "node-2"), socket);
    cluster.until("the probe of the socket", |_| leaving.is_finished().then_some(()));
    leaving.join().unwrap();
}

/// A guest that comes back finds what it left, or nothing.
#[test]
fn a_guest_does_not_go_on_with_another_content() {
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    cluster.create("vol", &["--size", "64M"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    guest.fill(0..MIB, 1);
    cluster.ok(&["snapshot", "create", "vol@s"]);
    guest.fill(0..MIB, 2);
    // Elsewhere it is the same disk.
    cluster.ok(&["volume", "detach", "vol", "--force"]);
    cluster.attach("vol", "node-2");
    assert!(guest.try_write(Duration::from_secs(60)), "it was not let in again");

    cluster.ok(&["volume", "detach", "vol", "--force"]);
    cluster.ok(&["snapshot", "rollback", "vol@s"]);
    let socket = cluster.attach("vol", "node-1");
    let why = assert_refused(&cluster, &mut guest, OTHER_CONTENT);
    assert!(why.contains("rolled back") && why.contains("restart the guest"), "{why}");
    let log = cluster.log("node-1");
    assert!(log.contains("rolled back"), "the log does not say why");
    drop(guest);
    let mut guest = Guest::connect(&socket);
    assert!(guest.contents(MIB).iter().all(|byte| *byte == 1));

    cluster.ok(&["volume", "detach", "vol", "--force"]);
    cluster.ok(&["snapshot", "delete", "vol@s"]);
    cluster.ok(&["volume", "delete", "vol"]);
    cluster.create("vol", &["--size", "64M"]);
    cluster.attach("vol", "node-1");
    assert_refused(&cluster, &mut guest, OTHER_CONTENT);
    drop(guest);
    let mut other = Guest::connect(&socket);
    assert!(other.contents(MIB).iter().all(|byte| *byte == 0));
    other.close();
}

/// Waits until the volume's present gateway refuses the guest, which then has an unfinished write. Returns the reason.
fn assert_refused(cluster: &Cluster, guest: &mut Guest, reason: &str) -> String {
    guest.begin_block(0);
    cluster.until("the former guest is refused", |cluster| {
        // The guest reconnects only while it polls.
        assert!(guest.is_stuck_for(Duration::from_millis(20)), "it wrote although {reason}");
        front_end(cluster)["last_refusal"].as_str().filter(|why| why.contains(reason)).map(String::from)
    })
}

#[test]
fn a_guest_is_refused_once_another_has_written() {
    let cluster = Cluster::start(&["--disk-size", "512M"]);
    cluster.create("vol", &["--size", "64M"]);
    let socket = cluster.attach("vol", "node-1");
    let restart = |node| {
        cluster.kill(node);
        cluster.up();
        cluster.until("the volume is served", |_| UnixStream::connect(&socket).ok());
    };
    let mut first = Guest::connect(&socket);
    first.fill(0..MIB, 1);

    // A reader in between changes nothing.
    restart("node-1");
    let mut reader = Guest::connect(&socket);
    assert_eq!(reader.read(0, 4096), [1; 4096]);
    cluster.ok(&["volume", "detach", "vol", "--force"]);
    cluster.attach("vol", "node-1");
    first.fill(0..MIB, 2);

    // A detach from a dead node, and another user elsewhere.
    cluster.kill("node-1");
    cluster.ok(&["volume", "detach", "vol", "--force"]);
    let mut second = Guest::connect(&cluster.attach("vol", "node-2"));
    second.fill(0..MIB, 3);
    cluster.ok(&["volume", "detach", "vol", "--force"]);
    cluster.up();
    cluster.attach("vol", "node-1");
    assert_refused(&cluster, &mut first, OTHER_WRITER);
    second.fill(0..MIB, 4);

    // No command at all: another guest comes first after a restart. Its write is known after the next restart.
    restart("node-1");
    let mut third = Guest::connect(&socket);
    third.fill(0..MIB, 5);
    restart("node-1");
    assert_refused(&cluster, &mut second, OTHER_WRITER);
    restart("node-1");
    assert_refused(&cluster, &mut reader, OTHER_WRITER);
    assert!(third.contents(MIB).iter().all(|byte| *byte == 5));
    third.close();
}

/// As a guest does that boots there: its first write comes after the leader has noticed it.
#[test]
fn a_guest_that_connects_after_a_failover_writes_undisturbed() {
    let cluster = Cluster::start(&["--disk-size", "512M"]);
    cluster.create("vol", &["--size", "64M", "--failover", "any"]);
    let socket = cluster.attach("vol", "node-1");
    let mut former = Guest::connect(&socket);
    former.fill(0..MIB, 1);
    former.close();
    cluster.kill("node-1");
    let attachment = |cluster: &Cluster| cluster.volume("vol")["attachment"].clone();
    cluster.until("the volume has failed over", |cluster| {
        let now = attachment(cluster);
        (now["home"] == "node-1" && now["report"]["socket"].is_string()).then_some(())
    });
    let mut guest = Guest::connect(&socket);
    assert_eq!(guest.read(0, 4096), [1; 4096]);
    cluster.until("the volume stays with its new user", |cluster| attachment(cluster)["home"].is_null().then_some(()));
    let epoch = cluster.volume("vol")["epoch"].as_u64().unwrap();
    guest.fill(0..MIB, 2);
    assert!(guest.contents(MIB).iter().all(|byte| *byte == 2));
    assert_eq!(cluster.volume("vol")["epoch"], epoch, "the volume was opened again");
    guest.close();
}

/// The arguments that the README gives, for a guest with more processors than most have.
#[test]
fn qemu_starts_as_the_readme_says() {
    let version = match Command::new(QEMU).arg("--version").output() {
        Ok(output) => String::from_utf8_lossy(&output.stdout).into_owned(),
        Err(_) => return eprintln!("skipped: {QEMU} is not installed"),
    };
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    cluster.create("vol", &["--size", "64M"]);
    let socket = cluster.attach("vol", "node-1");
    let readme = include_str!("../../README.md");
    let lines = readme
        .lines()
        .filter(|line| line.starts_with("-object") || line.starts_with("-chardev") || line.starts_with("-device"));
    let mut words: Vec<String> = lines
        .flat_map(|line| line.split('#').next().unwrap_or_default().split_whitespace())
        .map(|word| word.replace("SOCKET", socket.to_str().unwrap()).replace("size=2G", "size=256M"))
        .collect();
    assert_eq!(words.len(), 8, "{words:?}");
    // As the README's comment says.
    if ["version 7.", "version 8.", "version 9.0", "version 9.1"].iter().any(|old| version.contains(old)) {
        words.iter_mut().for_each(|word| *word = word.replace("reconnect-ms=100", "reconnect=1"));
    }
    let mut qemu = Command::new(QEMU)
        .args(["-display", "none", "-net", "none", "-smp", "16", "-m", "256M"])
        .args(&words)
        .spawn()
        .unwrap();
    cluster.until("QEMU has the volume", |cluster| (front_end(cluster)["connected"] == true).then_some(()));
    assert!(qemu.try_wait().unwrap().is_none(), "QEMU has ended");
    qemu.kill().unwrap();
    qemu.wait().unwrap();
    cluster.detach("vol");
}

/// Whatever can be created can be used, with its longest name.
#[test]
fn a_long_name_has_a_socket() {
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    let name = "n".repeat(128);
    cluster.create(&name, &["--size", "64M"]);
    let mut guest = Guest::connect(&cluster.attach(&name, "node-1"));
    guest.fill(0..MIB, 1);
    cluster.ok(&["snapshot", "create", &format!("{name}@{name}")]);
    let mut reader = Guest::connect(&cluster.attach(&format!("{name}@{name}"), "node-2"));
    assert!(reader.contents(MIB).iter().all(|byte| *byte == 1));
    reader.close();
    guest.close();
}
