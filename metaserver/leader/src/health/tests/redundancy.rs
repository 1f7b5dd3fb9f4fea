//! The record of findings, what is derived from it, and the order of repairs.

use super::*;
use crate::limits::{CONFIRM_WAIT, MAX_REPAIRS, REPAIR_REST, REPAIR_SCAN, REPAIR_SETTLED, REPAIR_STALL};
use crate::work::scheduler::Scheduler;
use levee_meta_state::limits::SCRUB_PERIOD_MS;
use levee_meta_state::{EnableFeature, RecordFindings, RemoveDisk, SetNodeSoftware};

const V: VolumeId = VolumeId(1);
const TICK: Duration = Duration::from_secs(1);
const UNCONFIRMED: (EventKind, W, Severity) = (EventKind::Repair, W::Unknown, Severity::Warning);

impl Scene {
    fn recording() -> Scene {
        let mut scene = Scene::well();
        scene.enable_findings();
        scene
    }

    fn said(&self) -> String {
        format!("{:?}", derive(&self.view(), &self.members))
    }

    fn enable_findings(&mut self) {
        for node in 1..=3 {
            let (incarnation, software) = (Uuid::from_u128(node.into()), Software::current());
            self.apply(SetNodeSoftware { node: NodeId(node), incarnation, software }.into());
        }
        self.apply(EnableFeature { feature: FEATURE_FINDINGS.into() }.into());
    }

    fn findings(&self, volume: VolumeId, flaws: Flaws) -> Findings {
        Findings { volume, epoch: self.state.volume(volume).unwrap().epoch, flaws, ..Findings::default() }
    }

    fn close(&mut self, findings: Findings) {
        self.apply(Detach { name: self.state.volume(findings.volume).unwrap().name.clone() }.into());
        self.apply(RecordFindings { findings: vec![(NodeId(1), findings)], is_final: true }.into());
    }

    fn add_opened(&mut self) -> OpenedVolume {
        let (name, alive) = (format!("w{}", self.state.counts()[2]), BTreeSet::from_iter(self.state.node_ids()));
        self.apply(CreateVolume::new(name.clone(), 4096, 3, 2).into());
        let attach = Attach { name: name.clone(), node: Some("n1".into()), alive };
        let attachment = self.state.apply(&attach).unwrap().attachment.unwrap().attachment;
        let request = OpenVolume { node: NodeId(1), incarnation: Uuid::from_u128(1), attachment, fenced: None };
        self.state.apply(&OnVolume { name, request }).unwrap()
    }

    /// A detached volume with one chunk, whose copies on these disks are incomplete.
    fn add_incomplete(&mut self, disks: &[u32]) -> VolumeId {
        let opened = self.add_opened();
        let (name, alive) = (opened.name.clone(), BTreeSet::from_iter(self.state.node_ids()));
        let request = AllocateChunks { epoch: opened.epoch, indexes: vec![0] };
        self.apply(Placing::new(name, request, alive).into());
        self.close(self.findings(opened.id, behind(disks)));
        opened.id
    }

    /// One tick after this time. Returns the volumes that it opens.
    fn schedule(&mut self, scheduler: &mut Scheduler, time: Duration) -> Vec<VolumeId> {
        self.pass(time);
        let mut commands = Vec::new();
        scheduler.tend(&self.view(), &mut commands);
        commands.iter().for_each(|command| drop(self.apply(command.clone())));
        commands
            .iter()
            .filter_map(|it| if let Command::AttachRepair(it) = it { Some(it.volume) } else { None })
            .collect()
    }
}

fn behind(disks: &[u32]) -> Flaws {
    Flaws { degraded_chunks: 1, behind: disks.iter().copied().map(DiskId).collect(), ..Flaws::default() }
}

#[test]
fn a_clean_detach_needs_no_check_and_one_without_findings_does() {
    let (mut scene, scheduler) = (Scene::recording(), &mut Scheduler::default());
    scene.close(scene.findings(V, Flaws::default()));
    assert_eq!((scene.schedule(scheduler, CONFIRM_WAIT * 2), scene.found()), (vec![], vec![]));
    scene.serve();
    scene.apply(Detach { name: "v".into() }.into());
    assert_eq!((scene.schedule(scheduler, TICK), scene.found()), (vec![], vec![]), "they may still come");
    assert_eq!(scene.schedule(scheduler, CONFIRM_WAIT), [V]);
    assert!(scene.found().contains(&UNCONFIRMED));
}

#[test]
fn an_upgrade_puts_detached_volumes_in_doubt_and_a_new_leader_knows_it() {
    let mut scene = Scene::well();
    scene.apply(Detach { name: "v".into() }.into());
    scene.enable_findings();
    scene.pass(TICK);
    assert_eq!(scene.found(), [UNCONFIRMED]);
    scene.observed = Observed::new(2, scene.now, DOWN);
    scene.pass(TICK);
    assert_eq!(scene.found(), [UNCONFIRMED]);
}

#[test]
fn only_the_newest_gateway_ends_a_doubt_and_only_damage_that_it_was_told_of() {
    let mut scene = Scene::recording();
    let late = scene.findings(V, Flaws { damaged: vec![ChunkRange::of(0)], ..Flaws::default() });
    scene.apply(Detach { name: "v".into() }.into());
    scene.serve();
    let clean = scene.findings(V, Flaws::default());
    scene.apply(RecordFindings { findings: vec![(NodeId(2), clean.clone())], is_final: true }.into());
    assert!(scene.state.doubt_of(V).is_some());
    scene.close(late);
    scene.close(clean);
    assert_eq!(scene.view().redundancy(V).damaged_chunks, 1);

    scene.serve();
    let orders = scene.state.volume_versions("v").unwrap().scrub.unwrap();
    assert_eq!(orders.damaged, [ChunkRange::of(0)]);
    scene.close(Findings { serial: orders.serial, ..scene.findings(V, Flaws::default()) });
    assert_eq!(scene.state.doubt_of(V), None);
}

#[test]
fn a_copy_catches_up_as_soon_as_its_node_is_back_even_during_maintenance() {
    let (mut scene, scheduler) = (Scene::recording(), &mut Scheduler::default());
    scene.apply(StartMaintenance { node: None, seconds: 86_400, reason: None }.into());
    scene.beats.remove(&3);
    scene.close(scene.findings(V, behind(&[3])));
    assert_eq!(scene.schedule(scheduler, DOWN * 2), []);
    assert!(health(&scene.view(), &scene.members).healthy);
    scene.beats.insert(3, beat(3));
    assert_eq!(scene.schedule(scheduler, TICK), [V]);
    assert!(scene.found().contains(&(EventKind::Repair, W::Degraded, Severity::Warning)));
}

#[test]
fn the_fewest_copies_go_first_and_stalled_repairs_last() {
    let (mut scene, scheduler) = (Scene::recording(), &mut Scheduler::default());
    let ids: Vec<_> = (0..=MAX_REPAIRS).map(|_| scene.add_incomplete(&[3])).collect();
    assert_eq!(scene.schedule(scheduler, TICK), ids[..MAX_REPAIRS]);
    assert_eq!(scene.schedule(scheduler, TICK), []);
    let urgent = scene.add_incomplete(&[2, 3]);
    assert_eq!(scene.schedule(scheduler, TICK), [urgent], "it takes a slot from another");
    scene.schedule(scheduler, TICK);

    assert_eq!((scene.schedule(scheduler, REPAIR_STALL), scene.state.repairs().count()), (vec![], 0));
    assert_eq!(scene.schedule(scheduler, TICK), [ids[MAX_REPAIRS]], "the others rest");
    assert_eq!(scene.schedule(scheduler, REPAIR_REST), [ids[0], ids[1], urgent]);
}

#[test]
fn a_repair_runs_on_a_node_that_reaches_the_copies_and_on_another_one_after_a_stall() {
    let (mut scene, scheduler) = (Scene::recording(), &mut Scheduler::default());
    let id = scene.add_incomplete(&[3]);
    let node = |scene: &Scene| scene.state.volume(id).unwrap().attachment.as_ref().unwrap().node.0;
    // Node 2 would be the first choice, since node 1 serves a volume.
    scene.beats.get_mut(&2).unwrap().links.iter_mut().for_each(|link| link.up = link.node != NodeId(3));
    assert_eq!((scene.schedule(scheduler, LINK_PATIENCE + DOWN), node(&scene)), (vec![id], 3));
    for time in [TICK, REPAIR_STALL] {
        scene.schedule(scheduler, time);
    }
    assert_eq!((scene.schedule(scheduler, REPAIR_REST), node(&scene)), (vec![id], 1));
}

#[test]
fn a_repair_without_a_free_node_takes_no_slot_and_is_not_said_to_run() {
    let (mut scene, scheduler) = (Scene::recording(), &mut Scheduler::default());
    scene.close(scene.findings(V, Flaws::default()));
    scene.set_disk(3, DiskState::Dead);
    assert_eq!(scene.schedule(scheduler, TICK), []);
    let said = scene.said();
    assert!(said.contains("cannot be re-replicated") && !said.contains("being"), "{said}");
}

#[test]
fn a_scrub_continues_where_it_stopped_and_is_due_again_after_a_period() {
    let mut scene = Scene::recording();
    scene.close(Findings { scrub_next: 3, ..scene.findings(V, Flaws::default()) });
    let opens = |scene: &mut Scene, now_ms| {
        let mut commands = Vec::new();
        count_copies(&scene.state, &mut scene.observed, POLICY, scene.now, now_ms);
        Scheduler::default().tend(&View::new(&scene.state, &scene.observed, POLICY, scene.now, now_ms), &mut commands);
        commands.len()
    };
    assert_eq!([SCRUB_PERIOD_MS - 1, SCRUB_PERIOD_MS].map(|now_ms| opens(&mut scene, now_ms)), [0, 1]);
    scene.state.set_clock(SCRUB_PERIOD_MS);
    scene.repair();
    let orders = scene.state.volume_versions("v").unwrap().scrub.unwrap();
    assert_eq!((orders.next, orders.idle_ms, orders.at_once), (3, SCRUB_PERIOD_MS, true));

    scene.close(Findings { scrub_passes: 1, ..scene.findings(V, Flaws::default()) });
    let volume = scene.state.volume(V).unwrap();
    assert_eq!([1, 0].map(|early| volume.is_scrub_due(2 * SCRUB_PERIOD_MS - early)), [false, true]);
}

#[test]
fn an_idle_volume_is_closed() {
    let (mut scene, scheduler) = (Scene::recording(), &mut Scheduler::default());
    scene.repair();
    for (time, open) in [(TICK, 1), (REPAIR_SETTLED, 0)] {
        assert_eq!((scene.schedule(scheduler, time), scene.state.repairs().count()), (vec![], open));
    }
}

#[test]
fn a_sweep_is_bounded_and_goes_on_where_it_stopped() {
    let mut scene = Scene::well();
    for n in 0..REPAIR_SCAN + 9 {
        let name = format!("w{n}");
        scene.apply(CreateVolume::new(name, 4096, 1, 1).into());
    }
    for cursor in [REPAIR_SCAN + 1, REPAIR_SCAN - 10] {
        count_copies(&scene.state, &mut scene.observed, POLICY, scene.now, NOW_MS);
        assert_eq!(scene.observed.census.cursor, VolumeId(cursor as u64));
    }
}

#[test]
fn a_large_map_is_read_in_parts_and_again_only_after_a_change() {
    let (mut scene, chunks, id) = (Scene::well(), 2 * REPAIR_SCAN as u32 + 8, VolumeId(2));
    for node in 1..=3 {
        let mut request = registration(node, node.into());
        request.disks[0].capacity = 1 << 50;
        scene.apply(request.into());
    }
    let (name, size) = (String::from("w"), 2 * u64::from(chunks) * CHUNK_SIZE);
    scene.apply(CreateVolume::new(name.clone(), size, 3, 2).into());
    let alive: BTreeSet<NodeId> = scene.state.node_ids().collect();
    scene.apply(Attach { name: name.clone(), node: Some("n1".into()), alive: alive.clone() }.into());
    let attachment = scene.state.volume_named("w").unwrap().attachment.unwrap().attachment;
    let request = OpenVolume { node: NodeId(1), incarnation: Uuid::from_u128(1), attachment, fenced: None };
    scene.apply(OnVolume { name: name.clone(), request }.into());
    let allocate = |scene: &mut Scene, first: u32| {
        let request =
            AllocateChunks { epoch: scene.state.volume(id).unwrap().epoch, indexes: (first..first + 8).collect() };
        let (name, alive) = (name.clone(), alive.clone());
        scene.apply(Command::Allocate(Placing::new(name, request, alive)));
    };
    (0..chunks).step_by(8).for_each(|first| allocate(&mut scene, first));
    let is_reading = |scene: &mut Scene| {
        count_copies(&scene.state, &mut scene.observed, POLICY, scene.now, NOW_MS);
        scene.observed.census.walks[&id].next.is_some()
    };
    assert_eq!([(); 5].map(|()| is_reading(&mut scene)), [true, true, false, false, false]);
    allocate(&mut scene, chunks);
    assert!(is_reading(&mut scene));
    scene.set_disk(3, DiskState::Dead);
    assert!(!is_reading(&mut scene));
    assert_eq!(scene.observed.census.of(id).degraded, chunks + 8);
}

#[test]
fn the_last_report_of_a_node_that_is_down_is_not_current() {
    let mut scene = Scene::recording();
    scene.report().load.load.writes = 100;
    scene.pass(TICK);
    scene.beats.remove(&1);
    scene.pass(DOWN * 3);
    let mut volume = scene.state.volume_named("v").unwrap();
    scene.view().fill_volume(&mut volume);
    let report = volume.attachment.unwrap().report.unwrap();
    assert_eq!(
        (report.outdated, report.healthy_chunks, report.degraded_chunks, report.load.load.writes),
        (true, 0, 1, 0)
    );
    assert!(volume.redundancy.unwrap().unconfirmed && scene.view().reports().next().is_none());
}

#[test]
fn detached_volumes_are_checked_after_a_restart_and_health_waits_unless_it_was_planned() {
    for is_planned in [false, true] {
        let (mut scene, scheduler) = (Scene::recording(), &mut Scheduler::default());
        scene.close(scene.findings(V, Flaws::default()));
        if is_planned {
            scene.apply(StartMaintenance { node: Some("n3".into()), seconds: 86_400, reason: None }.into());
        }
        scene.apply(RegisterNode { software: Some(Software::current()), ..registration(3, 33) }.into());
        scene.beats.get_mut(&3).unwrap().incarnation = Uuid::from_u128(33);
        assert_eq!(scene.schedule(scheduler, TICK), [V]);
        assert_eq!(scene.found().contains(&UNCONFIRMED), !is_planned);
    }
}

#[test]
fn a_restart_ends_the_wait_for_the_findings_of_a_detach() {
    let mut scene = Scene::recording();
    scene.pass(TICK);
    scene.apply(Detach { name: "v".into() }.into());
    scene.pass(TICK);
    assert!(!scene.view().is_unconfirmed(V));
    scene.apply(RegisterNode { software: Some(Software::current()), ..registration(3, 33) }.into());
    scene.beats.get_mut(&3).unwrap().incarnation = Uuid::from_u128(33);
    scene.pass(TICK);
    assert!(scene.view().is_unconfirmed(V));
}

#[test]
fn a_replacement_counts_as_incomplete_before_its_gateway_reports_it() {
    let mut scene = Scene::recording();
    scene.apply(RegisterNode { software: Some(Software::current()), ..registration(4, 4) }.into());
    scene.beats.insert(4, beat(4));
    let (volume, alive) = (scene.state.volume(V).unwrap(), BTreeSet::from_iter(scene.state.node_ids()));
    let (index, chunk) = volume.chunks.iter().next().unwrap();
    let change = ReplicaChange {
        index: *index,
        config: chunk.config,
        remove: vec![chunk.replicas[1].replica],
        add: 1,
        quorum: None,
    };
    let request = ChangeReplicas { epoch: volume.epoch, changes: vec![change] };
    scene.apply(Placing::new("v", request, alive).into());
    scene.pass(TICK);
    assert!(scene.said().contains("the replacements of 1 copy are not known to be complete"), "{}", scene.said());
}

/// A disk is removed by force, and the gateway has just replaced its only copy with an empty one.
fn after_forced_removal() -> Scene {
    let mut scene = Scene::recording();
    scene.apply(RegisterNode { software: Some(Software::current()), ..registration(4, 4) }.into());
    scene.beats.insert(4, beat(4));
    scene.pass(TICK);
    let (volume, alive) = (scene.state.volume(V).unwrap(), BTreeSet::from_iter(scene.state.node_ids()));
    let (index, chunk) = volume.chunks.iter().next().unwrap();
    let old = *chunk.replicas.iter().find(|it| it.node != NodeId(1)).unwrap();
    let change = ReplicaChange { index: *index, config: chunk.config, remove: vec![old.replica], add: 1, quorum: None };
    let request = ChangeReplicas { epoch: volume.epoch, changes: vec![change] };
    scene.apply(RemoveDisk { disk: old.disk, force: true }.into());
    scene.apply(Placing::new("v", request, alive).into());
    scene
}

#[test]
fn a_removed_disk_whose_copy_is_replaced_between_two_ticks_is_not_overlooked() {
    let mut scene = after_forced_removal();
    scene.close(scene.findings(V, Flaws { is_unfinished: true, ..Flaws::default() }));
    scene.pass(TICK);
    assert!(scene.found().contains(&UNCONFIRMED), "{}", scene.said());
}

#[test]
fn a_report_from_before_the_replacement_of_a_removed_copy_proves_nothing() {
    let mut scene = after_forced_removal();
    let ordered = scene.state.volume_versions("v").unwrap().scrub.unwrap().serial;
    for (serial, is_unconfirmed) in [(0, true), (ordered, false)] {
        let findings = Findings { serial, ..scene.findings(V, Flaws::default()) };
        scene.beats.get_mut(&1).unwrap().volumes[0].findings = Some(Box::new(findings));
        scene.pass(TICK);
        assert_eq!(scene.found().contains(&UNCONFIRMED), is_unconfirmed, "{}", scene.said());
    }
}

#[test]
fn a_degraded_volume_stays_a_problem_until_its_new_gateway_reports() {
    let mut scene = Scene::recording();
    scene.close(scene.findings(V, Flaws::default()));
    scene.set_disk(3, DiskState::Dead);
    scene.pass(TICK);
    scene.serve();
    scene.beats.get_mut(&1).unwrap().volumes.clear();
    scene.pass(TICK);
    assert!(scene.found().contains(&UNCONFIRMED));
}

#[test]
fn a_chunk_that_could_not_be_taken_over_stays_blocked_after_the_detach() {
    let mut scene = Scene::recording();
    scene.close(scene.findings(V, Flaws { undecided_chunks: 1, ..behind(&[3]) }));
    scene.beats.remove(&3);
    scene.set_disk(3, DiskState::Dead);
    scene.pass(DOWN * 2);
    assert!(scene.said().contains("`levee volume salvage v`"), "{}", scene.said());
}

#[test]
fn moves_that_wait_for_an_unreachable_node_take_no_slot_and_are_not_said_to_run() {
    for node in [3, 1] {
        let (mut scene, scheduler) = (Scene::recording(), &mut Scheduler::default());
        scene.apply(RegisterNode { software: Some(Software::current()), ..registration(4, 4) }.into());
        scene.beats.insert(4, beat(4));
        if node == 3 {
            scene.close(scene.findings(V, Flaws::default()));
        }
        scene.beats.remove(&node);
        scene.set_disk(3, DiskState::Draining);
        assert_eq!(scene.schedule(scheduler, DOWN * 2), []);
        assert!(scene.said().contains("those of volume v wait"), "{}", scene.said());
    }
}

#[test]
fn a_loss_in_the_trash_is_counted_and_has_its_own_advice() {
    let mut scene = Scene::recording();
    scene.close(scene.findings(V, Flaws { lost_version: Some(levee_proto::Version::FIRST), ..behind(&[]) }));
    scene.apply(levee_meta_state::TrashVolume { name: "v".into() }.into());
    scene.pass(TICK);
    assert!(scene.said().contains("purge it") && scene.said().contains("volume v (in the trash)"), "{}", scene.said());
    assert_eq!(health(&scene.view(), &scene.members).degraded_chunks, Some(1));
}

#[test]
fn a_dead_node_must_not_be_wiped_while_a_damaged_chunk_waits_for_it() {
    for damaged in [vec![], vec![ChunkRange::of(0)]] {
        let (mut scene, is_needed) = (Scene::recording(), !damaged.is_empty());
        scene.close(scene.findings(V, Flaws { damaged, ..behind(&[3]) }));
        scene.beats.remove(&3);
        scene.set_disk(3, DiskState::Dead);
        scene.pass(DOWN * 2);
        assert_eq!(scene.said().contains("it may have data that volume v lacks"), is_needed, "{}", scene.said());
    }
}

#[test]
fn an_upgrade_sends_scrub_orders_to_running_gateways() {
    let mut scene = Scene::well();
    let before = scene.state.volume_versions("v").unwrap();
    scene.enable_findings();
    let after = scene.state.volume_versions("v").unwrap();
    assert!(before.scrub.is_none() && after.scrub.is_some() && after.number > before.number);
}

#[test]
fn an_upgrade_spreads_the_scrubs_over_their_period() {
    let mut scene = Scene::well();
    let ids: Vec<_> = (0..40).map(|_| scene.add_opened().id).collect();
    scene.state.set_clock(SCRUB_PERIOD_MS);
    scene.enable_findings();
    let mut quarters = [0; 4];
    for id in ids {
        let age_ms = SCRUB_PERIOD_MS - scene.state.volume(id).unwrap().scrub.as_ref().unwrap().passed_ms;
        quarters[(4 * age_ms / SCRUB_PERIOD_MS) as usize] += 1;
    }
    assert!(quarters.iter().all(|count| (3..20).contains(count)), "{quarters:?}");
}

impl Scene {
    /// The node that repairs `v` in place of its user's, after one tick.
    fn stand_in(&mut self, scheduler: &mut Scheduler, time: Duration) -> Option<NodeId> {
        self.schedule(scheduler, time);
        self.state.volume(V).filter(|volume| volume.suspended.is_some())?.attachment.as_ref().map(|it| it.node)
    }
}

#[test]
fn a_volume_on_a_dead_node_is_repaired_until_that_node_is_back() {
    let (mut scene, scheduler) = (Scene::well(), &mut Scheduler::default());
    register(&mut scene.state, 4, 4);
    scene.beats.insert(4, beat(4));
    scene.report().front_end.connected = true;
    scene.pass(TICK);
    let last = scene.beats.remove(&1).unwrap();
    assert_eq!(scene.stand_in(scheduler, DOWN * 2), None, "it may be restarting");
    scene.set_disk(1, DiskState::Dead);
    assert!(scene.stand_in(scheduler, TICK).is_some());
    assert!(scene.said().contains("volume v is offline: node n1"), "{}", scene.said());
    let mut shown = scene.state.volume_named("v").unwrap();
    scene.view().fill_volume(&mut shown);
    assert!(shown.attachment.is_some_and(|it| it.node == NodeId(1) && it.report.unwrap().front_end.connected));

    scene.beats.insert(1, last);
    assert_eq!(scene.stand_in(scheduler, TICK), None);
    assert!(scene.state.serves(NodeId(1), V));
}

#[test]
fn a_node_that_others_reach_keeps_its_volumes() {
    let mut scene = Scene::well();
    scene.set_disk(1, DiskState::Dead);
    scene.now += DOWN * 2;
    [2, 3].into_iter().for_each(|node| _ = scene.observed.heartbeat(NodeId(node), beat(node), scene.now));
    assert!(scene.view().is_down(NodeId(1)) && !scene.view().is_dead(NodeId(1)));
}

#[test]
fn a_node_without_disks_is_dead_after_the_same_time_unless_most_nodes_are_down() {
    let mut scene = Scene::well();
    scene.apply(RegisterNode { disks: Vec::new(), ..registration(4, 4) }.into());
    scene.pass(DOWN * 2);
    assert!(!scene.view().is_dead(NodeId(4)));
    scene.now += POLICY.after;
    assert!(!scene.view().is_dead(NodeId(4)));
    scene.pass(TICK);
    assert!(scene.view().is_dead(NodeId(4)));
}

#[test]
fn hidden_volumes_are_called_by_names_that_users_know() {
    let mut scene = Scene::well();
    scene.apply(Detach { name: "v".into() }.into());
    scene.apply(levee_meta_state::TrashVolume { name: "v".into() }.into());
    scene.beats.retain(|node, _| *node == 1);
    scene.pass(DOWN * 4);
    let texts = derive(&scene.view(), &scene.members).into_iter().flat_map(|it| it.doing.into_iter().chain([it.text]));
    let events = scene.state.events_after(0, 100).events.into_iter().map(|it| format!("{} {}", it.subject, it.text));
    for said in [texts.collect::<Vec<_>>().join("\n"), events.collect::<Vec<_>>().join("\n")] {
        assert!(said.contains("v (in the trash) is blocked") && !said.contains(".trash"), "{said}");
    }
}
