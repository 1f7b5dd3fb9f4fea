//! What a replication group refuses, and what it does after a recovery. The simulator covers transfers and faults.

use crate::common::*;
use levee_meta_state::{
    AdoptVolumes, Allow, Command, Decider, DeleteGroup, DeleteSnapshot, DeleteVolume, Demote, DemotionCheck, Detach,
    EnableFeature, EndJob, OnGroup, OnVolume, Operation, RecordFindings, Recover, Rejoin, Resync, Rollback, State,
    VerifyGroup,
};
use levee_proto::api::*;
use uuid::Uuid;

/// One site with its replicator.
struct Site {
    state: State,
    group: Uuid,
    session: u64,
    serial: u64,
}

fn on<R>(request: R) -> OnGroup<R> {
    OnGroup { name: "g".into(), request }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, Problem>, advice: &str) {
    let problem = outcome.unwrap_err();
    assert!(problem.kind == ProblemKind::Conflict && problem.detail.contains(advice), "{problem}");
}

impl Site {
    fn primary() -> Site {
        let mut state = cluster(&[100, 100, 100]);
        create(&mut state, "v", GIB, 3).unwrap();
        let (volumes, peers) = (vec!["v".into()], vec!["127.0.0.1:1".into()]);
        let request = CreateReplicationGroup { name: "g".into(), volumes, peers, settings: Default::default() };
        let group = state.apply(&request).unwrap().id;
        let mut site = Site { state, group, session: 0, serial: 0 };
        site.step(ReplicatorStep::Claim { node: "n1".into() }).unwrap();
        site
    }

    /// It has received one point, and part of the next.
    fn standby() -> Site {
        let GroupProgress { name, settings, state, volumes, .. } = Site::primary().step(ReplicatorStep::Look).unwrap();
        let mut site = Site { state: cluster(&[100, 100, 100]), group: uuid(5), session: 0, serial: 0 };
        let addresses = vec!["127.0.0.1:1".into()];
        let greeting = Greeting { group: site.group, name, settings, addresses, is_new: true, state };
        site.step(ReplicatorStep::Accept { node: "n1".into(), greeting }).unwrap();
        site.step(ReplicatorStep::Adopt { volume: volumes[0].clone(), copies: None }).unwrap();
        let in_base = vec![volumes[0].key];
        let first = Offer { point: uuid(6), term: 1, is_final: false, base: None, volumes, in_base: vec![], settings };
        site.step(ReplicatorStep::Begin { offer: first.clone() }).unwrap();
        site.step(ReplicatorStep::Commit { at_ms: 0 }).unwrap();
        site.seal();
        site.step(ReplicatorStep::Begin { offer: Offer { point: uuid(7), base: Some(uuid(6)), in_base, ..first } })
            .unwrap();
        site
    }

    fn step(&mut self, step: ReplicatorStep) -> Result<GroupProgress, Problem> {
        self.serial += 1;
        let request = ReplicatorRequest { group: self.group, session: self.session, serial: self.serial, step };
        let outcome = self.state.apply(&request);
        self.state.check().unwrap();
        self.session = outcome.as_ref().ok().and_then(|group| group.session).unwrap_or(self.session);
        outcome
    }

    /// Completes the newest point, and returns it.
    fn seal(&mut self) -> RecoveryPoint {
        let point = self.step(ReplicatorStep::Look).unwrap().points.pop().unwrap();
        if !point.is_complete {
            let epoch = open(&mut self.state, "v", 101).unwrap().epoch;
            sealed(&mut self.state, "v", epoch, point.snapshots[0].version.0).unwrap();
        }
        point
    }

    fn take_point(&mut self) -> RecoveryPoint {
        self.step(ReplicatorStep::Open).unwrap();
        self.step(ReplicatorStep::Take).unwrap();
        self.seal()
    }
}

#[test]
fn users_neither_see_nor_attach_a_recovery_point() {
    let mut site = Site::primary();
    let point = site.take_point();
    let name = format!("v@{}", point.snapshots[0].name);
    assert_refused(attach(&mut site.state, &name, None), "belongs to a recovery point");
    site.step(ReplicatorStep::Read { point: point.id, keys: vec![point.snapshots[0].key] }).unwrap();
    assert_refused(attach(&mut site.state, &name, None), "belongs to a recovery point");
    assert_eq!(site.state.volumes_after("", 10).len(), 1);
    assert_refused(site.state.apply(&DeleteVolume { name: "v".into() }), "levee replication remove g v");
    site.state.apply(&on(DeleteGroup { delete_volumes: false })).unwrap();
    site.state.check().unwrap();
    site.state.apply(&Detach { name: "v".into() }).unwrap();
    assert!(site.state.volume_named(&name).is_err());
}

#[test]
fn an_abandoned_transfer_is_rolled_back_to_the_point_which_stays() {
    let mut site = Site::standby();
    let hidden = |site: &Site| site.state.volume_versions("v").unwrap().view.hidden;
    assert!(hidden(&site).is_empty());
    let group = site.step(ReplicatorStep::Abandon).unwrap();
    assert_eq!((group.state.points, group.state.receiving), (vec![uuid(6)], None));
    assert!(!hidden(&site).is_empty());
    site.state.apply(&on(PromoteGroup { force: true, ..PromoteGroup::default() })).unwrap();
}

#[test]
fn an_unfinished_import_gets_no_recovery_point() {
    let mut site = Site::primary();
    let request = BeginJob { id: uuid(1), kind: JobKind::Import, by: "levee".into(), stream: None };
    site.state.apply(&OnVolume { name: "v".into(), request }).unwrap();
    assert_refused(site.step(ReplicatorStep::Take), "is incomplete");
    site.state.apply(&EndJob { name: "v".into(), id: uuid(1) }).unwrap();
    site.step(ReplicatorStep::Take).unwrap();
}

#[test]
fn a_point_goes_with_the_last_of_its_volumes() {
    let mut site = Site::primary();
    site.take_point();
    create(&mut site.state, "w", GIB, 3).unwrap();
    let change = UpdateReplicationGroup { add: vec!["w".into()], remove: vec!["v".into()], ..Default::default() };
    site.state.apply(&on(change)).unwrap();
    assert_eq!(site.step(ReplicatorStep::Claim { node: "n1".into() }).unwrap().points, []);
}

#[test]
fn a_session_outlasts_a_leader_whose_clock_is_behind() {
    let mut site = Site::primary();
    site.state.set_clock(10 * SESSION_LEASE_MS);
    site.step(ReplicatorStep::Renew).unwrap();
    assert_eq!(site.state.stale_sessions(8 * SESSION_LEASE_MS, |_| false), []);
    assert_eq!(site.state.stale_sessions(12 * SESSION_LEASE_MS, |_| false), [(site.group, site.session)]);
}

#[test]
fn a_standby_has_no_guest_until_it_is_promoted_by_force() {
    let mut site = Site::standby();
    assert_refused(attach(&mut site.state, "v", None), "it is a standby");
    assert_refused(site.state.apply(&on(PromoteGroup::default())), "final recovery point");
    let group = site.state.apply(&on(PromoteGroup { force: true, content: None })).unwrap();
    assert_eq!((group.role, group.term), (SiteRole::Primary, 2));
    assert_eq!(kind(site.step(ReplicatorStep::Commit { at_ms: 0 })), ProblemKind::Fenced);
    attach(&mut site.state, "v", None).unwrap();
}

#[test]
fn a_recovery_suspends_the_group_until_the_operator_chooses_its_content() {
    let mut site = Site::standby();
    site.state.apply(&Command::Recover(Recover { at_ms: 1000 })).unwrap();
    assert_eq!(site.state.replication_group("g", 1000).unwrap().status, "suspended");
    assert_eq!(kind(site.step(ReplicatorStep::Commit { at_ms: 0 })), ProblemKind::Fenced);
    assert_refused(site.state.apply(&on(DeleteGroup { delete_volumes: false })), "--force --content point");
}

#[test]
fn a_suspended_primary_rejoins_only_a_promoted_site() {
    let mut site = Site::primary();
    site.state.apply(&Command::Recover(Recover { at_ms: 1000 })).unwrap();
    assert_refused(site.state.apply(&on(Rejoin)), "promote that site");
}

#[test]
fn a_standby_that_has_lost_chunks_is_not_up_to_date() {
    let mut site = Site::standby();
    let epoch = open(&mut site.state, "v", 101).unwrap().epoch;
    allocate(&mut site.state, "v", epoch, &[0]).unwrap();
    site.step(ReplicatorStep::Commit { at_ms: 0 }).unwrap();
    let confirm = ReplicatorStep::Confirm { point: site.seal().id, at_ms: 0, settings: None };
    set_disk(&mut site.state, 2, DiskState::Dead, Decider::Operator);
    site.step(confirm.clone()).unwrap();
    set_disk(&mut site.state, 3, DiskState::Dead, Decider::Operator);
    assert_refused(site.step(confirm), "has lost data");
}

#[test]
fn an_open_transfer_is_saved_with_the_state() {
    let state = Site::standby().state;
    assert_eq!(serde_json::from_slice::<State>(&serde_json::to_vec(&state).unwrap()).unwrap(), state);
}

#[test]
fn a_superseded_site_keeps_its_initiators_and_accepts_no_new_one() {
    let mut site = Site::primary();
    let allow = |host: &str| {
        let (initiator, random) = (format!("iqn.2026-01.test:{host}"), ChapSecret("random-secret".into()));
        OnVolume {
            name: "v".into(),
            request: Allow { initiator, settings: Default::default(), random, confirms: false },
        }
    };
    for node in 1..=3 {
        let request = node_named(&format!("n{node}"), 100 + node, &[(1000 + node, 100)]);
        register(&mut site.state, &RegisterNode { software: Some(Software::current()), ..request }).unwrap();
    }
    site.state.apply(&EnableFeature { feature: FEATURE_CONFIRMED_READS.into() }).unwrap();
    site.state.apply(&OnVolume { name: "v".into(), request: SetSharing { shared: true } }).unwrap();
    let claim = ClaimForTarget { volume: site.state.apply(&allow("a")).unwrap().id, node: "n1".into(), replaces: None };
    site.state.apply(&OnVolume { name: "v".into(), request: claim }).unwrap();
    let GroupProgress { name, settings, mut state, .. } = site.step(ReplicatorStep::Look).unwrap();
    (state.term, state.is_origin) = (state.term + 1, false);
    let addresses = vec!["127.0.0.1:1".into()];
    let greeting = Greeting { group: site.group, name, settings, addresses, is_new: false, state };
    site.step(ReplicatorStep::Accept { node: "n1".into(), greeting }).unwrap();
    assert_refused(site.state.apply(&allow("b")), "the other site was promoted");
    assert!(site.state.apply(&allow("a")).unwrap().is_served_by_target());
}

#[test]
fn a_standby_with_a_lost_block_is_copied_again_before_a_planned_switch() {
    let mut site = Site::standby();
    enable_findings(&mut site.state);
    let GroupProgress { volumes, settings, .. } = site.step(ReplicatorStep::Commit { at_ms: 0 }).unwrap();
    site.seal();
    let lose_block = |site: &mut Site| {
        let opened = open(&mut site.state, "v", 101).unwrap();
        let flaws = Flaws { lost_version: Some(opened.sealed), damaged: vec![ChunkRange::of(0)], ..Flaws::default() };
        let findings = Findings { volume: opened.id, epoch: opened.epoch, flaws, ..Findings::default() };
        site.state
            .apply(&RecordFindings { findings: vec![(levee_proto::NodeId(1), findings)], is_final: false })
            .unwrap();
    };
    lose_block(&mut site);
    let in_base = vec![volumes[0].key];
    let offer = Offer { point: uuid(8), term: 1, is_final: true, base: Some(uuid(7)), volumes, in_base, settings };
    let begun = site.step(ReplicatorStep::Begin { offer }).unwrap();
    assert!(format!("{begun:?}").contains("is_full: true"));
    site.step(ReplicatorStep::Commit { at_ms: 0 }).unwrap();
    site.seal();
    let promote = on(PromoteGroup { force: false, content: None });
    site.state.clone().apply(&promote).unwrap();
    lose_block(&mut site);
    assert_refused(site.state.apply(&promote), "has unreadable blocks");
}

#[test]
fn only_a_primary_gives_up_its_points_and_only_those_that_the_leader_has_seen() {
    assert_eq!(Site::standby().state.held_points().count(), 0);
    let mut site = Site::primary();
    let deliver = |site: &mut Site| {
        let point = site.take_point().id;
        site.step(ReplicatorStep::Delivered { point, sent_bytes: 0 }).unwrap();
        site.state.held_points().next().unwrap().command
    };
    let (outdated, current) = (deliver(&mut site), deliver(&mut site));
    site.state.apply(&outdated).unwrap();
    assert_eq!(site.step(ReplicatorStep::Take).unwrap().points.len(), 2);
    site.state.apply(&current).unwrap();
    assert_eq!(site.step(ReplicatorStep::Look).unwrap_err().kind, ProblemKind::Fenced);
    let group = site.step(ReplicatorStep::Claim { node: "n1".into() }).unwrap();
    assert!(group.points.is_empty() && group.delivered.is_none());
    deliver(&mut site);
}

#[test]
fn a_standby_shows_the_age_of_its_point_during_a_full_copy() {
    let mut site = Site::standby();
    let GroupProgress { volumes, settings, .. } = site.step(ReplicatorStep::Look).unwrap();
    let offer = Offer { point: uuid(8), term: 1, is_final: false, base: None, volumes, in_base: vec![], settings };
    site.step(ReplicatorStep::Begin { offer }).unwrap();
    assert_eq!(site.state.replication_groups(5000)[0].lag_ms, Some(5000));
}

#[test]
fn an_old_point_is_replaced_unless_the_standby_has_begun_with_it() {
    for (age_ms, has_begun, is_kept) in [(1_000, false, true), (3_600_000, true, true), (3_600_000, false, false)] {
        let mut site = Site::primary();
        let base = site.take_point().id;
        site.step(ReplicatorStep::Delivered { point: base, sent_bytes: 0 }).unwrap();
        let next = site.take_point().id;
        site.state.set_clock(site.state.clock_ms() + age_ms);
        let own = site.step(ReplicatorStep::Claim { node: "n1".into() }).unwrap().state;
        let (points, receiving) = (vec![base], has_begun.then_some(next));
        let peer = SiteState { role: SiteRole::Standby, is_origin: false, points, receiving, ..own };
        let group = site.step(ReplicatorStep::Heard { peer }).unwrap();
        assert_eq!((group.delivered, group.point(next).is_some()), (Some(base), is_kept), "{age_ms} {has_begun}");
        assert_eq!(site.step(ReplicatorStep::Take).is_ok(), !is_kept);
    }
}

fn peer(role: SiteRole, term: u64, replaced_term: Option<u64>) -> SiteState {
    let (points, protocol) = (Vec::new(), Some(2));
    SiteState { role, term, is_origin: false, is_suspended: false, points, receiving: None, protocol, replaced_term }
}

impl Site {
    fn hear(&mut self, peer: SiteState) -> ReplicationGroup {
        self.step(ReplicatorStep::Claim { node: "n1".into() }).unwrap();
        self.step(ReplicatorStep::Heard { peer }).unwrap();
        self.state.replication_group("g", 0).unwrap()
    }
}

#[test]
fn of_two_independent_promotions_neither_wins() {
    for other_term in [2, 4] {
        let mut site = Site::primary();
        site.state.apply(&on(Demote)).unwrap();
        assert_eq!(site.state.apply(&on(PromoteGroup { force: true, content: None })).unwrap().term, 3);
        let met = site.hear(peer(SiteRole::Primary, other_term, Some(1)));
        assert_eq!((met.role, met.is_contested, &met.status[..]), (SiteRole::Primary, true, "two primaries"));
        assert_eq!(site.state.clone().apply(&on(Rejoin)).unwrap().role, SiteRole::Standby);
        let followed = site.hear(peer(SiteRole::Standby, other_term.max(3), Some(1)));
        assert!(followed.role == SiteRole::Primary && !followed.has_two_primaries && followed.term > other_term);
        assert_eq!(site.hear(peer(SiteRole::Primary, 6, Some(followed.term))).role, SiteRole::Superseded);
    }
}

#[test]
fn a_rejoin_ends_the_jobs_of_the_abandoned_history() {
    let mut site = Site::primary();
    let request = BeginJob { id: uuid(1), kind: JobKind::Import, by: "levee".into(), stream: None };
    site.state.apply(&OnVolume { name: "v".into(), request }).unwrap();
    site.hear(peer(SiteRole::Primary, 2, Some(1)));
    site.state.apply(&on(Rejoin)).unwrap();
    assert_eq!(site.state.volume_named("v").unwrap().job, None);
}

#[test]
fn a_standby_takes_the_size_and_the_identity_of_the_primary_and_is_promoted_after_two_confirmations() {
    let mut site = Site::standby();
    let GroupProgress { settings, mut volumes, .. } = site.step(ReplicatorStep::Look).unwrap();
    let identity = DiskIdentity { serial: "root".into(), ..DiskIdentity::legacy(uuid(1), levee_proto::VolumeId(9)) };
    (volumes[0].size, volumes[0].identity) = (GIB / 2, Some(identity.clone()));
    let offer = Offer { point: uuid(8), term: 1, is_final: true, base: None, volumes, in_base: vec![], settings };
    site.step(ReplicatorStep::Begin { offer }).unwrap();
    site.step(ReplicatorStep::Commit { at_ms: 0 }).unwrap();
    site.seal();
    site.step(ReplicatorStep::Delivered { point: uuid(8), sent_bytes: 0 }).unwrap();
    let volume = site.state.volume_named("v").unwrap();
    assert_eq!((volume.size, volume.identity), (GIB / 2, Some(identity.into())));
    let mut check = DemotionCheck::default();
    for _ in 0..2 {
        assert!(!check.is_passed(&site.state, "g"));
        site.step(ReplicatorStep::Confirm { point: uuid(8), at_ms: 0, settings: None }).unwrap();
    }
    assert!(check.is_passed(&site.state, "g") && !DemotionCheck::default().is_passed(&site.state, "g"));
}

#[test]
fn a_difference_is_reported_until_its_volume_is_resynchronized() {
    let mut site = Site::primary();
    let point = site.take_point().id;
    site.step(ReplicatorStep::Delivered { point, sent_bytes: 0 }).unwrap();
    site.state.apply(&on(VerifyGroup)).unwrap();
    let from = site.step(ReplicatorStep::Look).unwrap().verifying.unwrap();
    for _ in 0..2 {
        site.step(ReplicatorStep::Compared { from, to: None, differing_bytes: 4096, problem: None }).unwrap();
    }
    let group = site.state.replication_group("g", 0).unwrap();
    assert_eq!((&group.status[..], group.verification.unwrap().differing_bytes["v"]), ("differs", 4096));
    assert_ne!(site.state.apply(&on(Resync(vec!["v".into()]))).unwrap().status, "differs");
    assert_eq!(site.step(ReplicatorStep::Claim { node: "n1".into() }).unwrap().points, []);
}

#[test]
fn half_an_adopted_volume_is_unusable_until_it_is_rolled_back() {
    let mut site = Site::standby();
    create(&mut site.state, "w", GIB, 3).unwrap();
    let missing = MissingVolume { key: uuid(9), name: "w".into(), reason: "it exists".into(), encrypted: false };
    site.step(ReplicatorStep::Missing { volumes: vec![missing] }).unwrap();
    site.state.apply(&on(AdoptVolumes(vec!["w".into()]))).unwrap();
    assert_eq!(site.state.apply(&on(PromoteGroup { force: true, content: None })).unwrap().volumes, ["v"]);
    site.state.check().unwrap();
    assert_refused(
        site.state.admit_request("w", Operation::Attach),
        "roll it back to its newest snapshot, unshipped-1",
    );
    let mut without = site.state.clone();
    without.apply(&DeleteSnapshot(SnapshotName::parse("w@unshipped-1").unwrap())).unwrap();
    assert_refused(without.admit_request("w", Operation::Attach), "delete it");
    without.apply(&DeleteVolume { name: "w".into() }).unwrap();
    site.state.apply(&Rollback(SnapshotName::parse("w@unshipped-1").unwrap())).unwrap();
    site.state.admit_request("w", Operation::Attach).unwrap();
}

#[test]
fn a_planned_switch_does_not_enlarge_a_volume() {
    let mut site = Site::primary();
    let GroupProgress { name, settings, mut volumes, .. } = site.step(ReplicatorStep::Look).unwrap();
    site.step(ReplicatorStep::Open).unwrap();
    let epoch = open(&mut site.state, "v", 101).unwrap().epoch;
    allocate(&mut site.state, "v", epoch, &[15]).unwrap();
    let state = peer(SiteRole::Primary, 2, Some(1));
    site.hear(state.clone());
    site.state.apply(&on(Rejoin)).unwrap();
    let addresses = vec!["127.0.0.1:1".into()];
    let greeting = Greeting { group: site.group, name, settings, addresses, is_new: false, state };
    site.step(ReplicatorStep::Accept { node: "n1".into(), greeting }).unwrap();
    site.seal();
    volumes[0].size = GIB / 2;
    let offer = Offer { point: uuid(8), term: 2, is_final: true, base: None, volumes, in_base: vec![], settings };
    site.step(ReplicatorStep::Begin { offer }).unwrap();
    site.step(ReplicatorStep::Commit { at_ms: 0 }).unwrap();
    site.seal();
    site.step(ReplicatorStep::Delivered { point: uuid(8), sent_bytes: 0 }).unwrap();
    assert_refused(site.state.apply(&on(PromoteGroup::default())), "because of its snapshot 'unshipped-1'");
}
