//! A small cluster to send commands to.
#![allow(dead_code)]

use levee_meta_state::{Attach, BeginSnapshots, Decider, Detach, Found, OnVolume, Placing, SetDisk, State};
use levee_proto::api::*;
use levee_proto::*;
use std::collections::BTreeSet;
use std::fmt::Debug;
use uuid::Uuid;

pub fn uuid(n: u64) -> Uuid {
    Uuid::from_u128(u128::from(n) + 1)
}

pub const GIB: u64 = 1 << 30;
pub const CLUSTER: Uuid = Uuid::from_u128(77);

pub fn node_named(name: &str, incarnation: u64, disks: &[(u64, u64)]) -> RegisterNode {
    RegisterNode {
        name: name.into(),
        incarnation: uuid(incarnation),
        admin_url: "http://127.0.0.1:1".into(),
        cores: vec!["127.0.0.1:2".into()],
        disks: disks
            .iter()
            .map(|(id, chunks)| RegisterDisk {
                uuid: uuid(*id),
                path: format!("/disk{id}"),
                capacity: chunks * CHUNK_SIZE,
                shards: 2,
                class: DiskClass::default(),
            })
            .collect(),
        ..RegisterNode::default()
    }
}

/// Node `n<i>` with one disk of `chunks`, run by incarnation `100 + i`.
pub fn cluster(chunks: &[u64]) -> State {
    found(State::default(), chunks)
}

/// The same at an earlier level.
pub fn cluster_at(level: u32, chunks: &[u64]) -> State {
    let mut state = State::before_the_log();
    state.raise_level(level);
    found(state, chunks)
}

fn found(mut state: State, chunks: &[u64]) -> State {
    state.apply(&Found { cluster: CLUSTER }).unwrap();
    for (i, chunks) in (1..).zip(chunks) {
        register(&mut state, &node_named(&format!("n{i}"), 100 + i, &[(1000 + i, *chunks)])).unwrap();
    }
    state
}

pub fn register(state: &mut State, request: &RegisterNode) -> Result<Registered, Problem> {
    state.apply(&request.clone())
}

pub fn create(state: &mut State, name: &str, size: u64, copies: u8) -> Result<VolumeInfo, Problem> {
    let min_copies = copies.min(2);
    state.apply(&CreateVolume::new(name, size, copies, min_copies))
}

pub fn everyone(state: &State) -> BTreeSet<NodeId> {
    state.node_ids().collect()
}

pub fn attach(state: &mut State, name: &str, node: Option<&str>) -> Result<VolumeInfo, Problem> {
    let alive = everyone(state);
    state.apply(&Attach { name: name.into(), node: node.map(Into::into), alive })
}

pub fn attachment(state: &State, name: &str) -> Attachment {
    state.volume_named(name).unwrap().attachment.expect("attached")
}

pub fn open(state: &mut State, name: &str, incarnation: u64) -> Result<OpenedVolume, Problem> {
    let at = attachment(state, name);
    let request = OpenVolume { node: at.node, incarnation: uuid(incarnation), attachment: at.attachment, fenced: None };
    state.apply(&OnVolume { name: name.into(), request })
}

/// Attaches the volume to `n<node>` of a [`cluster`], and opens it.
#[track_caller]
pub fn open_on(state: &mut State, name: &str, node: u64) -> OpenedVolume {
    attach(state, name, Some(&format!("n{node}"))).unwrap();
    open(state, name, 100 + node).unwrap()
}

/// A new volume that is open on `n1`.
#[track_caller]
pub fn create_open(state: &mut State, name: &str, size: u64, copies: u8) -> OpenedVolume {
    create(state, name, size, copies).unwrap();
    open_on(state, name, 1)
}

pub fn detach(state: &mut State, name: &str) -> VolumeInfo {
    let info = state.apply(&Detach { name: name.into() }).unwrap();
    state.check().unwrap();
    info
}

pub fn allocate(state: &mut State, name: &str, epoch: Epoch, indexes: &[u32]) -> Result<Vec<ChunkInfo>, Problem> {
    let alive = everyone(state);
    let request = AllocateChunks { epoch, indexes: indexes.to_vec() };
    state.apply(&Placing::new(name, request, alive)).map(|a| a.chunks)
}

/// Replaces the members `remove` of each chunk by `add` others.
pub fn change(
    state: &mut State,
    name: &str,
    epoch: Epoch,
    changes: &[(&ChunkInfo, &[ReplicaId], u8)],
) -> Result<ChangedReplicas, Problem> {
    let alive = everyone(state);
    change_alive(state, name, epoch, changes, alive)
}

pub fn change_alive(
    state: &mut State,
    name: &str,
    epoch: Epoch,
    changes: &[(&ChunkInfo, &[ReplicaId], u8)],
    alive: BTreeSet<NodeId>,
) -> Result<ChangedReplicas, Problem> {
    let change = |(chunk, remove, add): &(&ChunkInfo, &[ReplicaId], u8)| ReplicaChange {
        index: chunk.index,
        config: chunk.config,
        remove: remove.to_vec(),
        add: *add,
        quorum: None,
    };
    let request = ChangeReplicas { epoch, changes: changes.iter().map(change).collect() };
    let answer = state.apply(&Placing::new(name, request, alive))?;
    state.check().expect("a sound state");
    Ok(answer)
}

/// A disk taken out of service, or put back.
pub fn set_disk(state: &mut State, disk: u32, to: DiskState, by: Decider) -> DiskInfo {
    let reason = Some(format!("{by:?}"));
    let disk = state.apply(&SetDisk { disk: DiskId(disk), state: to, reason, by }).expect("a known disk");
    state.check().expect("a sound state");
    disk
}

pub fn kind<T: Debug>(outcome: Result<T, Problem>) -> ProblemKind {
    outcome.expect_err("refused").kind
}

/// `VOLUME@NAME`.
pub fn at(text: &str) -> SnapshotName {
    let (volume, snapshot) = text.split_once('@').expect("VOLUME@NAME");
    SnapshotName { volume: volume.into(), snapshot: snapshot.into() }
}

/// Takes snapshots, all in one.
pub fn snapshot(state: &mut State, names: &[&str]) -> Result<Vec<SnapshotInfo>, Problem> {
    let request = CreateSnapshots { snapshots: names.iter().map(|name| at(name)).collect(), ..Default::default() };
    state.apply(&BeginSnapshots { request, created_ms: 5 })
}

/// The gateway writes beyond the version; whether it has held answers back.
pub fn moved(state: &mut State, name: &str, epoch: Epoch, version: u32, held: bool) -> Result<VolumeVersions, Problem> {
    let request = Moved { epoch, version: Version(version), held };
    state.apply(&OnVolume { name: name.into(), request })
}

/// The gateway has sealed the version.
pub fn sealed(state: &mut State, name: &str, epoch: Epoch, version: u32) -> Result<VolumeVersions, Problem> {
    let request = Sealed { epoch, version: Version(version) };
    state.apply(&OnVolume { name: name.into(), request })
}

/// The gateway has dropped what nobody sees.
pub fn pruned(state: &mut State, name: &str, epoch: Epoch, number: u64) -> Result<VolumeVersions, Problem> {
    state.apply(&OnVolume { name: name.into(), request: Pruned { epoch, number } })
}

pub fn clone(state: &mut State, from: &str, names: Family) -> Result<CreatedClones, Problem> {
    let request = CreateClones::new(at(from), names);
    state.apply(&request)
}

pub fn resize(state: &mut State, name: &str, size: u64, allow_shrink: bool) -> Result<VolumeInfo, Problem> {
    state.apply(&OnVolume { name: name.into(), request: ResizeVolume { size, allow_shrink } })
}

/// A volume `golden` of 1 GiB with two chunks and a snapshot `s` that is done, attached to `n1`.
pub fn golden() -> State {
    let mut state = cluster(&[100, 100, 100]);
    let opened = create_open(&mut state, "golden", GIB, 2);
    allocate(&mut state, "golden", opened.epoch, &[0, 3]).unwrap();
    snapshot(&mut state, &["golden@s"]).unwrap();
    sealed(&mut state, "golden", opened.epoch, 1).unwrap();
    state
}

pub fn detached_golden() -> State {
    let mut state = golden();
    detach(&mut state, "golden");
    state
}

pub fn saved(state: &State) -> Vec<u8> {
    let mut bytes = Vec::new();
    state.freeze().save(&mut bytes).expect("memory takes it");
    bytes
}

/// Saves and loads the state, which must not change it.
pub fn reload(state: &State) -> State {
    let loaded = State::load(&saved(state)[..]).expect("a valid snapshot");
    assert_eq!((&loaded, loaded.check()), (state, Ok(())));
    loaded
}

pub fn needs_repair(state: &State, id: VolumeId) -> bool {
    state.needs_repair(state.volume(id).unwrap(), |_| true)
}

pub fn enable_findings(state: &mut State) {
    for node in everyone(state) {
        let (incarnation, software) = (state.node(node).unwrap().incarnation, Software::current());
        state.apply(&levee_meta_state::SetNodeSoftware { node, incarnation, software }).unwrap();
    }
    state.apply(&levee_meta_state::EnableFeature { feature: FEATURE_FINDINGS.into() }).unwrap();
}
