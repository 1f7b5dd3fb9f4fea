//! Volumes whose chunks have lost their quorum for good.

use crate::common::*;
use levee_meta_state::{
    AttachRepair, Decider, DeleteSnapshot, DeleteVolume, Detach, EndSalvage, OnVolume, Salvage, State,
};
use levee_proto::api::*;
use levee_proto::*;
use std::collections::BTreeSet;

/// A detached volume `v` with one chunk, which has a copy on each of the first nodes. As many others are spare.
fn written(copies: u8, min_copies: u8) -> State {
    let mut state = cluster(&vec![10; copies.into()]);
    state.apply(&CreateVolume::new("v", 1 << 30, copies, min_copies)).unwrap();
    let epoch = open_on(&mut state, "v", 1).epoch;
    allocate(&mut state, "v", epoch, &[0]).unwrap();
    detach(&mut state, "v");
    for n in u64::from(copies) + 1..=u64::from(copies) * 2 {
        register(&mut state, &node_named(&format!("n{n}"), 100 + n, &[(1000 + n, 10)])).unwrap();
    }
    state
}

fn plan(state: &State, name: &str) -> Result<SalvagePlan, Problem> {
    state.salvage_plan(name, &BTreeSet::new())
}

/// Node 1 runs the gateways.
fn salvage(state: &mut State, name: &str, plan: &SalvagePlan) -> Result<VolumeInfo, Problem> {
    let request = SalvageVolume { disks: plan.disks.clone(), volumes: plan.volumes.clone() };
    let outcome = state.apply(&Salvage { name: name.into(), request, damaged: [].into(), alive: [NodeId(1)].into() });
    state.check().unwrap();
    outcome
}

fn fail(state: &mut State, disks: impl IntoIterator<Item = u32>) {
    disks.into_iter().for_each(|disk| drop(set_disk(state, disk, DiskState::Dead, Decider::Operator)));
}

fn end(state: &mut State, name: &str, blocker: Option<&str>) {
    let of =
        AttachmentId { volume: state.volume_named(name).unwrap().id, attachment: attachment(state, name).attachment };
    state.apply(&EndSalvage { of, blocker: blocker.map(String::from) }).unwrap();
}

fn status(state: &State, name: &str) -> (bool, Option<String>) {
    let status = state.salvage_status(name).unwrap();
    (status.running, status.blocker)
}

#[test]
fn only_chunks_without_any_copy_are_changed_and_the_gateway_is_given_the_disks() {
    for (copies, min) in (1..=5).flat_map(|copies| (1..=copies).map(move |min| (copies, min))) {
        for dead in 0..=copies {
            let mut state = written(copies, min);
            fail(&mut state, 1..=dead.into());
            let plan = plan(&state, "v").unwrap();
            let expected = ((min..copies).contains(&dead).into(), (dead == copies).into());
            assert_eq!((plan.stale_chunks, plan.lost_chunks), expected, "{dead} of {copies}, {min} needed");
            salvage(&mut state, "v", &plan).unwrap();
            let opened = open(&mut state, "v", 101).unwrap();
            assert_eq!(opened.salvage, Some((1..=dead.into()).map(DiskId).collect()));
            let members: usize = opened.chunks.iter().map(|chunk| chunk.replicas.len()).sum();
            let deleted: usize = state.disks().map(|(_, disk)| disk.deletes.len()).sum();
            assert_eq!((members, deleted), if dead == copies { (0, copies.into()) } else { (copies.into(), 0) });
        }
    }
}

#[test]
fn it_is_refused_for_unreachable_disks_another_plan_too_few_nodes_and_while_attached() {
    let mut state = written(3, 2);
    set_disk(&mut state, 2, DiskState::Dead, Decider::Failure);
    let outdated = plan(&state, "v").unwrap();
    set_disk(&mut state, 3, DiskState::Dead, Decider::Silence);
    assert!(salvage(&mut state, "v", &outdated).unwrap_err().detail.contains("levee disk fail 3"));
    fail(&mut state, [3]);
    assert!(salvage(&mut state, "v", &outdated).unwrap_err().detail.contains("other disks"));
    let current = plan(&state, "v").unwrap();
    fail(&mut state, [4, 5]);
    assert!(salvage(&mut state, "v", &current).unwrap_err().detail.contains("add nodes"));
    attach(&mut state, "v", Some("n1")).unwrap();
    assert!(salvage(&mut state, "v", &current).unwrap_err().detail.contains("detached"));
    assert_eq!(open(&mut state, "v", 101).unwrap().salvage, None);
    assert_eq!(kind(state.salvage_status("v")), ProblemKind::NotFound);
}

#[test]
fn the_consent_ends_with_its_attachment_and_no_user_gets_it() {
    let mut state = written(1, 1);
    let (repair, plan) = (AttachRepair { volume: VolumeId(1), node: NodeId(1) }, plan(&state, "v").unwrap());
    state.apply(&repair).unwrap();
    let before = open(&mut state, "v", 101).unwrap().epoch;
    salvage(&mut state, "v", &plan).unwrap();
    assert_eq!(kind(allocate(&mut state, "v", before, &[1])), ProblemKind::Fenced);
    assert_eq!((open(&mut state, "v", 101).unwrap().salvage, status(&state, "v")), (Some(vec![]), (true, None)));
    end(&mut state, "v", None);
    assert_eq!((open(&mut state, "v", 101).unwrap().salvage, status(&state, "v")), (None, (false, None)));

    salvage(&mut state, "v", &plan).unwrap();
    end(&mut state, "v", Some("stuck"));
    state.apply(&repair).unwrap();
    assert_eq!(open(&mut state, "v", 101).unwrap().salvage, None);
    assert_eq!(status(&state, "v"), (false, Some("stuck".into())));

    salvage(&mut state, "v", &plan).unwrap();
    attach(&mut state, "v", Some("n1")).unwrap();
    assert_eq!(open(&mut state, "v", 101).unwrap().salvage, None);
    assert!(status(&state, "v").1.unwrap().contains("attached"));
}

/// Clones `one` and `two` of `v`, which has its only copy on disk 1.
fn family() -> State {
    let mut state = written(1, 1);
    let epoch = open_on(&mut state, "v", 1).epoch;
    snapshot(&mut state, &["v@s"]).unwrap();
    sealed(&mut state, "v", epoch, 1).unwrap();
    detach(&mut state, "v");
    for name in ["one", "two"] {
        clone(&mut state, "v@s", Family::single(name)).unwrap();
    }
    state
}

fn delete_parent(state: &mut State) {
    state.apply(&DeleteSnapshot(at("v@s"))).unwrap();
    state.apply(&DeleteVolume { name: "v".into() }).unwrap();
}

#[test]
fn a_blocked_ancestor_is_named_and_its_plan_names_its_clones() {
    let mut state = family();
    assert!(state.salvage_plan("one", &[VolumeId(1)].into()).unwrap_err().detail.contains("levee volume salvage v`"));
    fail(&mut state, [1]);
    assert!(plan(&state, "one").unwrap_err().detail.contains("levee volume salvage v`"));
    assert_eq!(plan(&state, "v").unwrap().volumes, ["one", "two", "v"]);
}

#[test]
fn siblings_count_only_if_their_deleted_ancestor_is_blocked() {
    let mut state = family();
    delete_parent(&mut state);
    attach(&mut state, "two", Some("n2")).unwrap();
    let alone = plan(&state, "one").unwrap();
    assert_eq!(alone.volumes, ["one"]);
    fail(&mut state, [1]);
    assert!(salvage(&mut state, "one", &alone).unwrap_err().detail.contains("'two' is attached"));
    state.apply(&Detach { name: "two".into() }).unwrap();
    for protected in [true, false] {
        let request = UpdateVolume { protected: Some(protected), ..Default::default() };
        state.apply(&OnVolume { name: "two".into(), request }).unwrap();
        assert_eq!(plan(&state, "one").is_err_and(|e| e.detail.contains("'two' is protected")), protected);
    }
    let both = plan(&state, "one").unwrap();
    assert_eq!(both.volumes, ["one", "two"]);
    assert!(salvage(&mut state, "one", &SalvagePlan { volumes: alone.volumes, ..both.clone() }).is_err());
    salvage(&mut state, "one", &both).unwrap();
    assert!(state.events_after(0, 100).events.iter().any(|e| e.subject == "two" && e.text.contains("salvaged")));
    assert_eq!(state.repairs().count(), 2);
    end(&mut state, "one", None);
    assert_eq!(status(&state, "one"), (true, None), "the ancestor is not salvaged yet");
}
