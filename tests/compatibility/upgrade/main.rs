//! Today's programs open what each release has stored. `README.md` in this directory describes the fixtures.
//!
//! If one of these tests fails, the change breaks the data of users: convert the old format. Never replace a fixture.

mod checks;
mod cluster;
mod contents;
mod recovery;
mod services;

use cluster::Cluster;
use contents::Contents;
use levee_harness::command::Ran;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Each fixture, and its SHA-256.
const FIXTURES: &[(&str, &str)] = &[
    ("0.1.0/clean.tar.xz", "dc4194698ad61737a7bf9bdf2fe6a4e9c8ac343fbecd77baa52cd6a5d5544dda"),
    ("0.1.0/killed.tar.xz", "7f87805fe786032ea3bd88a6d60b0a6cfabe96875da70e29f94077df58e24d03"),
    ("0.2.0/clean.tar.xz", "5f4def9d43ed1aa5b7f381a7606e8d77fcd2c1d2e0267443bc3affd789766265"),
    ("0.2.0/killed.tar.xz", "8e9afcc375471a8fbd9e8f8b6780db8d61297dfefde33ceee5455102491ea627"),
    ("0.3.0/clean.tar.xz", "1f45a8b30442e785895aed8da7c247ca2d05d22608d92e08e8cad7ef46beb01e"),
    ("0.3.0/killed.tar.xz", "2ed9d291ff5d15dd8c3a9ab75a8171dd1adf8c51765bfcdd57fde54221c4350f"),
    ("0.4.0/clean.tar.xz", "a9f929414630b1aa998c62c58f74eddccf57a7d15aa1ac566153ef7744896f54"),
    ("0.4.0/killed.tar.xz", "969f9ae9964c7010103de46a2e4a2dd54d7fced8f00f26fa87bb9a5abb7a153c"),
];

fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases")
}

fn opens_with_all_data(fixture: &str) {
    check_all_data(Cluster::unpack(&releases().join(fixture)));
}

fn check_all_data(cluster: Cluster) {
    let contents = Contents::read(&cluster.root);
    cluster.up();
    let _target = services::start_target(&cluster, &contents);
    services::replication(&cluster, &contents);
    cluster.wait_until_healthy();

    checks::attached_volumes(&cluster, &contents);
    checks::settings_and_tokens(&cluster, &contents);
    checks::settings(&cluster, &contents.logged);
    let mut disks = contents.disks.clone();
    disks.extend(checks::undelete(&cluster, &contents));
    checks::verify_copies(&cluster);
    checks::compare(&cluster, &disks);
    checks::restore_backups(&cluster, &contents);
    checks::import_diffs(&cluster, &contents);
    services::iscsi(&cluster, &contents);

    checks::write(&cluster, &disks);
    cluster.ok(&["down"]);
    cluster.start();
    checks::compare(&cluster, &disks);
    cluster.wait_until_healthy();
    cluster.assert_nothing_was_healed();
}

fn recovers_from_its_metadata_backup(fixture: &str) {
    let cluster = Cluster::unpack(&releases().join(fixture));
    let contents = Contents::read(&cluster.root);
    recovery::recover(&cluster, contents.meta_backup.as_ref().expect("a metadata backup"));
    // This volume was attached at the time of the backup, and got a further chunk afterwards.
    cluster.attach("late", "node-2");
    cluster.ok(&["volume", "detach", "late"]);

    checks::settings_and_tokens(&cluster, &contents);
    checks::attached_volumes(&cluster, &contents);
    checks::compare(&cluster, &[contents.disks.clone(), checks::undelete(&cluster, &contents)].concat());
    services::confirm_initiators(&cluster, &contents);
    let _target = services::start_target(&cluster, &contents);
    services::iscsi(&cluster, &contents);
}

#[test]
fn release_0_1_0_stopped_cleanly() {
    opens_with_all_data("0.1.0/clean.tar.xz");
}

#[test]
fn release_0_1_0_killed() {
    opens_with_all_data("0.1.0/killed.tar.xz");
}

/// The delay grows in small steps, so that the kills hit every phase of the conversion.
#[test]
fn release_0_1_0_survives_kills_of_its_first_start() {
    let cluster = Cluster::unpack(&releases().join("0.1.0/killed.tar.xz"));
    for delay_ms in std::iter::successors(Some(0), |ms| Some(ms + 1 + ms / 4)).take_while(|ms| *ms < 1000) {
        cluster.start_and_kill(Duration::from_millis(delay_ms));
    }
    check_all_data(cluster);
}

#[test]
fn release_0_2_0_stopped_cleanly() {
    opens_with_all_data("0.2.0/clean.tar.xz");
}

#[test]
fn release_0_2_0_killed() {
    opens_with_all_data("0.2.0/killed.tar.xz");
}

#[test]
fn release_0_3_0_stopped_cleanly() {
    opens_with_all_data("0.3.0/clean.tar.xz");
}

#[test]
fn release_0_3_0_killed() {
    opens_with_all_data("0.3.0/killed.tar.xz");
}

#[test]
fn release_0_3_0_stopped_cleanly_and_recovered() {
    recovers_from_its_metadata_backup("0.3.0/clean.tar.xz");
}

#[test]
fn release_0_3_0_killed_and_recovered() {
    recovers_from_its_metadata_backup("0.3.0/killed.tar.xz");
}

#[test]
fn release_0_4_0_stopped_cleanly() {
    opens_with_all_data("0.4.0/clean.tar.xz");
}

#[test]
fn release_0_4_0_killed() {
    opens_with_all_data("0.4.0/killed.tar.xz");
}

#[test]
fn release_0_4_0_stopped_cleanly_and_recovered() {
    recovers_from_its_metadata_backup("0.4.0/clean.tar.xz");
}

#[test]
fn release_0_4_0_killed_and_recovered() {
    recovers_from_its_metadata_backup("0.4.0/killed.tar.xz");
}

/// Redundancy must not hide a copy that today's programs cannot read.
fn check_with_damage(node: &str, prefix: &[u8]) {
    let cluster = Cluster::unpack(&releases().join("0.3.0/clean.tar.xz"));
    cluster.damage_blocks(node, prefix);
    check_all_data(cluster);
}

#[test]
#[should_panic(expected = "a stored copy is bad")]
fn a_damaged_fragment_fails_the_test() {
    check_with_damage("node-4", b"LVPACK01");
}

#[test]
#[should_panic(expected = "a stored copy is bad")]
fn a_damaged_copy_of_the_iscsi_volume_fails_the_test() {
    check_with_damage("node-2", b"shared write");
}

#[test]
fn every_release_has_its_original_fixtures() {
    let directories = std::fs::read_dir(releases()).unwrap().map(|entry| entry.unwrap().path());
    for release in directories.filter(|path| path.join("commit").exists()) {
        for archive in ["clean.tar.xz", "killed.tar.xz"].map(|name| release.join(name)) {
            let is_listed = FIXTURES.iter().any(|(name, _)| archive.ends_with(name));
            assert!(
                is_listed,
                "{} needs an entry and a test here: see tests/compatibility/make-fixtures",
                archive.display()
            );
        }
    }
    for (name, sum) in FIXTURES {
        let found = Ran::of(Command::new("sha256sum").arg(releases().join(name))).expect(0).stdout;
        assert_eq!(found.split(' ').next(), Some(*sum), "{name} has changed, but fixtures are never regenerated");
    }
}
