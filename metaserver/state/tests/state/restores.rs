//! Volumes that begin with a backup, which the cluster fetches once.

use crate::common::*;
use levee_meta_state::{AttachRepair, Decider, DeleteVolume, Flatten, OnVolume, RestoreBackup, RestoreReports, State};
use levee_proto::api::*;
use levee_proto::*;

const MIB: u64 = 1 << 20;

/// Backup `gone@monday`, whose content is named by a digit.
fn restore(state: &mut State, name: &str, copies: u8, content: char) -> Result<CreatedClones, Problem> {
    let created = state.apply(&request(name, copies, content));
    state.check().expect("a sound state");
    created
}

fn request(name: &str, copies: u8, content: char) -> CreateClones {
    let source = RestoreSource {
        repository: "s3://backups/levee".into(),
        id: uuid(u64::from(content)),
        content: content.to_string().repeat(64),
        size: 100 * MIB,
    };
    CreateClones {
        copies: Some(copies),
        restore: Some(source),
        ..CreateClones::new(at("gone@monday"), Family::single(name))
    }
}

/// Content `1` from another repository.
fn offsite(name: &str, copies: u8) -> CreateClones {
    let mut request = request(name, copies, '1');
    let source = request.restore.as_mut().unwrap();
    (source.repository, source.id) = ("/offsite".into(), uuid(7));
    request
}

fn restore_with_stuck(state: &mut State, request: CreateClones, stuck: &[VolumeId]) -> CreatedClones {
    let reports = RestoreReports { stuck: stuck.iter().copied().collect(), ..Default::default() };
    let created = state.apply(&RestoreBackup { request, reports }).unwrap();
    state.check().unwrap();
    created
}

fn backup_of(state: &State, name: &str) -> VolumeId {
    state.volume_named(name).unwrap().parent.expect("a backup").id
}

/// The backup's gateway, on `n2`.
fn serve(state: &mut State, backup: VolumeId) -> OpenedVolume {
    state.apply(&AttachRepair { volume: backup, node: NodeId(2) }).unwrap();
    let at = state.volume(backup).unwrap().attachment.clone().unwrap();
    let request = OpenVolume { node: at.node, incarnation: uuid(102), attachment: at.id, fenced: None };
    state.apply(&OnVolume { name: state.volume(backup).unwrap().name.clone(), request }).unwrap()
}

#[test]
fn a_backup_is_restored_once_and_read_at_its_gateway_meanwhile() {
    let mut state = cluster(&[100, 100, 100]);
    let first = restore(&mut state, "a", 2, '1').unwrap();
    assert_eq!((first.size, first.restore), (100 * MIB, Some(uuid(u64::from('1')))));
    restore(&mut state, "b", 2, '1').unwrap();
    restore(&mut state, "other-content", 2, '2').unwrap();
    restore(&mut state, "safer", 3, '1').unwrap();
    let backup = backup_of(&state, "a");
    assert_eq!(backup_of(&state, "b"), backup);
    assert!(backup_of(&state, "other-content") != backup && backup_of(&state, "safer") != backup);
    restore(&mut state, "fewer-copies", 1, '1').unwrap();
    assert_eq!(backup_of(&state, "fewer-copies"), backup);
    assert!(state.has_chores(backup));

    let info = state.volume_named("a").unwrap();
    assert_eq!(info.restoring.as_deref(), Some("s3://backups/levee"));
    assert_eq!(info.parent.map(|p| (p.volume, p.snapshot)), Some((None, "gone@monday".into())));
    let restoring = |state: &State| state.volume_parent("b").unwrap().parent.unwrap().restoring;
    assert_eq!(restoring(&state), Some(Restoring { gateway: None }));
    let opened = serve(&mut state, backup);
    assert!(opened.restore.is_some() && opened.versions.flatten && opened.snapshots.is_empty());
    assert_eq!(restoring(&state), Some(Restoring { gateway: Some(NodeId(2)) }));

    // A snapshot of such a volume is like any other.
    snapshot(&mut state, &["a@s"]).unwrap();
    let name = opened.name;
    allocate(&mut state, &name, opened.epoch, &[0]).unwrap();
    let request = Flattened { epoch: opened.epoch };
    let versions = state.apply(&OnVolume { name: name.clone(), request }).unwrap();
    assert_eq!((versions.flatten, versions.version, versions.pending), (false, Version(2), Some(Version(1))));
    state.check().unwrap();
    assert!(restoring(&state).is_some(), "not enough copies hold all of it");
    sealed(&mut state, &name, opened.epoch, 1).unwrap();
    state.check().unwrap();
    assert_eq!((restoring(&state), state.has_chores(backup)), (None, false));
    assert_eq!(state.volume_named("a").unwrap().restoring, None);
    assert_eq!(restore(&mut state, "c", 2, '1').unwrap().restore, None);
    assert_eq!(backup_of(&state, "c"), backup);
}

#[test]
fn a_backup_goes_with_the_last_volume_that_needs_it() {
    let mut state = cluster(&[100, 100, 100]);
    restore(&mut state, "a", 1, '1').unwrap();
    restore(&mut state, "b", 1, '1').unwrap();
    let backup = backup_of(&state, "a");
    serve(&mut state, backup);
    state.apply(&DeleteVolume { name: "a".into() }).unwrap();
    state.check().unwrap();
    assert!(state.volume(backup).is_some());
    state.apply(&Flatten { name: "b".into() }).unwrap();
    let epoch = open_on(&mut state, "b", 1).epoch;
    state.apply(&OnVolume { name: "b".into(), request: Flattened { epoch } }).unwrap();
    state.check().unwrap();
    assert!(state.volume(backup).is_none() && state.volume_named("b").unwrap().parent.is_none());
}

#[test]
fn what_names_no_backup_is_refused() {
    let mut state = cluster(&[100]);
    let before = state.clone();
    assert_eq!(kind(restore(&mut state, "a", 1, 'x')), ProblemKind::Invalid, "no hash");
    assert_eq!(kind(restore(&mut state, "a", 3, '1')), ProblemKind::NoSpace, "one node");
    assert_eq!(state, before);
}

#[test]
fn a_healthy_restore_is_left_alone_and_shared_across_repositories_only_below_level_13() {
    for (level, id) in [(12, uuid(u64::from('1'))), (13, uuid(7))] {
        let mut state = cluster_at(level, &[100, 100]);
        restore(&mut state, "a", 1, '1').unwrap();
        let backup = backup_of(&state, "a");
        serve(&mut state, backup);
        let attachment = state.volume(backup).unwrap().attachment.clone();
        assert_eq!(state.apply(&offsite("b", 1)).unwrap().restore, Some(id));
        state.check().unwrap();
        assert_eq!(backup_of(&state, "b") == backup, level == 12);
        assert_eq!(state.volume_named("a").unwrap().restoring.as_deref(), Some("s3://backups/levee"));
        assert_eq!(state.volume(backup).unwrap().attachment, attachment);
    }
}

#[test]
fn another_restore_from_the_same_repository_restarts_nothing() {
    let mut state = cluster(&[100, 100]);
    let first = restore(&mut state, "a", 1, '1').unwrap();
    let backup = backup_of(&state, "a");
    serve(&mut state, backup);
    let attachment = state.volume(backup).unwrap().attachment.clone();
    for (name, stuck) in [("b", vec![]), ("c", vec![backup])] {
        let mut request = request(name, 1, '1');
        request.restore.as_mut().unwrap().id = uuid(7);
        assert_eq!(restore_with_stuck(&mut state, request, &stuck).restore, first.restore);
        assert_eq!(state.volume(backup).unwrap().attachment, attachment);
    }
}

#[test]
fn all_stuck_restores_of_the_content_continue_from_another_repository() {
    for copies in [1, 3] {
        let mut state = cluster(&[100, 100, 100]);
        let stuck = [("one", 1, '1'), ("two", 2, '1'), ("other", 1, '2')].map(|(name, copies, content)| {
            restore(&mut state, name, copies, content).unwrap();
            let backup = backup_of(&state, name);
            serve(&mut state, backup);
            backup
        });
        assert_eq!(restore_with_stuck(&mut state, offsite("b", copies), &stuck).restore, Some(uuid(7)));
        assert_eq!(stuck.contains(&backup_of(&state, "b")), copies == 1);
        for (name, is_redirected) in [("one", true), ("two", true), ("other", false)] {
            assert_eq!(state.volume_named(name).unwrap().restoring.unwrap() == "/offsite", is_redirected);
            let attachment = state.volume(backup_of(&state, name)).unwrap().attachment.as_ref().unwrap();
            assert_eq!(attachment.opened_by.is_none(), is_redirected);
        }
    }
}

#[test]
fn a_backup_that_is_damaged_or_complete_from_elsewhere_is_not_shared() {
    let mut state = cluster(&[100, 100]);
    restore(&mut state, "a", 1, '1').unwrap();
    let backup = backup_of(&state, "a");
    let OpenedVolume { name, epoch, .. } = serve(&mut state, backup);
    let disk = allocate(&mut state, &name, epoch, &[0]).unwrap()[0].replicas[0].disk;
    state.apply(&OnVolume { name: name.clone(), request: Flattened { epoch } }).unwrap();
    sealed(&mut state, &name, epoch, 1).unwrap();
    let is_shared = |change: &dyn Fn(&mut State)| {
        let mut state = state.clone();
        change(&mut state);
        backup_of(&state, "b") == backup
    };
    let again = |state: &mut State| drop(restore(state, "b", 1, '1').unwrap());
    assert!(is_shared(&again));
    assert!(!is_shared(&|state| drop(restore_with_stuck(state, offsite("b", 1), &[backup]))));
    let reports = RestoreReports { damaged: [backup].into(), ..Default::default() };
    let reported = RestoreBackup { request: request("b", 1, '1'), reports };
    assert!(!is_shared(&|state| drop(state.apply(&reported).unwrap())));
    assert!(!is_shared(&|state| {
        set_disk(state, disk.0, DiskState::Dead, Decider::Operator);
        again(state);
    }));
}
