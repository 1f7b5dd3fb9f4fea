//! Every condition: how it comes about, and whether it has an event.

use super::*;

type Step = fn(&mut Scene);

/// How each state comes about, and whether an event is told of it.
const STATES: &[(EventKind, W, Severity, bool, Step)] = {
    use EventKind::*;
    use Severity::*;
    &[
        (Node, W::Down, Warning, true, |s| drop(s.beats.remove(&2))),
        (Node, W::Stopped, Warning, true, |s| s.beats.get_mut(&2).expect("it is there").stopping = true),
        (Node, W::Partitioned, Warning, true, |s| {
            s.cut(1, 2);
            s.cut(3, 2);
        }),
        (Node, W::Slow, Warning, true, |s| {
            for node in [1, 3] {
                let links = &mut s.beats.get_mut(&node).expect("it is there").links;
                links
                    .iter_mut()
                    .filter(|l| l.node == NodeId(2))
                    .for_each(|l| l.latency_us = SLOW_LINK.as_micros() as u64);
            }
        }),
        (Node, W::Flapping, Warning, true, |s| {
            for _ in 0..FLAPS {
                let beat = s.beats.remove(&2).expect("it is there");
                s.pass(DOWN * 2);
                s.beats.insert(2, beat);
                s.pass(DOWN);
            }
        }),
        (Node, W::Doubled, Warning, false, |s| {
            register(&mut s.state, 2, 2);
            let twin =
                RegisterNode { admin_url: "http://x:1".into(), cores: vec![], disks: vec![], ..registration(2, 9) };
            s.observed.refused(NodeId(2), &twin, s.now);
        }),
        (Node, W::Awaited, Error, false, |s| drop(s.apply(Command::Recover(Recover { at_ms: 1000 })))),
        (Node, W::Draining, Info, false, |s| s.drain(2)),
        (Node, W::Drained, Info, true, |s| {
            register(&mut s.state, 4, 4);
            s.beats.insert(4, beat(4));
            s.drain(4);
        }),
        (Link, W::Cut, Warning, true, |s| {
            register(&mut s.state, 4, 4);
            s.beats.insert(4, beat(4));
            for from in [1, 2, 3] {
                let link = LinkReport { node: NodeId(4), up: true, latency_us: 1, rdma: false };
                s.beats.get_mut(&from).expect("it is there").links.push(link);
            }
            s.cut(1, 2);
        }),
        (Disk, W::Draining, Info, false, |s| s.set_disk(2, DiskState::Draining)),
        (Disk, W::Drained, Info, true, |s| {
            register(&mut s.state, 4, 4);
            s.beats.insert(4, beat(4));
            s.set_disk(4, DiskState::Draining);
        }),
        (Disk, W::Failed, Error, true, |s| {
            s.beats.get_mut(&2).expect("it is there").disks[0].failed = Some("write error".into());
        }),
        (Disk, W::Dead, Warning, false, |s| s.set_disk(2, DiskState::Dead)),
        (Disk, W::Full, Warning, true, |s| {
            s.beats.get_mut(&2).expect("it is there").disks[0].used = CHUNKS * CHUNK_SIZE;
        }),
        (Disk, W::Unknown, Info, false, disks::recover_with_unknown_copy),
        (Capacity, W::Filling, Info, true, |s| {
            s.beats.values_mut().for_each(|beat| beat.disks[0].used = CHUNKS * CHUNK_SIZE / 100 * 85);
        }),
        (Capacity, W::Full, Error, true, |s| {
            s.beats.values_mut().for_each(|beat| beat.disks[0].used = CHUNKS * CHUNK_SIZE);
        }),
        (Volume, W::Down, Error, true, |s| drop(s.beats.remove(&1))),
        (Volume, W::Unserved, Error, true, |s| s.report().state = ServeState::Failed),
        (Volume, W::Opening, Warning, false, |s| s.report().state = ServeState::Opening),
        (Volume, W::Stalled, Error, true, |s| {
            s.report().stall = Some(StallReport { requests: 3, oldest_ms: 4200, why: "copies are away".into() });
        }),
        (Volume, W::Waiting, Error, true, |s| s.report().waiting_chunks = 1),
        (Volume, W::Full, Error, true, |s| s.report().full = true),
        (Volume, W::Lost, Error, true, |s| s.report().lost = vec![ByteRange { offset: 0, length: 4096 }]),
        (Volume, W::Held, Error, false, |s| s.recover(ChunkId(55), VolumeId(1))),
        (Volume, W::Unfinished, Warning, false, |s| {
            s.apply(Command::Detach(Detach { name: "v".into() }));
            let request = BeginJob { id: Uuid::from_u128(1), kind: JobKind::Import, by: "levee".into(), stream: None };
            s.apply(Command::BeginJob(OnVolume { name: "v".into(), request }));
        }),
        (Volume, W::Repairing, Info, false, Scene::repair),
        (Repair, W::Degraded, Warning, true, Scene::degrade),
        (Repair, W::Held, Warning, true, |s| s.held = Some("2 of 3 nodes are down".into())),
        (Repair, W::NoPlace, Warning, true, |s| {
            s.set_disk(2, DiskState::Draining);
            s.report().leaving_replicas = 1;
        }),
        (Repair, W::Leaving, Info, false, |s| {
            register(&mut s.state, 4, 4);
            s.beats.insert(4, beat(4));
            s.set_disk(2, DiskState::Draining);
        }),
        (Member, W::Silent, Warning, true, |s| s.members.members[1].alive = false),
        (Member, W::Behind, Warning, true, |s| s.members.members[1].matched = Some(1)),
        (Member, W::Unfit, Error, true, |s| s.members.members[1].trouble = Some("its folder was lost".into())),
        (Member, W::Learning, Info, false, |s| s.members.members[1].role = MemberRole::Learner),
        (Maintenance, W::Open, Info, false, |s| {
            s.state.set_clock(1_000_000);
            s.apply(Command::StartMaintenance(StartMaintenance { node: None, seconds: 600, reason: None }));
        }),
        (Rebalance, W::Running, Info, false, |s| {
            register(&mut s.state, 4, 4);
            s.beats.insert(4, beat(4));
            let chunk = s.state.volume(VolumeId(1)).expect("it is there").chunks[&0].clone();
            let from = chunk.replicas[2];
            let one = PlannedMove {
                volume: VolumeId(1),
                index: 0,
                replica: from.replica,
                from: from.disk,
                to: DiskId(4),
                bytes: 1,
            };
            s.apply(Command::StartRebalance(StartRebalance { goal: RebalanceGoal::Space, moves: vec![one] }));
        }),
    ]
};

#[test]
fn each_state_is_found_and_told_as_it_should_be() {
    for (kind, word, severity, is_told, step) in STATES {
        let mut scene = Scene::well();
        step(&mut scene);
        scene.pass(DOWN * 2 + LINK_PATIENCE + SETTLE);
        let found = scene.found();
        assert!(found.contains(&(*kind, *word, *severity)), "{kind:?} {word:?} is not in {found:?}");
        let known = scene.state.told_conditions().any(|(key, _)| (key.kind, key.word) == (*kind, *word));
        assert!(known, "{kind:?} {word:?} is not remembered");
        let all = derive(&scene.view(), &scene.members);
        let this = all.iter().find(|c| (c.kind, c.word) == (*kind, *word)).expect("found above");
        assert!(this.since_ms.is_some() && !this.text.is_empty());
        let events = scene.told.iter().filter(|note| note.kind == *kind && note.subject == this.subject).count();
        // A node that comes and goes has told much of that before.
        assert!((events > 0) == *is_told || *word == W::Flapping, "{kind:?} {word:?}: {:?}", scene.told);
    }
}

#[test]
fn all_states_are_walked_through() {
    let walked: BTreeSet<W> = STATES.iter().map(|(_, word, ..)| *word).collect();
    let left: Vec<_> = W::ALL.iter().filter(|word| !walked.contains(word)).collect();
    // Without a leader there is nobody to say so: the command line does.
    assert_eq!(left, [&W::Leaderless]);
}
