//! The trash, deletion protection, and renaming.

use crate::common::*;
use levee_meta_state::{
    AttachRepair, BeginSnapshots, CleanUpJob, Command, DeleteImage, DeleteSnapshot, DeleteVolume, Detach, EvictTrash,
    Eviction, InTrash, OnSnapshot, OnVolume, Recover, Rollback, State, TrashVolume, TrashVolumes, limits,
};
use levee_proto::api::*;
use levee_proto::{DiskId, NodeId, VolumeId};

const DAY: u64 = 86_400_000;

/// Each deletion is later than the one before.
fn trash(state: &mut State, name: &str) -> VolumeId {
    let id = state.volume_named(name).unwrap().id;
    state.set_clock(state.clock_ms() + 1);
    state.apply(&TrashVolume { name: name.into() }).unwrap();
    state.check().unwrap();
    id
}

fn undelete(state: &mut State, id: VolumeId, name: Option<&str>) -> Result<VolumeInfo, Problem> {
    state.apply(&InTrash { project: None, request: UndeleteVolume { id, name: name.map(Into::into) } })
}

fn rename(state: &mut State, old: &str, new: &str) -> Result<(), Problem> {
    let request = Rename { name: new.into() };
    match SnapshotName::parse(old) {
        Some(name) => state.apply(&OnSnapshot { name, request }).map(drop),
        None => state.apply(&OnVolume { name: old.into(), request }).map(drop),
    }
}

fn protection() -> UpdateVolume {
    UpdateVolume { protected: Some(true), ..UpdateVolume::default() }
}

fn job(name: &str, kind: JobKind) -> OnVolume<BeginJob> {
    OnVolume { name: name.into(), request: BeginJob { id: uuid(1), kind, by: "levee".into(), stream: None } }
}

fn schedule(name: &str, volumes: &str) -> Schedule {
    let keep = Keep { last: 1, ..Keep::default() };
    Schedule {
        name: name.into(),
        volumes: vec![volumes.into()],
        at: "@daily".into(),
        keep,
        backup: false,
        freeze: false,
    }
}

#[test]
fn a_clone_in_the_trash_keeps_its_parent_but_not_its_name() {
    let mut state = detached_golden();
    clone(&mut state, "golden@s", Family::single("c")).unwrap();
    let id = trash(&mut state, "c");
    state.apply(&DeleteSnapshot(at("golden@s"))).unwrap();
    assert!(snapshot(&mut state, &["golden@s"]).unwrap_err().detail.contains("in the trash"));
    state.apply(&DeleteVolume { name: "golden".into() }).unwrap();
    assert_eq!((state.provisioned(), state.listed_volumes()), (0, 0));
    create(&mut state, "c", 4096, 1).unwrap();
    assert_eq!(kind(undelete(&mut state, id, None)), ProblemKind::Exists);
    assert_eq!(kind(undelete(&mut state, id, Some("other:c"))), ProblemKind::Invalid);
    let limit = |limit| ChangeLimits { over_provision: Some(limit), ..ChangeLimits::default() };
    state.apply(&limit(Limit::Percent(1))).unwrap();
    assert_eq!(kind(undelete(&mut state, id, Some("d"))), ProblemKind::NoSpace);
    state.apply(&limit(Limit::None)).unwrap();
    assert_eq!(undelete(&mut state, id, Some("d")).unwrap().parent.unwrap().id, VolumeId(1));

    let purge = |project: &str| InTrash { project: Some(project.into()), request: PurgeVolumes { ids: vec![id] } };
    let unknown = state.apply(&purge(DEFAULT_PROJECT)).unwrap_err();
    trash(&mut state, "d");
    assert_eq!(state.apply(&purge("other")), Err(unknown));
    state.apply(&purge(DEFAULT_PROJECT)).unwrap();
    assert!(state.disks().all(|(_, disk)| disk.live() == 0));
}

#[test]
fn a_late_eviction_purges_nothing_that_has_got_more_time() {
    let mut state = cluster(&[10]);
    create(&mut state, "v", 4096, 1).unwrap();
    let id = trash(&mut state, "v");
    assert_eq!((state.expired_trash(DAY), state.expired_trash(DAY + 1)), (vec![], vec![id]));
    let evict = |why, chosen_ms| EvictTrash { ids: vec![id], why, chosen_ms };
    undelete(&mut state, id, None).unwrap();
    state.apply(&evict(Eviction::NoSpace, 1)).unwrap();
    trash(&mut state, "v");
    state.apply(&evict(Eviction::NoSpace, 1)).unwrap();
    state.apply(&Recover { at_ms: 2 * DAY }).unwrap();
    for (now_ms, left) in [(2 * DAY, 1), (3 * DAY, 0)] {
        state.set_clock(now_ms);
        state.apply(&evict(Eviction::Expired, now_ms)).unwrap();
        assert_eq!(state.trash().len(), left);
    }
}

#[test]
fn only_volumes_that_keep_space_give_way() {
    let mut state = detached_golden();
    create(&mut state, "empty", 4096, 1).unwrap();
    clone(&mut state, "golden@s", Family { name: "c".into(), count: Some(2), first: 1 }).unwrap();
    state.apply(&DeleteSnapshot(at("golden@s"))).unwrap();
    state.apply(&DeleteVolume { name: "golden".into() }).unwrap();
    let [_, first] = ["empty", "c-2"].map(|name| trash(&mut state, name));
    assert_eq!(state.trash_on(DEFAULT_PROJECT, &[DiskId(1)].into(), 1), (vec![], 0), "the parent has another clone");
    let second = trash(&mut state, "c-1");
    assert_eq!(state.trash_on(DEFAULT_PROJECT, &[DiskId(1)].into(), 1), (vec![first, second], 2));
    assert_eq!(state.trash_on(DEFAULT_PROJECT, &[DiskId(9)].into(), 1), (vec![], 0));
}

#[test]
fn the_trash_is_bounded_and_takes_nothing_worthless() {
    let mut state = detached_golden();
    for kind in [JobKind::Import, JobKind::Copy] {
        create(&mut state, "v", 4096, 1).unwrap();
        state.apply(&job("v", kind)).unwrap();
        trash(&mut state, "v");
    }
    assert_eq!(state.trash().len(), 0);
    let family = Family { name: "c".into(), count: Some(4000), first: 1 };
    while state.surplus_trash().is_empty() {
        clone(&mut state, "golden@s", family.clone()).unwrap();
        state.apply(&TrashVolumes(DeleteVolumes { volumes: vec![family.clone()] })).unwrap();
    }
    assert_eq!(state.trash().len() - state.surplus_trash().len(), limits::MAX_TRASH);
}

#[test]
fn protection_holds_on_every_path() {
    let mut state = detached_golden();
    for name in ["a", "b", "temporary"] {
        create(&mut state, name, 4096, 1).unwrap();
    }
    let image = Some(ImageInfo { format: "raw".into(), disk_size: 4096, data: 0, crc32c: None });
    let request = CreateSnapshots { snapshots: vec![at("a@image"), at("b@image")], image, ..Default::default() };
    state.apply(&BeginSnapshots { request, created_ms: 1 }).unwrap();
    for name in ["golden", "a", "temporary"] {
        state.apply(&OnVolume { name: name.into(), request: protection() }).unwrap();
    }
    for name in ["golden@s", "b@image"] {
        state.apply(&OnSnapshot { name: at(name), request: protection() }).unwrap();
    }
    let before = state.clone();
    for command in [
        Command::from(DeleteVolume { name: "temporary".into() }),
        TrashVolume { name: "temporary".into() }.into(),
        DeleteImage { name: "a".into() }.into(),
        DeleteImage { name: "b".into() }.into(),
        DeleteSnapshot(at("golden@s")).into(),
        Rollback(at("golden@s")).into(),
        OnVolume { name: "golden".into(), request: ResizeVolume { size: 1 << 29, allow_shrink: true } }.into(),
        job("golden", JobKind::Import).into(),
    ] {
        assert!(state.apply(&command).unwrap_err().detail.contains("is protected"), "{command:?}");
    }
    assert_eq!(state.apply(&DeleteVolumes { volumes: vec![Family::single("temporary")] }).unwrap().refusals, 1);
    let volume = state.apply(&job("temporary", JobKind::Copy)).unwrap().id;
    state.apply(&CleanUpJob { volume, job: uuid(1), renewed_ms: 0 }).unwrap();
    assert_eq!(state, before);

    let old = at("a@daily-1970-01-01-0000");
    snapshot(&mut state, &[&old.to_string()]).unwrap();
    state.apply(&schedule("daily", "a")).unwrap();
    let run = state.due(&schedule("daily", "a"), DAY);
    state.apply(&OnSnapshot { name: old.clone(), request: protection() }).unwrap();
    state.apply(&run).unwrap();
    assert!(run.delete.contains(&old) && state.snapshot_named(&old).is_ok());
}

#[test]
fn clones_schedules_and_repairs_follow_a_rename() {
    let mut state = detached_golden();
    clone(&mut state, "golden@s", Family::single("c")).unwrap();
    for (name, volumes) in [("a", "golden"), ("b", "gold*"), ("c", "*"), ("d", "c")] {
        state.apply(&schedule(name, volumes)).unwrap();
    }
    for name in ["golden", "golden@s"] {
        attach(&mut state, name, None).unwrap();
        assert_eq!([name, "golden"].map(|old| kind(rename(&mut state, old, "new"))), [ProblemKind::Conflict; 2]);
        state.apply(&Detach { name: name.into() }).unwrap();
    }
    assert_eq!(kind(rename(&mut state, "golden", "c")), ProblemKind::Exists);
    assert_eq!(kind(rename(&mut state, "golden", "other:new")), ProblemKind::Invalid);
    assert_eq!(kind(rename(&mut state, "golden@s", "a-2020-01-01-0000")), ProblemKind::Conflict);
    state.apply(&job("c", JobKind::Export)).unwrap();
    assert_eq!(kind(rename(&mut state, "c", "d")), ProblemKind::Conflict);

    state.apply(&AttachRepair { volume: VolumeId(1), node: NodeId(1) }).unwrap();
    let repair = attachment(&state, "golden").attachment;
    rename(&mut state, "golden", "new").unwrap();
    rename(&mut state, "new@s", "t").unwrap();
    assert!(attachment(&state, "new").attachment > repair);
    let parent = state.volume_named("c").unwrap().parent.unwrap();
    assert_eq!((parent.volume.as_deref(), &*parent.snapshot), (Some("new"), "t"));
    let lists: Vec<_> = state.schedules().map(|scheduled| scheduled.schedule.volumes.join(" ")).collect();
    assert_eq!(lists, ["new", "gold* new", "*", "c"]);
}

#[test]
fn what_was_in_the_trash_at_a_recovery_is_not_purged_early() {
    let mut state = detached_golden();
    state.apply(&DeleteSnapshot(at("golden@s"))).unwrap();
    let id = trash(&mut state, "golden");
    let disks = state.disks().map(|(id, _)| id).collect();
    assert_eq!(state.trash_on(DEFAULT_PROJECT, &disks, 1).0, [id]);
    state.apply(&Recover { at_ms: state.clock_ms() + DAY }).unwrap();
    assert_eq!(state.trash_on(DEFAULT_PROJECT, &disks, 1).0, []);
}

#[test]
fn the_retention_starts_again_when_a_metadata_backup_is_restored() {
    let mut state = detached_golden();
    state.apply(&DeleteSnapshot(at("golden@s"))).unwrap();
    let id = trash(&mut state, "golden");
    let mut saved = vec![];
    state.into_restored(DAY, 10 * DAY).save(&mut saved).unwrap();
    let restored = State::load(&saved[..]).unwrap();
    restored.check().unwrap();
    assert_eq!(restored.volume(id).unwrap().trashed.as_ref().unwrap().since_ms, 10 * DAY);
}
