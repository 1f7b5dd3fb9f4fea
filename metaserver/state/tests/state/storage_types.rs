//! Volume types that set a class and copies, and what a change means for clones and quotas.

use crate::common::*;
use crate::storage::{HDD, VOLUME, five_nodes, set};
use levee_meta_state::{DeleteVolumeType, OnVolume, SetQuotas, SetTypeStorage, State, UpdateVolumeType};
use levee_proto::api::*;

const HDD_2: StorageSettings = StorageSettings { class: HDD, copies: Some(2) };

fn with_type(storage: StorageSettings) -> State {
    let mut state = five_nodes();
    state.apply(&VolumeType { name: "t".into(), policy: IoPolicy::default(), storage, cold: None }).unwrap();
    state
}

fn retype(state: &mut State, storage: StorageSettings) -> Result<VolumeInfo, Problem> {
    state.apply(&OnVolume { name: "v".into(), request: RetypeVolume { volume_type: "t".into(), storage } })
}

fn create_typed(state: &mut State, name: &str, min_copies: u8) {
    let options = VolumeOptions { volume_type: Some("t".into()), ..VolumeOptions::default() };
    let request = CreateVolume { options, ..CreateVolume::new(name, 1 << 30, 3, min_copies) };
    state.apply(&request).unwrap();
}

fn settings(state: &State, name: &str) -> (Option<DiskClass>, u8, u8) {
    state.check().unwrap();
    let volume = state.volume_named(name).unwrap();
    (volume.class, volume.copies, volume.min_copies)
}

fn clone_of_v(state: &mut State, volume_type: Option<&str>, name: &str) {
    if snapshot(state, &["v@s"]).is_ok() {
        sealed(state, "v", state.volume(VOLUME).unwrap().epoch, 1).unwrap();
    }
    let options = VolumeOptions { volume_type: volume_type.map(Into::into), ..VolumeOptions::default() };
    let (from, names) = (at("v@s"), Family::single(name));
    let request = CreateClones { options, ..CreateClones::new(from, names) };
    state.apply(&request).unwrap();
}

#[test]
fn new_volumes_and_clones_get_what_their_type_sets() {
    let mut state = with_type(HDD_2);
    create_typed(&mut state, "w", 3);
    clone_of_v(&mut state, Some("t"), "c");
    assert_eq!(["w", "c"].map(|name| settings(&state, name)), [(Some(DiskClass::Hdd), 2, 2); 2]);
    assert_eq!(state.provisioned(), (3 + 2 + 2) << 30);
}

#[test]
fn a_retype_changes_the_volume_and_the_type_takes_precedence() {
    let mut state = with_type(StorageSettings { class: HDD, copies: None });
    let asked = StorageSettings { class: Some(ClassChoice::Ssd), copies: Some(4) };
    assert!(retype(&mut state, asked).unwrap().storage_change.is_some());
    assert_eq!(settings(&state, "v"), (Some(DiskClass::Hdd), 4, 2));
    assert_eq!(kind(set(&mut state, Some(ClassChoice::Any), None)), ProblemKind::Conflict);
    assert_eq!(set(&mut state, HDD, Some(3)).unwrap().copies, 3);

    let mut state = with_type(StorageSettings { class: None, copies: Some(1) });
    let before = state.clone();
    assert_eq!(kind(retype(&mut state, StorageSettings::default())), ProblemKind::Invalid);
    assert!(state == before);
}

#[test]
fn a_type_changes_all_of_its_volumes_or_none() {
    let mut state = with_type(StorageSettings::default());
    retype(&mut state, StorageSettings::default()).unwrap();
    create_typed(&mut state, "w", 3);
    let before = state.clone();
    let refused = state.apply(&SetTypeStorage { name: "t".into(), storage: HDD_2 }).unwrap_err();
    assert!(refused.detail.contains("'w'") && state == before, "{refused}");

    let storage = StorageSettings { class: HDD, copies: Some(4) };
    state.apply(&SetTypeStorage { name: "t".into(), storage }).unwrap();
    assert_eq!(["v", "w"].map(|name| settings(&state, name)), [2, 3].map(|m| (Some(DiskClass::Hdd), 4, m)));
    assert_eq!(Vec::from_iter(state.storage_changes()), [VOLUME], "w has no chunks");

    let policy = IoPolicy { weight: Some(7), ..IoPolicy::default() };
    state
        .apply(&UpdateVolumeType(VolumeType { name: "t".into(), policy, storage: Default::default(), cold: None }))
        .unwrap();
    assert_eq!(state.volume_type("t").unwrap().storage, storage, "new limits keep the class and copies");
    state.apply(&SetTypeStorage { name: "t".into(), storage: StorageSettings::default() }).unwrap();
    assert_eq!(settings(&state, "v"), (Some(DiskClass::Hdd), 4, 2));
}

#[test]
fn a_type_that_is_created_again_has_no_old_settings() {
    let mut state = with_type(HDD_2);
    state.apply(&DeleteVolumeType { name: "t".into() }).unwrap();
    state.check().unwrap();
    state
        .apply(&VolumeType { name: "t".into(), policy: IoPolicy::default(), storage: Default::default(), cold: None })
        .unwrap();
    assert!(state.volume_type("t").unwrap().storage.is_empty());
}

#[test]
fn clones_and_their_parents_change_independently() {
    let mut state = five_nodes();
    clone_of_v(&mut state, None, "c");
    let request = UpdateVolume { copies: Some(2), ..UpdateVolume::default() };
    state.apply(&OnVolume { name: "c".into(), request }).unwrap();
    set(&mut state, HDD, None).unwrap();
    assert_eq!(settings(&state, "c"), (Some(DiskClass::Ssd), 2, 2));
    assert_eq!(settings(&state, "v"), (Some(DiskClass::Hdd), 3, 2));
}

#[test]
fn more_copies_count_against_the_quota() {
    let mut state = five_nodes();
    let request = UpdateProject { quotas: [(Resource::ProvisionedBytes, Some(4 << 30))].into() };
    state.apply(&SetQuotas { name: DEFAULT_PROJECT.into(), request }).unwrap();
    assert_eq!(kind(set(&mut state, None, Some(5))), ProblemKind::OverQuota);
    set(&mut state, None, Some(4)).unwrap();
    assert_eq!(kind(create(&mut state, "w", 1 << 30, 2)), ProblemKind::OverQuota);
    set(&mut state, None, Some(2)).unwrap();
    create(&mut state, "w", 1 << 30, 2).unwrap();
}
