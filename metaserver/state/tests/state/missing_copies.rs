//! Recovery from a state that has copies which the disks lack.

use crate::common::*;
use crate::histories::{attach_and_open, held};
use crate::recovery::{World, apply, recovered, with_volume};
use levee_meta_state::{AcceptLoss, DeleteSnapshot, DeleteVolume, Detach, EnableFeature, SetNodeSoftware, TrashVolume};
use levee_proto::api::*;
use levee_proto::*;

fn only(name: &str, reason: HoldReason) -> [(String, Option<HoldReason>); 1] {
    [(name.into(), Some(reason))]
}

#[test]
fn one_copy_that_missed_the_deletion_does_not_bring_a_volume_back() {
    let (mut old, mut world, opened, chunk) = with_volume();
    world.replicas.remove(&chunk.replicas[0].node);
    assert_eq!(held(&recovered(&old, &world)), [], "a new member may not have been created yet");
    world.replicas.remove(&chunk.replicas[1].node);
    assert_eq!(held(&recovered(&old, &world)), only("v", HoldReason::CopiesDeleted));
    // The same goes for a freed chunk beside a whole one.
    world.hold(opened.id, &allocate(&mut old, "v", opened.epoch, &[1]).unwrap()[0], 1);
    assert_eq!(held(&recovered(&old, &world)), only("v", HoldReason::CopiesDeleted));
}

#[test]
fn a_chunk_without_copies_counts_as_freed_only_if_disks_have_recorded_that() {
    let (mut old, mut world, opened, chunk) = with_volume();
    for node in everyone(&old) {
        let incarnation = old.node(node).unwrap().incarnation;
        old.apply(&SetNodeSoftware { node, incarnation, software: Software::current() }).unwrap();
    }
    old.apply(&EnableFeature { feature: FEATURE_DISK_2.into() }).unwrap();
    allocate(&mut old, "v", opened.epoch, &[1]).unwrap();
    assert_eq!(held(&recovered(&old, &world)), only("v", HoldReason::CopiesDeleted));
    let history = HeldHistory::of_views(opened.id, &[opened.view, View::of(HeldHistory::FREEING)]).unwrap();
    world.histories.insert(chunk.replicas[0].node, vec![history]);
    assert_eq!(held(&recovered(&old, &world)), []);
}

#[test]
fn a_clone_that_lacks_a_chunk_is_blocked_without_any_history() {
    let (mut old, mut world, opened, _) = with_volume();
    snapshot(&mut old, &["v@s"]).unwrap();
    sealed(&mut old, "v", opened.epoch, 1).unwrap();
    clone(&mut old, "v@s", Family::single("c")).unwrap();
    let clone = attach_and_open(&mut old, "c").unwrap();
    world.hold(clone.id, &allocate(&mut old, "c", clone.epoch, &[0, 1]).unwrap()[0], 1);
    assert_eq!(held(&recovered(&old, &world)), only("c", HoldReason::Flattened));
}

#[test]
fn absent_disks_prove_nothing_until_they_are_reported() {
    let (old, mut world, _, chunk) = with_volume();
    let nodes: Vec<NodeId> = chunk.replicas.iter().map(|place| place.node).collect();
    world.unreadable = vec![nodes[0]];
    assert_eq!(held(&recovered(&old, &world)), []);
    world.unreadable.clone_from(&nodes);
    let mut state = recovered(&old, &world);
    let mut purged = state.clone();
    while !world.unreadable.is_empty() {
        assert_eq!(held(&state).is_empty(), world.unreadable.len() == 1);
        world.unreadable.pop();
        world.all_tell(&mut state);
    }
    open(&mut state, "v", 101).unwrap();

    assert_eq!(held(&purged), only("v", HoldReason::DisksAbsent));
    World::default().all_tell(&mut purged);
    assert_eq!(held(&purged), only("v", HoldReason::CopiesDeleted));
}

#[test]
fn blocked_volumes_are_described_as_their_users_know_them() {
    let (mut old, _, opened, _) = with_volume();
    snapshot(&mut old, &["v@s"]).unwrap();
    sealed(&mut old, "v", opened.epoch, 1).unwrap();
    let clone = clone(&mut old, "v@s", Family::single("c")).map(|_| old.volume_named("c").unwrap().id).unwrap();
    apply(&mut old, Detach { name: "v".into() }.into());
    apply(&mut old, DeleteSnapshot(at("v@s")).into());
    let blocked = recovered(&old, &World::default());
    let cases = [
        (None, "volume 'v' is", "`levee volume delete v --purge`"),
        (Some(TrashVolume { name: "v".into() }.into()), "volume 'v' in the trash", "`levee volume purge v --id 1`"),
        (Some(DeleteVolume { name: "v".into() }.into()), "the deleted volume", "`levee volume accept-loss c`"),
    ];
    for (deletion, subject, command) in cases {
        let (mut state, is_hidden) = (blocked.clone(), deletion.is_some());
        deletion.into_iter().for_each(|deletion| apply(&mut state, deletion));
        let (why, advice) = state.recovery_info().held[0].explain();
        assert!(why.starts_with(subject) && why.ends_with("'c'") && advice.contains(command), "{why}; {advice}");
        assert!(state.is_blocked(clone));
        apply(&mut state, AcceptLoss { name: "c".into() }.into());
        assert_eq!(state.is_blocked(clone), !is_hidden);
    }
}
