//! Each test tells a story: what the controller is told, and the exact list of actions that it plans then.

use super::*;
use levee_proto::api::{
    AttachIntent, DiskState, EvacuateDisk, Intent, OpenedVolume, PeerInfo, ReplicaRef, StateMark, VolumeVersions,
};
use levee_proto::{ChunkId, DiskId, Epoch, Geometry, NodeId, ReplicaId, Version, View, VolumeId};

const VOLUME: VolumeId = VolumeId(7);

fn want(volume: u64, attachment: u64, versions: u64) -> AttachIntent {
    let name = format!("v{volume}");
    AttachIntent {
        volume: VolumeId(volume),
        name,
        attachment,
        repair: false,
        versions,
        tenure: Default::default(),
        borrowed: false,
        private_socket: false,
    }
}

fn intent(revision: u64, attach: Vec<AttachIntent>) -> Intent {
    Intent { revision, attach, ..Intent::default() }
}

fn open(want: AttachIntent, fenced: Option<u32>) -> Action {
    Action::Open(Open { want, fenced: fenced.map(Epoch) })
}

/// As the meta servers open a volume.
fn opened(volume: u64, epoch: u32) -> OpenedVolume {
    let version = Version::FIRST;
    let view = View { version, ..View::default() };
    let versions = VolumeVersions { number: 1, version, view: view.clone(), ..VolumeVersions::default() };
    OpenedVolume {
        id: VolumeId(volume),
        name: format!("v{volume}"),
        epoch: Epoch(epoch),
        era: Default::default(),
        version,
        size: 1 << 30,
        copies: 3,
        min_copies: 2,
        geometry: Geometry::default(),
        chunks: vec![],
        more: false,
        view,
        snapshots: vec![],
        sealed: Version(0),
        parent: None,
        restore: None,
        encryption: None,
        versions,
        seizures: None,
        writer: None,
        salvage: None,
        confirm_reads: false,
        serial: None,
        baseline: None,
        read_only: false,
    }
}

/// What becomes of an action if all goes well; volumes are opened at this epoch.
fn success(action: &Action, epoch: u32) -> Outcome {
    match action {
        Action::Open(open) => Outcome::Serving(open.accept(&opened(open.want.volume.0, epoch)).unwrap()),
        Action::FollowVersions(want) => Outcome::Following { versions: want.versions },
        _ => Outcome::Done,
    }
}

fn succeed(controller: &mut Controller, epoch: u32) {
    for action in controller.plan() {
        let outcome = success(&action, epoch);
        controller.done(action, outcome);
    }
}

/// A controller whose intent is fulfilled: one volume is served at epoch 1.
fn serving() -> Controller {
    let mut controller = Controller::default();
    controller.follow(intent(3, vec![want(7, 1, 1)]));
    assert_eq!(controller.plan(), [open(want(7, 1, 1), None)]);
    succeed(&mut controller, 1);
    assert_eq!((controller.plan(), controller.revision()), (vec![], 3));
    controller
}

#[test]
fn volumes_are_closed_before_others_are_opened() {
    let mut controller = serving();
    let peers = vec![PeerInfo { node: NodeId(1), name: "a".into(), cores: vec![], disks: vec![] }];
    let evacuate = vec![EvacuateDisk { disk: DiskId(4), state: DiskState::Draining }];
    controller.follow(Intent { peers: Some(peers.clone()), evacuate, ..intent(4, vec![want(7, 2, 1), want(8, 3, 1)]) });
    let leaving = Leaving { disks: [(DiskId(4), DiskState::Draining)].into(), ..Leaving::default() };
    let first = [Action::SetPeers(peers), Action::SetLeaving(leaving), Action::Close(VOLUME)];
    assert_eq!(controller.plan(), first);
    succeed(&mut controller, 0);
    assert_eq!(controller.plan(), [open(want(7, 2, 1), None), open(want(8, 3, 1), None)]);
    assert_eq!(controller.revision(), 0, "something is left to do");
    succeed(&mut controller, 2);
    assert_eq!((controller.plan(), controller.revision()), (vec![], 4));

    controller.follow(intent(5, vec![want(7, 2, 1), want(8, 3, 1)]));
    assert_eq!(controller.plan(), [Action::SetLeaving(Leaving::default())], "the peers are known");
}

#[test]
fn many_volumes_are_opened_some_at_a_time() {
    let mut controller = Controller::default();
    controller.follow(intent(1, (1..=100).map(|n| want(n, n, 1)).collect()));
    assert_eq!(controller.plan().len(), 64);
    succeed(&mut controller, 1);
    assert_eq!(controller.plan(), (65..=100).map(|n| open(want(n, n, 1), None)).collect::<Vec<_>>());
}

#[test]
fn a_refused_volume_is_not_served_and_is_tried_again() {
    let mut controller = Controller::default();
    let wanted = vec![want(7, 1, 1), want(8, 2, 1)];
    controller.follow(intent(3, wanted.clone()));
    let refused = NotServed { epoch: None, why: "this attachment is over".into() };
    controller.done(open(want(7, 1, 1), None), Outcome::NotServed(refused.clone()));
    assert_eq!(controller.plan(), [open(want(8, 2, 1), None)], "others are opened meanwhile");
    succeed(&mut controller, 1);
    assert_eq!((controller.plan(), controller.revision()), (vec![], 0));
    assert_eq!(controller.not_served(), &[(VOLUME, refused)].into());
    controller.follow(intent(3, wanted));
    assert_eq!(controller.plan(), [open(want(7, 1, 1), None)]);
    controller.follow(intent(4, vec![want(8, 2, 1)]));
    assert_eq!((controller.plan(), controller.revision(), controller.not_served().len()), (vec![], 4, 0));
}

#[test]
fn an_outcome_of_another_kind_opens_nothing() {
    for wrong in [Outcome::Done, Outcome::Failed, Outcome::Following { versions: 1 }] {
        let mut controller = Controller::default();
        controller.follow(intent(3, vec![want(7, 1, 1)]));
        controller.done(open(want(7, 1, 1), None), wrong);
        assert!(!controller.is_fulfilled());
    }
}

#[test]
fn a_gateway_that_has_stopped_is_opened_anew_at_a_newer_epoch() {
    let mut controller = serving();
    assert!(!controller.stopped(VOLUME, Epoch(9)), "that was another gateway");
    assert!(controller.stopped(VOLUME, Epoch(1)));
    assert!(!controller.stopped(VOLUME, Epoch(1)), "it is known");
    assert_eq!(controller.revision(), 0, "the same intent has to be looked at again");
    let again = Open { want: want(7, 1, 1), fenced: Some(Epoch(1)) };
    assert_eq!(controller.plan(), [Action::Open(again.clone())]);
    let refused = again.accept(&opened(7, 1)).unwrap_err();
    assert_eq!(refused.why, "epoch 1 was given to a gateway of this process already");
    succeed(&mut controller, 2);
    assert_eq!((controller.plan(), controller.revision()), (vec![], 3));
}

#[test]
fn an_unusable_description_is_not_accepted() {
    let open = Open { want: want(7, 1, 1), fenced: None };
    assert_eq!(open.accept(&opened(8, 5)).unwrap_err().epoch, Some(Epoch(5)), "another volume");
    assert_eq!(open.accept(&OpenedVolume { more: true, ..opened(7, 5) }).unwrap_err().epoch, Some(Epoch(5)));
}

#[test]
fn versions_are_followed_until_they_are_as_new_as_the_intent_says() {
    let mut controller = serving();
    controller.follow(intent(4, vec![want(7, 1, 5)]));
    let follow = Action::FollowVersions(want(7, 1, 5));
    assert_eq!(controller.plan(), std::slice::from_ref(&follow));
    controller.done(follow.clone(), Outcome::Following { versions: 4 });
    assert_eq!((controller.plan(), controller.revision()), (vec![], 0), "not in the same pass");
    controller.follow(intent(4, vec![want(7, 1, 5)]));
    controller.done(follow, Outcome::Following { versions: 6 });
    assert_eq!((controller.plan(), controller.revision()), (vec![], 4));
}

#[test]
fn each_generation_hears_what_the_disks_hold_before_anything_is_opened_or_deleted() {
    let mut controller = Controller::default();
    let replica = ReplicaRef { disk: DiskId(1), chunk: ChunkId(1), replica: ReplicaId(1) };
    let state = StateMark { generation: 2, applied: 9 };
    let recovered = Intent { state, deletes: vec![replica], ..intent(1, vec![want(7, 1, 1)]) };
    controller.follow(recovered.clone());
    let report = Action::ReportInventory { generation: 2 };
    assert_eq!(controller.plan(), [Action::Register]);
    succeed(&mut controller, 0);
    assert_eq!((controller.plan(), controller.deletes()), (vec![report.clone()], vec![]));
    controller.done(report.clone(), Outcome::Failed);
    assert_eq!((controller.plan(), controller.revision()), (vec![], 0));
    controller.follow(recovered);
    assert_eq!(controller.plan(), [Action::Register], "another process may have registered meanwhile");
    succeed(&mut controller, 0);
    succeed(&mut controller, 0);
    assert_eq!((controller.plan(), controller.deletes()), (vec![open(want(7, 1, 1), None)], vec![replica]));
}

#[test]
fn a_repeated_inventory_delays_deletions_but_no_guest() {
    let mut controller = Controller::default();
    let replica = ReplicaRef { disk: DiskId(1), chunk: ChunkId(1), replica: ReplicaId(1) };
    let state = StateMark { generation: 2, applied: 9 };
    controller.follow(Intent { state, ..intent(1, vec![]) });
    succeed(&mut controller, 0);
    succeed(&mut controller, 0);
    controller.repeat_inventory();
    controller.follow(Intent { state, deletes: vec![replica], ..intent(2, vec![want(7, 1, 1)]) });
    assert_eq!(controller.plan(), [open(want(7, 1, 1), None)]);
    succeed(&mut controller, 1);
    assert_eq!((controller.plan(), controller.deletes()), (vec![Action::ReportInventory { generation: 2 }], vec![]));
    succeed(&mut controller, 0);
    assert_eq!((controller.plan(), controller.deletes()), (vec![], vec![replica]));
}

#[test]
fn an_intent_of_an_older_state_is_not_followed() {
    let mut controller = Controller::default();
    let of = |generation, applied, attach| {
        let state = StateMark { generation, applied };
        Intent { state, ..intent(applied, attach) }
    };
    controller.follow(of(0, 9, vec![want(7, 1, 1)]));
    succeed(&mut controller, 1);
    controller.follow(of(0, 8, vec![]));
    assert_eq!(controller.plan(), [Action::Register], "the volume is not closed");
    succeed(&mut controller, 0);
    assert_eq!((controller.plan(), controller.revision()), (vec![], 0));
    assert_eq!(controller.seen(), StateMark { generation: 0, applied: 9 });
    controller.follow(of(0, 10, vec![]));
    assert_eq!(controller.plan(), [Action::Close(VOLUME)]);
}

#[test]
fn replicas_that_are_gone_are_reported_until_that_is_heard() {
    let replica = |n| ReplicaRef { disk: DiskId(1), chunk: ChunkId(n), replica: ReplicaId(n) };
    let deletes = |revision| Intent { deletes: vec![replica(1), replica(2)], ..intent(revision, vec![]) };
    let mut controller = Controller::default();
    controller.follow(deletes(1));
    assert_eq!(controller.deletes(), [replica(1), replica(2)]);
    controller.deleted([replica(1)]);
    // The meta servers have not heard yet and ask again.
    controller.follow(deletes(2));
    assert_eq!((controller.deletes(), controller.deletes_to_confirm()), (vec![replica(2)], vec![replica(1)]));
    controller.confirmed(&[replica(1)]);
    assert_eq!((controller.deletes(), controller.deletes_to_confirm()), (vec![replica(2)], vec![]));
}

#[test]
fn the_confirmation_of_a_deletion_does_not_overtake_an_inventory() {
    let replica = ReplicaRef { disk: DiskId(1), chunk: ChunkId(1), replica: ReplicaId(1) };
    let mut controller = Controller::default();
    controller.follow(Intent { state: StateMark { generation: 5, applied: 1 }, ..intent(1, vec![]) });
    // This deletion began before the generation did.
    controller.deleted([replica]);
    controller.done(Action::Register, Outcome::Done);
    assert_eq!(controller.plan(), [Action::ReportInventory { generation: 5 }]);
    assert_eq!(controller.deletes_to_confirm(), []);
    controller.done(Action::ReportInventory { generation: 5 }, Outcome::Done);
    assert_eq!(controller.deletes_to_confirm(), [replica]);
}

#[test]
fn the_background_rate_is_divided_and_never_stops_repair() {
    let mut controller = Controller::default();
    assert_eq!(controller.background_rate(3), None);
    controller.follow(Intent { background_rate: Some(100 << 20), ..intent(1, vec![]) });
    assert_eq!((controller.background_rate(0), controller.background_rate(4)), (Some(100 << 20), Some(25 << 20)));
    controller.follow(Intent { background_rate: Some(0), ..intent(2, vec![]) });
    assert_eq!(controller.background_rate(3), Some(64 << 10));
}
