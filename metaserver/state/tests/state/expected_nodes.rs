//! Recoveries from a state that lacks nodes.

use crate::common::*;
use crate::recovery::{World, apply, recover};
use levee_meta_state::{AcceptLoss, Command, Decider, ExpectNodes, RemoveNode, State};
use levee_proto::api::*;
use levee_proto::*;

const KNOWN: NodeId = NodeId(1);
const LATE: NodeId = NodeId(2);

/// A backup with node `n1` and the empty volume `v`, and the disks after a write that went to `holder` alone.
fn scene(holder: NodeId) -> (State, World) {
    let mut backup = cluster(&[100]);
    let opened = create_open(&mut backup, "v", 1 << 30, 1);
    let mut lost = backup.clone();
    register(&mut lost, &node_named("n2", 102, &[(1002, 100)])).unwrap();
    set_disk(&mut lost, 3 - holder.0, DiskState::Draining, Decider::Operator);
    let chunk = allocate(&mut lost, "v", opened.epoch, &[5]).unwrap().remove(0);
    assert_eq!(chunk.replicas[0].node, holder);
    let mut world = World { records_positions: true, ..World::default() };
    world.hold(opened.id, &chunk, 1);
    (backup, world)
}

fn recover_expecting(backup: &State, names: &[&str], needs_confirmation: bool) -> State {
    let mut state = backup.clone();
    apply(
        &mut state,
        ExpectNodes { names: names.iter().map(|name| name.to_string()).collect(), needs_confirmation }.into(),
    );
    recover(&state)
}

fn register_late_node(state: &mut State) {
    let seen = Seen { node: Some(LATE), disks: [(uuid(1002), DiskId(2))].into(), ..Seen::default() };
    register(state, &RegisterNode { seen, ..node_named("n2", 102, &[(1002, 100)]) }).unwrap();
}

fn refusal(state: &mut State) -> String {
    open(state, "v", 101).unwrap_err().detail
}

fn chunks(state: &mut State) -> Vec<u32> {
    open(state, "v", 101).unwrap().chunks.iter().map(|chunk| chunk.index).collect()
}

#[test]
fn a_named_node_is_awaited_through_a_second_recovery_and_brings_its_chunk() {
    let (backup, world) = scene(LATE);
    let mut state = recover(&recover_expecting(&backup, &["n1", "n2"], false));
    assert_eq!(state.recovery_info().awaited, ["n1", "n2"]);
    register(&mut state, &node_named("n1", 101, &[(1001, 100)])).unwrap();
    world.all_tell(&mut state);
    assert_eq!(state.recovery_info().awaited, ["n2"]);
    assert!(refusal(&mut state).contains("until node 'n2' reports"));
    register_late_node(&mut state);
    assert!(refusal(&mut state).contains("until node 'n2' reports"));
    world.tell(&mut state, &[LATE, KNOWN]);
    assert_eq!(chunks(&mut state), [5]);
}

#[test]
fn without_a_list_volumes_wait_for_a_confirmation() {
    let (backup, world) = scene(LATE);
    let mut state = recover_expecting(&backup, &[], true);
    world.all_tell(&mut state);
    assert!(state.is_recovering() && state.recovery_info().needs_confirmation);
    assert!(refusal(&mut state).contains("levee meta confirm-nodes"));
    register_late_node(&mut state);
    apply(&mut state, Command::ConfirmNodes);
    assert_eq!(state.recovery_info().awaited, ["n2"], "a registered node is not given up");
    world.tell(&mut state, &[LATE, KNOWN]);
    assert_eq!(chunks(&mut state), [5]);
}

#[test]
fn new_chunks_need_consent_after_a_named_node_was_given_up() {
    let (backup, world) = scene(KNOWN);
    let mut state = recover_expecting(&backup, &["n2"], false);
    apply(&mut state, Command::ConfirmNodes);
    world.all_tell(&mut state);
    assert!(refusal(&mut state).contains("is blocked"));
    apply(&mut state, AcceptLoss { name: "v".into() }.into());
    assert_eq!(chunks(&mut state), [5]);
}

#[test]
fn a_timeout_does_not_end_the_wait_for_a_node() {
    let (backup, world) = scene(LATE);
    let mut state = recover_expecting(&backup, &["n2"], false);
    register_late_node(&mut state);
    set_disk(&mut state, 2, DiskState::Dead, Decider::Silence);
    world.tell(&mut state, &[KNOWN]);
    let said = refusal(&mut state);
    assert!(said.contains("until node 'n2' reports") && said.contains("see `levee doctor`"), "{said}");
    apply(&mut state, RemoveNode { node: LATE, force: true }.into());
    world.tell(&mut state, &[KNOWN]);
    assert!(!state.is_recovering());
}
