//! Every state, from what is decided and reported to what is told of it.

use super::*;
use crate::Moment;
use crate::limits::{FLAPS, LINK_PATIENCE, SETTLE, SLOW_LINK};
use crate::observed::reports::Observed;
use crate::policy::Policy;
use levee_meta_state::{
    Answer, Attach, AttachRepair, Command, Decider, Detach, Found, Note, OnNode, OnVolume, Placing, Recover, SetDisk,
    StartRebalance, State,
};
use levee_proto::api::ConditionWord as W;
use levee_proto::{CHUNK_SIZE, ChunkId, ConfigNo, DiskId, Epoch, ReplicaId, Version, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use uuid::Uuid;

mod bulk;
mod credentials;
mod damage;
mod disks;
mod failover;
mod local_copies;
mod outdated;
mod packs;
mod reachability;
mod recovery_points;
mod redundancy;
mod restarts;
mod schedules;
mod shards;
mod space;
mod states;
mod storage;
mod trash;

const DOWN: Duration = Duration::from_secs(3);
const POLICY: Policy = Policy { down_after: DOWN, after: Duration::from_secs(600), rate: None };
const NOW_MS: u64 = 1_000_000;
const CHUNKS: u64 = 10;

/// Three nodes with a disk each; volume `v`, whose copies are on all of them, is served by the first one.
struct Scene {
    state: State,
    observed: Observed,
    now: Moment,
    held: Option<String>,
    members: Members,
    /// What each node says of itself.
    beats: BTreeMap<u32, Heartbeat>,
    told: Vec<Note>,
    teller: Teller,
}

fn apply(state: &mut State, command: Command) -> Answer {
    state.apply(&command).unwrap_or_else(|problem| panic!("{command:?}: {problem}"))
}

fn register(state: &mut State, node: u32, incarnation: u128) {
    apply(state, registration(node, incarnation).into());
}

fn registration(node: u32, incarnation: u128) -> RegisterNode {
    let disk = RegisterDisk {
        uuid: Uuid::from_u128(100 + u128::from(node)),
        path: format!("/d{node}"),
        capacity: CHUNKS * CHUNK_SIZE,
        shards: 1,
        class: DiskClass::default(),
    };
    RegisterNode {
        name: format!("n{node}"),
        incarnation: Uuid::from_u128(incarnation),
        admin_url: "http://h:1".into(),
        cores: vec!["h:2".into()],
        disks: vec![disk],
        ..RegisterNode::default()
    }
}

fn beat(node: u32) -> Heartbeat {
    let disk = DiskUsage { disk: DiskId(node), used: 1, failed: None, load: DiskLoad::default(), fill: None };
    let link = |other| LinkReport { node: NodeId(other), up: true, latency_us: 100, rdma: false };
    let links = (1..=3).filter(|other| *other != node).map(link).collect();
    let (incarnation, volumes, deleted, locks) = (Uuid::from_u128(u128::from(node)), vec![], vec![], vec![]);
    Heartbeat { incarnation, disks: vec![disk], volumes, deleted, links, locks, ..Heartbeat::default() }
}

fn member(id: u64, alive: bool) -> MemberStatus {
    let (role, level, matched, trouble) = (MemberRole::Voter, Some(4), Some(10_000), None);
    MemberStatus { id, url: format!("http://m{id}"), role, alive, level, matched, trouble }
}

impl Scene {
    fn well() -> Scene {
        let mut state = State::default();
        apply(&mut state, Command::Found(Found { cluster: Uuid::from_u128(7) }));
        (1..=3).for_each(|node| register(&mut state, node, node.into()));
        apply(&mut state, Command::CreateVolume(CreateVolume::new("v", 4 * CHUNK_SIZE, 3, 2)));
        let now = Moment::default();
        let members = (1..=3).map(|id| member(id, true)).collect();
        let members =
            Members { leader: 1, level: 4, features: BTreeSet::new(), last: 10_000, changing: false, members };
        let beats = (1..=3).map(|node| (node, beat(node))).collect();
        let (told, teller) = (vec![], Teller::default());
        let observed = Observed::new(1, now, DOWN);
        let mut scene = Scene { state, observed, now, held: None, members, beats, told, teller };
        scene.serve();
        scene.pass(DOWN * 4);
        scene
    }

    /// Volume `v` is attached to the first node, opened, and has a chunk.
    fn serve(&mut self) {
        let alive: BTreeSet<NodeId> = self.state.node_ids().collect();
        let node = Some("n1".to_string());
        let Answer::Volume(info) = self.apply(Command::Attach(Attach { name: "v".into(), node, alive: alive.clone() }))
        else {
            panic!()
        };
        let attachment = info.attachment.expect("attached").attachment;
        let request = OpenVolume { node: NodeId(1), incarnation: Uuid::from_u128(1), attachment, fenced: None };
        let Answer::Opened(opened) = self.apply(OnVolume { name: "v".into(), request }.into()) else { panic!() };
        let request = AllocateChunks { epoch: opened.epoch, indexes: vec![0] };
        self.apply(Command::Allocate(Placing::new("v", request, alive)));
        let report = serde_json::json!({
            "volume": opened.id, "epoch": opened.epoch, "state": "serving", "healthy_chunks": 1, "degraded_chunks": 0,
        });
        self.beats.get_mut(&1).expect("it is there").volumes = vec![serde_json::from_value(report).expect("a report")];
    }

    fn apply(&mut self, command: Command) -> Answer {
        apply(&mut self.state, command)
    }

    fn report(&mut self) -> &mut VolumeReport {
        &mut self.beats.get_mut(&1).expect("it is there").volumes[0]
    }

    fn view(&self) -> View<'_> {
        let mut view = View::new(&self.state, &self.observed, POLICY, self.now, NOW_MS);
        view.held = self.held.as_deref();
        view
    }

    /// Time passes, in which those nodes that have something to say say it.
    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let is_silent = |node: NodeId| self.beats.get(&node.0).is_none_or(|beat| beat.stopping);
            for (node, beat) in &self.beats {
                let mut beat = beat.clone();
                beat.links.iter_mut().for_each(|link| link.up &= !is_silent(link.node));
                self.observed.heartbeat(NodeId(*node), beat, self.now);
            }
            count_copies(&self.state, &mut self.observed, POLICY, self.now, NOW_MS);
            let mut commands = Vec::new();
            let mut teller = std::mem::take(&mut self.teller);
            teller.tell(&self.view(), &self.members, &mut commands);
            self.teller = teller;
            for command in commands {
                self.told.extend(match &command {
                    Command::Note(notes) => notes.clone(),
                    Command::Conditions(change) => change.notes.clone(),
                    other => panic!("{other:?}"),
                });
                self.apply(command);
            }
            self.now += Duration::from_millis(500);
        }
    }

    fn found(&self) -> Vec<(EventKind, W, Severity)> {
        derive(&self.view(), &self.members).iter().map(|c| (c.kind, c.word, c.severity)).collect()
    }

    fn drain(&mut self, node: u32) {
        let request = SetNodeState { drain: true, reason: None };
        self.apply(Command::SetNode(OnNode { node: NodeId(node), request }));
    }

    fn set_disk(&mut self, disk: u32, state: DiskState) {
        self.apply(Command::SetDisk(SetDisk { disk: DiskId(disk), state, reason: None, by: Decider::Operator }));
    }

    fn degrade(&mut self) {
        let report = self.report();
        report.degraded_chunks = 1;
        let behind = MemberReport { node: NodeId(2), disk: DiskId(2), doing: "waits".into(), missing_blocks: 0 };
        report.degraded = vec![ChunkReport { index: 0, current: 2, wanted: 3, served: true, behind: vec![behind] }];
    }

    /// Nobody uses the volume, and it has a gateway of the cluster's own.
    fn repair(&mut self) {
        self.apply(Command::Detach(Detach { name: "v".into() }));
        self.apply(Command::AttachRepair(AttachRepair { volume: VolumeId(1), node: NodeId(1) }));
        let attachment = self.state.volume_named("v").expect("it is there").attachment.expect("attached").attachment;
        let request = OpenVolume { node: NodeId(1), incarnation: Uuid::from_u128(1), attachment, fenced: None };
        let Answer::Opened(opened) = self.apply(OnVolume { name: "v".into(), request }.into()) else { panic!() };
        self.report().epoch = opened.epoch;
    }

    fn recover(&mut self, chunk: ChunkId, volume: VolumeId) {
        self.apply(Command::Recover(Recover { at_ms: 1000 }));
        let replica = HeldReplica {
            disk: DiskId(1),
            volume,
            chunk,
            replica: ReplicaId(99),
            config: ConfigNo(1),
            version: Version(1),
            position: None,
        };
        for node in [1, 2, 3, 1, 2, 3] {
            let (generation, fences) = (self.state.generation(), vec![]);
            let replicas = if node == 1 { vec![replica] } else { vec![] };
            let incarnation = Uuid::from_u128(u128::from(node));
            let request =
                Inventory { incarnation, generation, replicas, fences, complete: true, ..Inventory::default() };
            self.apply(Command::Inventory(OnNode { node: NodeId(node), request }));
        }
    }

    /// The node reaches all others.
    fn mend(&mut self, node: u32) {
        let links = &mut self.beats.get_mut(&node).expect("it is there").links;
        links.iter_mut().for_each(|link| link.up = true);
    }

    /// Another node takes no notice of this one.
    fn cut(&mut self, from: u32, to: u32) {
        let links = &mut self.beats.get_mut(&from).expect("it is there").links;
        links.iter_mut().filter(|link| link.node == NodeId(to)).for_each(|link| link.up = false);
    }
}

#[test]
fn nothing_is_said_of_a_cluster_that_is_well() {
    let scene = Scene::well();
    assert_eq!(scene.found(), []);
    let health = health(&scene.view(), &scene.members);
    assert!(health.healthy);
    assert_eq!(health.summary, "3 of 3 nodes up, 3 of 3 disks in service, 1 volume, 1 attached");
    let told: Vec<_> = scene.told.iter().map(|note| note.text.as_str()).collect();
    assert_eq!(told, ["leads the meta servers now"]);
}

#[test]
fn a_restart_in_order_is_no_partition_and_no_flapping() {
    let mut scene = Scene::well();
    for _ in 0..=FLAPS {
        scene.beats.get_mut(&2).expect("it is there").stopping = true;
        scene.pass(DOWN * 3);
        assert_eq!(scene.found(), [(EventKind::Node, W::Stopped, Severity::Warning)]);
        scene.beats.insert(2, beat(2));
        scene.observed.registered(NodeId(2), vec![], BTreeSet::new(), scene.now);
        // The others have not heard it yet.
        scene.cut(1, 2);
        scene.cut(3, 2);
        scene.pass(Duration::from_secs(1));
        assert_eq!(scene.found(), []);
        (1..=3).for_each(|node| scene.mend(node));
        scene.pass(DOWN);
        assert_eq!(scene.found(), []);
    }
}

#[test]
fn one_cause_is_told_once() {
    let mut scene = Scene::well();
    scene.beats.remove(&2);
    scene.degrade();
    scene.pass(DOWN * 3);
    let found = scene.found();
    use EventKind::{Node, Repair};
    assert_eq!(found, [(Node, W::Down, Severity::Warning), (Repair, W::Degraded, Severity::Warning)]);
    let all = derive(&scene.view(), &scene.members);
    assert_eq!(all[1].doing, ["some of their copies are on node n2, which is unreachable"]);
    // Somebody works on it.
    scene.state.set_clock(1_000_000);
    let request = StartMaintenance { node: Some("n2".into()), seconds: 600, reason: None };
    scene.apply(Command::StartMaintenance(request));
    assert!(scene.found().iter().all(|(.., severity)| *severity == Severity::Info), "{:?}", scene.found());
    assert_eq!(words::node(&scene.view(), NodeId(2)), "down, in maintenance");
}

#[test]
fn a_new_leader_goes_on_where_the_old_one_stopped() {
    let mut scene = Scene::well();
    scene.beats.remove(&2);
    scene.pass(DOWN * 3);
    let told = scene.told.len();
    let since = derive(&scene.view(), &scene.members)[0].since_ms;
    // The next leader has heard of nobody yet.
    (scene.observed, scene.teller) = (Observed::new(2, scene.now, DOWN), Teller::default());
    scene.members.leader = 2;
    scene.pass(DOWN * 3);
    let more: Vec<_> = scene.told[told..].iter().map(|note| note.text.as_str()).collect();
    assert_eq!(more, ["leads the meta servers now"], "nothing is told twice");
    assert_eq!(derive(&scene.view(), &scene.members)[0].since_ms, since);
    // What ends while nobody leads is told as well.
    scene.beats.insert(2, beat(2));
    (scene.observed, scene.teller) = (Observed::new(3, scene.now, DOWN), Teller::default());
    let told = scene.told.len();
    scene.pass(DOWN * 4);
    let more: Vec<_> = scene.told[told..].iter().map(|n| (n.subject.as_str(), n.text.as_str())).collect();
    assert_eq!(more, [("2", "leads the meta servers now"), ("n2", "is up")]);
}

#[test]
fn words_say_what_is_true_of_disks_and_volumes_of_a_node_that_is_away() {
    let mut scene = Scene::well();
    let words = |scene: &Scene| {
        let view = scene.view();
        let disk = view.state.disk(DiskId(1)).expect("it is there");
        let mut volume = view.state.volume_named("v").expect("it is there");
        view.fill_volume(&mut volume);
        (words::node(&view, NodeId(1)), words::disk(&view, DiskId(1), disk), volume.status)
    };
    assert_eq!(words(&scene), ("up".into(), "in service".into(), "serving".into()));
    scene.beats.remove(&1);
    scene.pass(DOWN * 2);
    assert_eq!(words(&scene), ("down".into(), "unreachable".into(), "its node is down".into()));
    assert_eq!(Epoch(1), scene.state.volume_named("v").unwrap().epoch);
}
