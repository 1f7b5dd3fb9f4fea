//! The conditions of packs, and when the leader has detached volumes packed.

use super::*;
use crate::limits::{MAX_PACK_PASSES, PACK_PASS_RETRY, REPAIR_SETTLED, REPAIR_STALL};
use crate::work::packs::Sweep;
use crate::work::scheduler::Scheduler;
use levee_meta_state::{BeginSnapshots, EnableFeature, PackUnused, PackVolume, SetNodeSoftware};

const CODE: PackCode = PackCode { data: 2, parity: 2 };
const AFTER: Duration = Duration::from_secs(60);
const V: VolumeId = VolumeId(1);

impl Scene {
    /// Four nodes, and a cold policy for `v`.
    fn cold() -> Scene {
        let mut scene = Scene::well();
        register(&mut scene.state, 4, 4);
        scene.beats.insert(4, beat(4));
        for node in 1..=4 {
            let (incarnation, software) = (Uuid::from_u128(node.into()), Software::current());
            scene.apply(SetNodeSoftware { node: NodeId(node), incarnation, software }.into());
        }
        for feature in [FEATURE_DISK_2, FEATURE_PACK_1] {
            scene.apply(EnableFeature { feature: feature.into() }.into());
        }
        scene.set_policy("v");
        scene.pass(DOWN);
        scene
    }

    /// The same, but `v` has a pack and is detached.
    fn packed() -> Scene {
        let mut scene = Scene::cold();
        let chunk = scene.state.volume(V).unwrap().chunks[&0].clone();
        let begun = scene.step(PackStep::Begin { index: 0, chunk: chunk.id, code: CODE, class: None });
        let (pack, number) = (begun.reserved.unwrap().id, scene.state.volume(V).unwrap().history().number);
        let commit =
            PackStep::Commit { index: 0, pack, config: chunk.config, number, data_blocks: 100, fragment_blocks: 51 };
        assert_eq!(scene.step(commit).refused, None);
        scene.apply(Command::Detach(Detach { name: "v".into() }));
        scene
    }

    fn set_policy(&mut self, name: &str) {
        let policy =
            ColdPolicy { code: CODE, after_s: AFTER.as_secs(), class: None, hot_bytes: 0, single_parity: false };
        self.apply(OnVolume { name: name.into(), request: SetColdPolicy { policy: Some(policy) } }.into());
    }

    fn step(&mut self, step: PackStep) -> ChangedPack {
        let request = ChangePack { epoch: self.state.volume(V).unwrap().epoch, step };
        let alive = self.state.node_ids().collect();
        let command = Placing::new("v", request, alive);
        self.state.apply(&command).unwrap()
    }

    /// A detached volume with a chunk and a requested pass.
    fn add_volume_to_pack(&mut self, name: &str) -> VolumeId {
        let (name, alive) = (name.to_string(), self.state.node_ids().collect::<BTreeSet<_>>());
        self.apply(CreateVolume::new(name.clone(), CHUNK_SIZE, 1, 1).into());
        let attach = Attach { name: name.clone(), node: Some("n1".into()), alive: alive.clone() };
        let attachment = self.state.apply(&attach).unwrap().attachment.unwrap().attachment;
        let request = OpenVolume { node: NodeId(1), incarnation: Uuid::from_u128(1), attachment, fenced: None };
        let opened = self.state.apply(&OnVolume { name: name.clone(), request }).unwrap();
        let request = AllocateChunks { epoch: opened.epoch, indexes: vec![0] };
        self.apply(Placing::new(name.clone(), request, alive).into());
        self.apply(Detach { name: name.clone() }.into());
        self.set_policy(&name);
        self.apply(PackVolume { name }.into());
        opened.id
    }

    /// One sweep after this time. Returns whether it requests a pass over `v`.
    fn sweep(&mut self, sweep: &mut Sweep, time: Duration, slots: usize) -> bool {
        self.pass(time);
        let mut commands = Vec::new();
        self.observed.packs = sweep.tend(&self.view(), slots, &mut commands).unwrap();
        matches!(commands[..], [Command::PackUnused(PackUnused { volume: V })])
    }

    /// The conditions about a subject, after a sweep.
    fn surveyed(&mut self, subject: &str) -> Vec<Condition> {
        self.sweep(&mut Sweep::default(), DOWN * 2, 0);
        derive(&self.view(), &self.members).into_iter().filter(|c| c.subject == subject).collect()
    }

    /// One look of the leader after this time. Returns the volumes that are open afterwards.
    fn tend(&mut self, repairs: &mut Scheduler, time: Duration) -> Vec<VolumeId> {
        self.pass(time);
        let mut commands = Vec::new();
        repairs.tend(&self.view(), &mut commands);
        commands.into_iter().for_each(|command| drop(self.apply(command)));
        self.state.repairs().map(|(id, _)| id).collect()
    }
}

#[track_caller]
fn only(conditions: &[Condition], word: W, severity: Severity) -> String {
    let [one] = conditions else { panic!("{conditions:?}") };
    assert_eq!((one.word, one.severity), (word, severity), "{one:?}");
    format!("{}: {}", one.text, one.doing.join("; "))
}

#[test]
fn a_volume_is_packed_after_it_was_detached_for_its_time_if_a_slot_is_free() {
    let (mut scene, sweep) = (Scene::cold(), &mut Sweep::default());
    assert!(!scene.sweep(sweep, DOWN, 1) && !scene.sweep(sweep, AFTER, 1), "it is in use");
    scene.apply(Command::Detach(Detach { name: "v".into() }));
    assert!(!scene.sweep(sweep, DOWN, 1) && !scene.sweep(sweep, AFTER - DOWN, 1), "too early");
    assert!(!scene.sweep(sweep, DOWN, 0), "no slot");
    scene.apply(StartMaintenance { node: None, seconds: 86_400, reason: None }.into());
    assert!(!scene.sweep(sweep, DOWN, 1), "in maintenance");
    scene.apply(levee_meta_state::EndMaintenance { node: None }.into());
    assert!(scene.sweep(sweep, DOWN, 1));
}

#[test]
fn a_failed_pass_is_reported_once_and_retried_later() {
    let (mut scene, sweep) = (Scene::cold(), &mut Sweep::default());
    scene.repair();
    for _ in 0..2 {
        scene.apply(PackVolume { name: "v".into() }.into());
        let number = scene.state.volume(V).unwrap().history().number;
        scene.step(PackStep::FailPass { number, problem: "no\n room".into() });
    }
    let events = scene.state.events_after(0, 1000).events;
    assert_eq!(events.iter().filter(|event| event.text == "is not fully packed: no room").count(), 1);
    assert!(only(&scene.surveyed("packs"), W::Failed, Severity::Warning).contains("volume v: no room"));
    assert!(!scene.sweep(sweep, DOWN, 1) && !scene.sweep(sweep, AFTER, 1));
    assert!(scene.sweep(sweep, PACK_PASS_RETRY, 1));

    scene.apply(PackUnused { volume: V }.into());
    scene.step(PackStep::EndPass { number: scene.state.volume(V).unwrap().history().number });
    assert_eq!(scene.surveyed("packs"), []);
    assert!(!scene.sweep(sweep, DOWN, 1) && !scene.sweep(sweep, PACK_PASS_RETRY, 1), "nothing is left to pack");
}

#[test]
fn a_failed_pass_is_retried_as_soon_as_an_absent_node_is_back() {
    let (mut scene, sweep) = (Scene::cold(), &mut Sweep::default());
    scene.repair();
    let beat = scene.beats.remove(&3).unwrap();
    scene.pass(DOWN * 2);
    scene.apply(PackVolume { name: "v".into() }.into());
    let number = scene.state.volume(V).unwrap().history().number;
    scene.step(PackStep::FailPass { number, problem: "unreadable".into() });
    assert!(!scene.sweep(sweep, DOWN, 1) && !scene.sweep(sweep, DOWN, 1));
    scene.beats.insert(3, beat);
    assert!(scene.sweep(sweep, DOWN, 1));
    assert!(!scene.sweep(sweep, DOWN, 1), "only once");
}

#[test]
fn passes_take_their_own_slots_and_snapshots_do_not_wait_for_them() {
    let (mut scene, repairs) = (Scene::cold(), &mut Scheduler::default());
    let others: Vec<_> = (0..MAX_PACK_PASSES + 2).map(|n| scene.add_volume_to_pack(&format!("p{n}"))).collect();
    assert_eq!(scene.tend(repairs, DOWN), others[..MAX_PACK_PASSES]);
    assert_eq!(
        (scene.tend(repairs, DOWN).len(), repairs.free_slots(crate::work::needs::Need::Pass)),
        (MAX_PACK_PASSES, 0)
    );

    // A volume that was opened for another reason is not kept open for its pass.
    scene.repair();
    scene.apply(PackVolume { name: "v".into() }.into());
    assert!(scene.tend(repairs, DOWN).contains(&V));
    assert!(!scene.tend(repairs, REPAIR_SETTLED).contains(&V));

    let snapshots = serde_json::json!({ "snapshots": [{ "volume": "v", "snapshot": "s" }] });
    scene.apply(BeginSnapshots { request: serde_json::from_value(snapshots).unwrap(), created_ms: 1 }.into());
    assert!(scene.tend(repairs, DOWN).contains(&V));
    // The first passes have no report, so they stall. One of their slots goes to `v`, which is open already.
    assert_eq!(scene.tend(repairs, REPAIR_STALL), [V]);
    assert_eq!(scene.tend(repairs, DOWN), [&[V], &others[MAX_PACK_PASSES..2 * MAX_PACK_PASSES - 1]].concat());
}

#[test]
fn a_pass_that_progresses_is_not_stalled() {
    let (mut scene, repairs) = (Scene::cold(), &mut Scheduler::default());
    scene.repair();
    scene.apply(PackVolume { name: "v".into() }.into());
    for _ in 0..3 {
        scene.report().versions_progress += 1;
        assert_eq!(scene.tend(repairs, REPAIR_STALL), [V]);
    }
    assert_eq!(scene.tend(repairs, REPAIR_STALL), []);
}

#[test]
fn packs_of_a_detached_volume_are_degraded_then_unreadable_then_lost() {
    let mut scene = Scene::packed();
    assert_eq!(scene.surveyed("packs"), []);
    assert_eq!((scene.observed.packs.packs, scene.observed.packs.saved_bytes), (1, (300 - 204) * 4096));
    scene.apply(StartMaintenance { node: Some("n4".into()), seconds: 86_400, reason: None }.into());
    scene.beats.remove(&4);
    only(&scene.surveyed("packs"), W::Degraded, Severity::Info);
    scene.beats.remove(&3);
    assert!(only(&scene.surveyed("packs"), W::Degraded, Severity::Warning).starts_with("1 pack of 1 unserved volume"));
    assert_eq!(scene.surveyed("v"), []);

    scene.beats.remove(&2);
    let unreadable = only(&scene.surveyed("v"), W::Waiting, Severity::Error);
    assert!(unreadable.contains("start the nodes") && !unreadable.contains("salvage"), "{unreadable}");
    (2..=4).for_each(|disk| scene.set_disk(disk, DiskState::Dead));
    let lost = only(&scene.surveyed("v"), W::Waiting, Severity::Error);
    assert!(lost.contains("`levee volume salvage v`") && !lost.contains("start the nodes"), "{lost}");
}

#[test]
fn a_gateway_reports_unreadable_packs_and_problems() {
    let mut scene = Scene::cold();
    let problem = Some("chunk 0 cannot be packed: no room".into());
    scene.report().packs = Some(Box::new(PackReport { degraded: 2, unreadable: 1, problem, ..PackReport::default() }));
    assert!(only(&scene.surveyed("v"), W::Waiting, Severity::Error).contains("1 pack has too few"));
    assert!(only(&scene.surveyed("packs"), W::Failed, Severity::Warning).contains("v: chunk 0 cannot be packed"));
}

#[test]
fn too_few_nodes_for_a_policy_and_for_its_fragments_are_reported() {
    let mut scene = Scene::packed();
    scene.drain(4);
    assert!(only(&scene.surveyed("packs"), W::NoPlace, Severity::Warning).contains("2+2 needs 4 live nodes"));
    assert!(only(&scene.surveyed("cluster"), W::NoPlace, Severity::Warning).contains("4 fragments need 4 nodes"));
}

#[test]
fn a_damaged_fragment_opens_a_detached_volume_for_repair() {
    let mut scene = Scene::packed();
    let chunk = scene.state.volume(V).unwrap().chunks[&0].pack.as_ref().unwrap().id;
    scene.beats.get_mut(&4).unwrap().damaged = vec![DamagedCopy { volume: V, chunk, disk: DiskId(4) }];
    assert!(only(&scene.surveyed("v"), W::Degraded, Severity::Warning).contains("fragments on disk 4"));
    assert_eq!(scene.tend(&mut Scheduler::default(), DOWN), [V]);
}
