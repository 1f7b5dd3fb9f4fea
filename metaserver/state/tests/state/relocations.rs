//! The nodes of clones hear where their ancestors' chunks have gone, before the old places are deleted.

use crate::common::*;
use crate::packs::*;
use levee_meta_state::{ExpireRelocations, State};
use levee_proto::api::*;
use levee_proto::{NodeId, ReplicaId};
use std::collections::BTreeSet;

/// Volume `v` has chunks at 0 and 1, and a clone that node 5 serves.
fn with_clone() -> State {
    let mut state = cold_cluster(8);
    let (version, epoch) = (snapshot(&mut state, &["v@s"]).unwrap()[0].version, volume(&state, "v").epoch);
    sealed(&mut state, "v", epoch, version.0).unwrap();
    clone(&mut state, "v@s", Family::single("c")).unwrap();
    attach(&mut state, "c", Some("n5")).unwrap();
    state
}

fn pack(state: &mut State, index: u32) -> ChunkInfo {
    let pack = begin(state, "v", index);
    ChunkInfo { quorum: None, ..commit(state, "v", index, &pack) }
}

fn told(state: &State, node: u32) -> Vec<Option<ChunkInfo>> {
    state.intent(NodeId(node), 0).unwrap().relocated.chunks.into_iter().map(|one| one.now).collect()
}

fn due(state: &State) -> BTreeSet<ReplicaId> {
    let intents = everyone(state).into_iter().filter_map(|node| state.intent(node, 0));
    intents.flat_map(|intent| intent.deletes).map(|one| one.replica).collect()
}

#[test]
fn old_places_stay_until_their_relocation_expires() {
    let mut state = with_clone();
    let (old, revision) = (chunk(&state, "v", 0), state.intent_revision(NodeId(5)));
    let first = pack(&mut state, 0);
    let through = state.pending_relocation().unwrap();
    let second = pack(&mut state, 1);
    assert_eq!((told(&state, 5), told(&state, 6)), (vec![Some(first), Some(second.clone())], vec![]));
    assert!(state.intent_revision(NodeId(5)) > revision && due(&state).is_empty());
    state.apply(&ExpireRelocations { through }).unwrap();
    assert_eq!(due(&state), old.replicas.iter().map(|place| place.replica).collect());
    let expired = |node| state.intent(NodeId(node), 0).unwrap().relocated.expired;
    assert_eq!((expired(5), expired(6)), (through, 0));
    assert_eq!(told(&reload(&state), 5), [Some(second)]);
}

#[test]
fn a_freed_chunk_and_a_new_copy_are_announced_too() {
    let mut state = with_clone();
    let (old, epoch) = (chunk(&state, "v", 0), volume(&state, "v").epoch);
    let remove: Vec<_> = old.replicas.iter().map(|place| place.replica).collect();
    let add = ReplicaChange { index: 1, config: old.config, remove: vec![], add: 1, quorum: None };
    let changes = vec![ReplicaChange { index: 0, config: old.config, remove, add: 0, quorum: None }, add];
    let (request, alive) = (ChangeReplicas { epoch, changes }, everyone(&state));
    let free = levee_meta_state::Placing::new("v", request, alive);
    state.apply(&free).unwrap();
    let copies: Vec<_> = told(&state, 5).into_iter().map(|now| now.map(|now| now.replicas.len())).collect();
    assert_eq!((copies, due(&state)), (vec![Some(4), None], BTreeSet::new()));
}

#[test]
fn nothing_waits_for_clones_that_nobody_serves() {
    let mut state = with_clone();
    state.apply(&levee_meta_state::Detach { name: "c".into() }).unwrap();
    pack(&mut state, 0);
    assert_eq!((state.pending_relocation(), due(&state).len()), (None, 3));
}
