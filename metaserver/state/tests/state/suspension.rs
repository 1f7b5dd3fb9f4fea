//! The repair of a volume whose user's node is dead.

use crate::common::*;
use levee_meta_state::{
    Attach, AttachAndKeep, BeginMigration, DeleteVolume, DetachRepair, DetachTenure, OnVolume, Reassign, Reassignment,
    RemoveNode, State, SuspendForRepair,
};
use levee_proto::api::*;
use levee_proto::{NodeId, VolumeId};

const V: VolumeId = VolumeId(1);

/// A volume that n1 serves until it is detached.
fn served() -> State {
    let mut state = cluster(&[9, 9, 9, 9]);
    create(&mut state, "v", GIB, 3).unwrap();
    let attach = Attach { name: "v".into(), node: Some("n1".into()), alive: everyone(&state) };
    state.apply(&AttachAndKeep(attach)).unwrap();
    open(&mut state, "v", 101).unwrap();
    state
}

fn suspension(state: &State, node: u32) -> SuspendForRepair {
    let user = AttachmentId { volume: V, attachment: attachment(state, "v").attachment };
    SuspendForRepair { user, node: NodeId(node) }
}

/// The node repairs it.
fn suspend(state: &mut State, node: u32) -> OpenedVolume {
    state.apply(&suspension(state, node)).unwrap();
    state.check().unwrap();
    let (attachment, incarnation) = (intended(state, node).unwrap().attachment, uuid(100 + u64::from(node)));
    let request = OpenVolume { node: NodeId(node), incarnation, attachment, fenced: None };
    state.apply(&OnVolume { name: "v".into(), request }).unwrap()
}

fn end_repair(state: &mut State, node: u32) {
    state.apply(&DetachRepair { volume: V, attachment: intended(state, node).unwrap().attachment }).unwrap();
    state.check().unwrap();
}

fn intended(state: &State, node: u32) -> Option<AttachIntent> {
    state.intent(NodeId(node), 0).unwrap().attach.pop()
}

#[test]
fn the_volume_stays_its_users_while_another_node_repairs_it() {
    let state = &mut served();
    let (user, epoch) = (attachment(state, "v"), state.volume(V).unwrap().epoch);
    assert!(suspend(state, 2).epoch > epoch);
    assert_eq!(reload(state), *state);
    assert_eq!(attachment(state, "v"), user);
    assert!(intended(state, 1).is_none() && intended(state, 2).unwrap().repair);
    assert_eq!(kind(allocate(state, "v", epoch, &[0])), ProblemKind::Fenced);
    assert_eq!(kind(open(state, "v", 101)), ProblemKind::Fenced);
    assert_eq!(kind(attach(state, "v", Some("n3"))), ProblemKind::Conflict);
    assert_eq!(kind(state.apply(&DeleteVolume { name: "v".into() })), ProblemKind::Conflict);
    assert_eq!(kind(state.apply(&RemoveNode { node: NodeId(1), force: true })), ProblemKind::Conflict);
}

#[test]
fn the_user_continues_its_tenure_after_any_number_of_repairs() {
    let state = &mut served();
    let before = intended(state, 1).unwrap();
    suspend(state, 2);
    end_repair(state, 2);
    let repaired = suspend(state, 3);
    state.apply(&RemoveNode { node: NodeId(3), force: true }).unwrap();
    let after = intended(state, 1).unwrap();
    assert!(after.attachment > before.attachment, "a node that was cut off closes its gateway");
    assert_eq!(after, AttachIntent { attachment: after.attachment, ..before });
    let opened = open(state, "v", 101).unwrap();
    assert!(opened.epoch > repaired.epoch && opened.seizures.is_none(), "the guest's requests are replayed");
    assert!(!DetachTenure { name: "v".into(), tenure: before.tenure.id, unless_kept: true }.has_effect(state));
}

#[test]
fn a_detach_or_a_new_user_ends_the_repair_for_good() {
    let state = &mut served();
    let late = suspension(state, 3);
    suspend(state, 2);
    let end = DetachRepair { volume: V, attachment: intended(state, 2).unwrap().attachment };
    let mut detached = state.clone();
    assert_eq!(detach(&mut detached, "v").attachment, None);
    assert!(intended(&detached, 2).is_none());

    assert_eq!(state.used_volumes(NodeId(1)).collect::<Vec<_>>(), [V], "it can still fail over");
    state.apply(&Reassign::new(V, state.volume(V).unwrap().user().unwrap(), NodeId(4), Reassignment::Seize)).unwrap();
    state.apply(&end).unwrap();
    assert_eq!(kind(state.apply(&late)), ProblemKind::Conflict);
    assert_eq!([1, 2, 4].map(|node| intended(state, node).is_some()), [false, false, true]);
    state.check().unwrap();
}

#[test]
fn a_pending_migration_outlasts_the_repair() {
    let state = &mut served();
    state.apply(&BeginMigration { name: "v".into(), node: "n2".into(), alive: everyone(state) }).unwrap();
    let pending = state.volume(V).unwrap().migration.clone().unwrap();
    assert_eq!(kind(state.apply(&suspension(state, 2))), ProblemKind::Conflict);
    suspend(state, 3);
    let request =
        ClaimVolume { node: NodeId(2), incarnation: uuid(102), tenure: pending.target.tenure, claim: Claim::Write };
    let mut claimed = state.clone();
    claimed.apply(&OnVolume { name: "v".into(), request }).unwrap();
    assert_eq!([1, 2, 3].map(|node| intended(&claimed, node).is_some()), [false, true, false]);
    end_repair(state, 3);
    assert_eq!(state.volume(V).unwrap().migration, Some(pending));
}
