//! The keys of projects and volumes.

use crate::common::*;
use levee_meta_state::{AttachRepair, ChangeKey, Command, Detach, Flatten, KeyChange, ProviderKey, Rewrapped, State};
use levee_proto::api::*;
use levee_proto::{NodeId, VolumeId};
use proptest::prelude::*;

fn key(name: &str) -> ProviderKey {
    ProviderKey { fingerprint: name.into(), provider: "file".into(), wrapped: "w".into() }
}

fn wrap(volume: u64, before: Option<&str>, by: &str, wrapped: &str) -> KeyChange {
    let key = Rewrapped { volume: VolumeId(volume), before: before.map(Into::into), wrapped: wrapped.into() };
    KeyChange::Wrap { by: by.into(), keys: vec![key] }
}

/// A random change of the default project's key.
pub fn command() -> impl Strategy<Value = Command> {
    let name = || prop_oneof![Just("a"), Just("b")];
    let change = prop_oneof![
        3 => name().prop_map(|name| KeyChange::Create(key(name))),
        1 => name().prop_map(|name| KeyChange::Rotate(key(name))),
        4 => (1..8u64, proptest::option::of(name()), name()).prop_map(|(id, before, by)| wrap(id, before, by, "w")),
        1 => Just(KeyChange::Retire),
        3 => proptest::bool::weighted(0.8).prop_map(KeyChange::EncryptByDefault),
        1 => any::<bool>().prop_map(|destroy_data| KeyChange::Delete { destroy_data }),
    ];
    change.prop_map(|change| ChangeKey { project: DEFAULT_PROJECT.into(), change }.into())
}

fn change(state: &mut State, change: KeyChange) -> Result<(), Problem> {
    let outcome = state.apply(&ChangeKey { project: DEFAULT_PROJECT.into(), change });
    state.check().unwrap();
    outcome
}

/// The plain volume `golden` (1), its encrypted clone `a` (2), and the clone `b` (3) of that.
fn family() -> State {
    let mut state = golden();
    change(&mut state, KeyChange::Create(key("old"))).unwrap();
    change(&mut state, KeyChange::EncryptByDefault(true)).unwrap();
    clone(&mut state, "golden@s", Family::single("a")).unwrap();
    change(&mut state, KeyChange::EncryptByDefault(false)).unwrap();
    snapshot(&mut state, &["a@s"]).unwrap();
    clone(&mut state, "a@s", Family::single("b")).unwrap();
    state
}

#[test]
fn a_data_key_is_never_replaced_or_left_without_the_key_that_wraps_it() {
    let mut state = family();
    change(&mut state, wrap(2, None, "old", "first")).unwrap();
    let before = state.volume(VolumeId(2)).cloned();
    change(&mut state, wrap(2, None, "old", "second")).unwrap();
    assert_eq!(state.volume(VolumeId(2)).cloned(), before);
    assert_eq!(kind(change(&mut state, KeyChange::Create(key("new")))), ProblemKind::Exists);
    change(&mut state, KeyChange::Rotate(key("new"))).unwrap();
    for untimely in [KeyChange::Retire, KeyChange::Rotate(key("newer")), wrap(3, None, "old", "late")] {
        assert_eq!(kind(change(&mut state, untimely)), ProblemKind::Conflict);
    }
    change(&mut state, wrap(2, Some("old"), "new", "again")).unwrap();
    change(&mut state, KeyChange::Retire).unwrap();
}

#[test]
fn a_repair_gets_keys_only_to_flatten() {
    let keys_of_repair = |state: &mut State| -> Vec<u64> {
        state.apply(&AttachRepair { volume: VolumeId(3), node: NodeId(1) }).unwrap();
        let opened = open(state, "b", 101).unwrap();
        assert_eq!(opened.encryption.unwrap().volumes, [VolumeId(3), VolumeId(2)]);
        state.keys_of_gateway(opened.id, opened.epoch).unwrap().iter().map(|key| key.volume.0).collect()
    };
    let mut state = family();
    assert!(keys_of_repair(&mut state).is_empty());
    state.apply(&Flatten { name: "b".into() }).unwrap();
    assert_eq!(keys_of_repair(&mut state), [3, 2]);
}

#[test]
fn volumes_whose_key_was_deleted_stay_unreadable() {
    let mut state = family();
    let delete = |state: &mut State, destroy_data| change(state, KeyChange::Delete { destroy_data });
    assert!(delete(&mut state, false).unwrap_err().detail.contains("2 volumes"));
    attach(&mut state, "a@s", None).unwrap();
    assert!(delete(&mut state, true).unwrap_err().detail.contains("attached"));
    state.apply(&Detach { name: "a@s".into() }).unwrap();
    delete(&mut state, true).unwrap();
    change(&mut state, KeyChange::Create(key("new"))).unwrap();
    change(&mut state, wrap(2, None, "new", "late")).unwrap();
    for name in ["a", "a@s", "b"] {
        assert!(attach(&mut state, name, None).unwrap_err().detail.contains("key was deleted"));
    }
    assert_eq!(kind(clone(&mut state, "a@s", Family::single("c"))), ProblemKind::Conflict);
    assert_eq!(state.volume_named("golden").unwrap().encryption, None);
}

#[test]
fn a_recovery_blocks_a_volume_whose_key_is_newer_than_the_backup() {
    use crate::recovery::{World, recovered};
    let (mut state, id) = (cluster(&[20; 3]), VolumeId(1));
    change(&mut state, KeyChange::Create(key("old"))).unwrap();
    change(&mut state, KeyChange::EncryptByDefault(true)).unwrap();
    create(&mut state, "v", 1 << 30, 3).unwrap();
    let without_key = state.clone();
    change(&mut state, wrap(id.0, None, "old", "w")).unwrap();
    let (with_key, mut world) = (state.clone(), World { records_positions: true, ..World::default() });
    let epoch = crate::histories::attach_and_open(&mut state, "v").unwrap().epoch;
    world.hold(id, &allocate(&mut state, "v", epoch, &[0]).unwrap()[0], 1);
    let outcome = |state: State| (state.is_blocked(id), state.volume(id).unwrap().chunks.len());
    assert_eq!([with_key, without_key].map(|backup| outcome(recovered(&backup, &world))), [(false, 1), (true, 0)]);
}
