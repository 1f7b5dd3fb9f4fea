//! What holds after any sequence of commands.

use crate::common::*;
use crate::random::*;
use levee_meta_state::{
    Answer, Attach, AttachRepair, Command, DeleteSnapshot, DeleteVolume, Detach, OnVolume, Placing, State,
};
use levee_proto::api::*;
use levee_proto::*;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

/// Everything that was ever given out.
#[derive(Default)]
struct History {
    volumes: BTreeSet<VolumeId>,
    chunks: BTreeMap<(ChunkId, ConfigNo), ChunkInfo>,
    replicas: BTreeMap<ReplicaId, (ChunkId, NodeId, DiskId)>,
    /// Who got which epoch: one owner each.
    epochs: BTreeMap<(VolumeId, Epoch), (u64, uuid::Uuid)>,
    newest: BTreeMap<VolumeId, Epoch>,
}

impl History {
    fn record(&mut self, command: &Command, answer: &Answer) {
        match (command, answer) {
            (Command::CreateVolume(_), Answer::Volume(v)) => {
                assert!(self.volumes.insert(v.id), "volume id {} given out twice", v.id);
            }
            (Command::Open(OnVolume { request, .. }), Answer::Opened(o)) => {
                let owner = (request.attachment, request.incarnation);
                let first = *self.epochs.entry((o.id, o.epoch)).or_insert(owner);
                assert_eq!(first, owner, "epoch {} of volume {} has two owners", o.epoch, o.id);
                let newest = self.newest.entry(o.id).or_default();
                assert!(o.epoch >= *newest, "epoch went back");
                *newest = o.epoch;
                o.chunks.iter().for_each(|c| self.record_chunk(c));
            }
            (_, Answer::Allocated(a)) => a.chunks.iter().for_each(|c| self.record_chunk(c)),
            (_, Answer::Changed(c)) => c.chunks.iter().for_each(|c| self.record_chunk(c)),
            _ => {}
        }
    }

    fn record_chunk(&mut self, chunk: &ChunkInfo) {
        // Fragments move, and retired replicas come and go, without a new config number.
        // A map leaves the usual quorum out.
        let chunk = &ChunkInfo { pack: None, retired: Vec::new(), quorum: None, ..chunk.clone() };
        let known = self.chunks.entry((chunk.chunk, chunk.config)).or_insert_with(|| chunk.clone());
        assert_eq!(known, chunk, "a chunk changed its place without a new number");
        for place in &chunk.replicas {
            let home = (chunk.chunk, place.node, place.disk);
            let first = *self.replicas.entry(place.replica).or_insert(home);
            assert_eq!(first, home, "replica {} given out twice", place.replica);
        }
        let before = chunk.config.0.checked_sub(1).and_then(|n| self.chunks.get(&(chunk.chunk, ConfigNo(n))));
        if let Some(before) = before {
            let stays = chunk.replicas.iter().any(|r| before.replicas.contains(r));
            assert!(stays, "nobody is left who knows what was written");
        }
    }
}

/// A newcomer is on a disk in service, and shares its node only with members that are to go.
fn check_newcomers(before: &State, after: &ChangedReplicas) {
    let moving: BTreeSet<ReplicaId> = before.moves_under_way().map(|one| one.replica).collect();
    for chunk in &after.chunks {
        for new in chunk.replicas.iter().filter(|r| r.replica.0 > newest_replica(before)) {
            let state = |disk| before.disk(disk).map(|d| d.state()).unwrap_or_default();
            assert_eq!(state(new.disk), DiskState::InService);
            let mut neighbours = chunk.replicas.iter().filter(|r| r.node == new.node && r.replica != new.replica);
            assert!(
                neighbours.all(|r| state(r.disk) != DiskState::InService || moving.contains(&r.replica)),
                "{chunk:?}"
            );
        }
    }
}

fn newest_replica(state: &State) -> u64 {
    let json = serde_json::to_value(state).expect("a snapshot");
    json["last"]["replica"].as_u64().expect("a number")
}

/// A frozen version says the same for ever, and versions only grow.
fn check_frozen(before: &State, after: &State, command: &Command) {
    for (id, old, new) in (1..60).map(VolumeId).filter_map(|id| Some((id, before.volume(id)?, after.volume(id)?))) {
        assert!(new.version >= old.version, "the version of volume {id} went back");
        assert!(new.history().sealed >= old.history().sealed, "volume {id} is sealed no more");
        let now = &new.history().snapshots;
        for (version, was) in &old.history().snapshots {
            let same = now.get(version).is_none_or(|is| {
                (is.name == was.name || matches!(command, Command::RenameSnapshot(_)))
                    && (&is.hidden, is.size, is.created_ms) == (&was.hidden, was.size, was.created_ms)
            });
            assert!(same, "snapshot {id}@{version} is another: {was:?}, {:?}", now.get(version));
        }
        let added = now.keys().filter(|version| !old.history().snapshots.contains_key(*version));
        added.for_each(|version| assert_eq!(*version, old.version, "only what was written last is frozen"));
    }
}

/// No command takes anything away that is protected. A snapshot is not there yet while its group can fail.
fn check_protected(before: &State, after: &State) {
    for (id, old) in before.volume_ids().filter_map(|id| Some((id, before.volume(id)?))) {
        let new = after.volume(id);
        let is_whole = new.is_some_and(|new| new.size >= old.size && new.history().hidden == old.history().hidden);
        assert!(!old.protected || is_whole, "volume {id} was protected");
        for (version, was) in old.history().snapshots.iter().filter(|(_, s)| s.state == SnapshotState::Done) {
            let is_there = new.is_some_and(|new| new.history().snapshots.contains_key(version));
            assert!(!was.protected || is_there, "snapshot {id}@{version} was protected");
        }
    }
}

/// Four nodes and three volumes that are open: most commands then have something to work on.
fn start() -> State {
    let mut state = cluster(&[12, 12, 12, 12]);
    for (i, copies) in (0..3).zip(1..) {
        let name = format!("v{i}");
        create(&mut state, &name, 1 << 30, copies).expect("created");
        open_on(&mut state, &name, copies.into());
    }
    state
}

/// Little else than versions, and gateways that do their part.
fn versions_only() -> impl Strategy<Value = Command> {
    let everyone = || (1..=4).map(NodeId).collect::<BTreeSet<_>>();
    prop_oneof![
        12 => version_command(),
        2 => volume_name().prop_map(|name| Command::DeleteVolume(DeleteVolume { name })),
        2 => volume_name().prop_map(move |name| Command::Attach(Attach { name, node: None, alive: everyone() })),
        4 => volume_name().prop_map(|name| Command::Detach(Detach { name })),
        3 => snapshot_name()
            .prop_map(move |name| Command::Attach(Attach { name: name.to_string(), node: None, alive: everyone() })),
        1 => snapshot_name().prop_map(|name| Command::Detach(Detach { name: name.to_string() })),
        4 => volume_name().prop_map(|name| {
            Command::Open(OnVolume {
                name, request: OpenVolume { node: NodeId(0), incarnation: uuid(9), attachment: 0, fenced: None },
            })
        }),
        3 => (volume_name(), 0..16u32).prop_map(move |(name, index)| {
            let request = AllocateChunks { epoch: Epoch(0), indexes: vec![index] };
            Command::Allocate(Placing::new(name, request, everyone()))
        }),
        3 => (1..12u64, 1..4u32)
            .prop_map(|(v, n)| Command::AttachRepair(AttachRepair { volume: VolumeId(v), node: NodeId(n) })),
    ]
}

/// Two clones of a volume that is gone, one of them with a snapshot of its own.
fn start_with_clones() -> State {
    let mut state = start();
    let names = Family { name: "c".into(), count: Some(2), first: 1 };
    snapshot(&mut state, &["v0@s0"]).expect("taken");
    snapshot(&mut state, &["v1@s0"]).expect("taken");
    sealed(&mut state, "v0", Epoch(1), 1).expect("sealed");
    clone(&mut state, "v0@s0", names).expect("cloned");
    state.apply(&Detach { name: "v0".into() }).expect("detached");
    state.apply(&DeleteSnapshot(at("v0@s0"))).expect("deleted");
    state.apply(&DeleteVolume { name: "v0".into() }).expect("deleted");
    snapshot(&mut state, &["c-1@s0"]).expect("taken");
    state
}

/// Replaced copies and fragments are retired.
fn start_with_findings() -> State {
    let mut state = crate::random_packs::start();
    enable_findings(&mut state);
    state
}

/// Volumes that may fail over to any node.
fn start_with_failover() -> State {
    let mut state = start();
    for name in (0..3).map(|i| format!("v{i}")) {
        let request = UpdateVolume { failover: Some("any".into()), ..UpdateVolume::default() };
        state.apply(&OnVolume { name, request }).expect("updated");
    }
    state
}

/// In the general mix, a volume rarely moves twice in a row.
fn mostly_moves() -> impl Strategy<Value = Command> {
    prop_oneof![3 => failover_command(), 2 => migration_command(), 2 => command()]
}

fn mostly_packs() -> impl Strategy<Value = Command> {
    prop_oneof![crate::random_packs::command(), command()]
}

/// Applies the commands, and checks everything that can be checked after each.
fn run(start: fn() -> State, raw: Vec<Command>) -> Result<(), TestCaseError> {
    let mut state = start();
    let mut history = History::default();
    let mut log = Vec::new();
    for command in raw {
        let command = aim(command, &state);
        let before = state.clone();
        match state.apply(&command) {
            Ok(answer) => {
                history.record(&command, &answer);
                if let Answer::Changed(changed) = &answer {
                    check_newcomers(&before, changed);
                }
            }
            Err(_) => prop_assert_eq!(&before, &state, "a refusal changed the state: {:?}", command),
        }
        prop_assert_eq!(state.check(), Ok(()), "after {:?}", command);
        check_frozen(&before, &state, &command);
        check_protected(&before, &state);
        for node in state.node_ids() {
            let (old, new) = (before.intent(node, 0), state.intent(node, 0));
            if let (Some(old), Some(new)) = (old, new) {
                prop_assert!(new.revision >= old.revision);
                prop_assert!(old == new || new.revision > old.revision, "intent moved silently: {:?}", command);
            }
        }
        log.push(command);
    }

    // The log as other members read it, with a snapshot taken half-way.
    let wire = serde_json::to_vec(&log).expect("a log");
    let log: Vec<Command> = serde_json::from_slice(&wire).expect("the same log");
    let mut replayed = start();
    for (i, command) in log.iter().enumerate() {
        if i == log.len() / 2 {
            replayed = reload(&replayed);
        }
        let _ = replayed.apply(command);
    }
    prop_assert_eq!(saved(&replayed), saved(&state));
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn invariants_hold_and_replay_is_exact(raw in proptest::collection::vec(command(), 1..120)) {
        run(start, raw)?;
    }

    #[test]
    fn so_they_do_when_all_is_about_versions(raw in proptest::collection::vec(versions_only(), 1..120)) {
        run(start_with_clones, raw)?;
    }

    #[test]
    fn so_they_do_when_volumes_move_often(raw in proptest::collection::vec(mostly_moves(), 1..60)) {
        run(start_with_failover, raw)?;
    }

    #[test]
    fn so_they_do_when_findings_are_recorded(raw in proptest::collection::vec(mostly_packs(), 1..120)) {
        run(start_with_findings, raw)?;
    }

    #[test]
    fn so_they_do_when_volumes_are_packed(raw in proptest::collection::vec(mostly_packs(), 1..100)) {
        run(crate::random_packs::start, raw)?;
    }
}
