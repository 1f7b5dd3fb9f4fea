//! What bulk writers may take.

use super::*;
use crate::limits::GRANT_LIFE;
use crate::observed::bulk::{self, Bulk};
use levee_meta_state::EnableFeature;

const PERCENT: u64 = CHUNKS * CHUNK_SIZE / 100;
const V: VolumeId = VolumeId(1);

impl Scene {
    fn use_up(&mut self, percents: [u8; 3]) {
        (1..).zip(percents).for_each(|(node, percent)| self.fill(node, PERCENT * u64::from(percent), 1, percent));
    }

    /// In percent of a disk.
    fn fits(&self, bytes: u64, freed: u64, copies: u8) -> bool {
        let write = BulkWrite { bytes: bytes * PERCENT, freed: freed * PERCENT, copies, ..BulkWrite::default() };
        bulk::check(&self.state, &self.observed, &write, self.now).is_ok()
    }

    fn grant(&mut self, percent: u64, replaces: bool) -> u64 {
        let request = SpaceRequest { bytes: percent * PERCENT, replaces };
        bulk::grant(&self.state, &mut self.observed, V, request, self.now) / PERCENT
    }
}

#[test]
fn every_limit_leaves_space_to_guests() {
    let mut scene = Scene::well();
    let mut limits = |warn, full| {
        scene.state.apply(&ChangeLimits { warn: Some(warn), full: Some(full), over_provision: None }).unwrap();
        [Bulk::Optional, Bulk::Growing, Bulk::Replacing].map(|kind| bulk::limit_percent(&scene.state, kind))
    };
    assert_eq!(limits(Limit::Percent(80), Limit::Percent(95)), [80, 90, 95]);
    assert_eq!(limits(Limit::Percent(50), Limit::Percent(50)), [45, 45, 50]);
    assert_eq!(limits(Limit::None, Limit::None), [90, 90, 95]);
}

#[test]
fn a_write_is_refused_unless_all_its_copies_fit() {
    let mut scene = Scene::well();
    scene.use_up([10, 50, 70]);
    assert_eq!([20, 21].map(|bytes| scene.fits(bytes, 0, 3)), [true, false]);
    assert_eq!([60, 61].map(|bytes| scene.fits(bytes, 0, 2)), [true, false]);
    assert_eq!([140, 141].map(|bytes| scene.fits(bytes, 0, 1)), [true, false]);
    assert_eq!([25, 26].map(|bytes| scene.fits(bytes, bytes, 3)), [true, false], "it gives the space back");
    scene.beats.remove(&3);
    scene.pass(DOWN * 2);
    assert_eq!([40, 41].map(|bytes| scene.fits(bytes, 0, 3)), [true, false], "a node that is down stops nothing");
}

#[test]
fn the_smallest_rack_decides() {
    let mut scene = Scene::well();
    for (node, rack) in [(1, "a"), (2, "a"), (3, "b")] {
        scene.apply(RegisterNode { rack: Some(rack.into()), ..registration(node, node.into()) }.into());
    }
    scene.use_up([0, 0, 70]);
    assert_eq!([20, 21].map(|bytes| scene.fits(bytes, 0, 2)), [true, false]);
}

#[test]
fn writers_share_the_room_before_reports_show_their_data() {
    let mut scene = Scene::well();
    scene.use_up([60; 3]);
    assert_eq!([20; 3].map(|percent| scene.grant(percent, false)), [20, 10, 0]);
    assert_eq!(scene.found(), [], "that is no pause");
    scene.pass(GRANT_LIFE);
    assert_eq!(scene.grant(20, false), 20);
}

#[test]
fn one_full_shard_of_the_volume_pauses_its_writer_until_there_is_room() {
    let mut scene = Scene::well();
    scene.fill(2, PERCENT, 1, 90);
    assert_eq!([scene.grant(2, false), scene.grant(2, false)], [0, 0]);
    assert!(scene.found().contains(&(EventKind::Capacity, W::Waiting, Severity::Warning)));
    let closed = [Bulk::Optional, Bulk::Growing].map(|kind| bulk::closed_disks(&scene.state, &scene.observed, kind));
    assert_eq!(closed, [[DiskId(2)].into(), [].into()], "a rebalance may even out its shards");
    assert_eq!(scene.grant(9, true), 5);
    scene.fill(2, PERCENT, 1, 50);
    assert_eq!((scene.grant(2, false), scene.found()), (2, vec![]));
}

#[test]
fn a_new_leader_grants_nothing_before_the_reports() {
    let mut scene = Scene::well();
    scene.observed.enter(2, scene.now);
    assert_eq!(scene.grant(2, false), 0);
    scene.use_up([0; 3]);
    assert_eq!(scene.grant(2, false), 2);
}

#[test]
fn gateways_get_grants_once_the_feature_is_enabled() {
    let mut scene = Scene::well();
    let grants = |scene: &mut Scene| bulk::gateway_grants(&scene.state, &mut scene.observed, NodeId(1), scene.now);
    assert_eq!(grants(&mut scene), None);
    for node in 1..=3 {
        scene.apply(RegisterNode { software: Some(Software::current()), ..registration(node, node.into()) }.into());
    }
    scene.apply(EnableFeature { feature: FEATURE_SPACE_GRANTS.into() }.into());
    let restore = RestoreSource { repository: "/r".into(), id: Uuid::nil(), content: "0".repeat(64), size: CHUNK_SIZE };
    let clones = CreateClones::new(SnapshotName::parse("b@s").unwrap(), Family::single("c"));
    scene.state.apply(&CreateClones { restore: Some(restore), ..clones }).unwrap();
    let volume = scene.state.volume_named("c").unwrap().parent.unwrap().id;
    let report = VolumeReport { versions_progress: 1, ..VolumeReport::new(volume, Epoch(1), ServeState::Serving) };
    scene.beats.get_mut(&1).unwrap().volumes.push(report);
    for (used, bytes) in [(50, 10 * PERCENT), (90, 0)] {
        scene.use_up([used; 3]);
        assert_eq!(grants(&mut scene), Some(vec![SpaceGrant { volume, bytes }]));
    }
}

#[test]
fn a_move_ends_when_its_target_reaches_the_limit() {
    let mut scene = Scene::well();
    register(&mut scene.state, 4, 4);
    scene.beats.insert(4, beat(4));
    let place = scene.state.volume(V).unwrap().chunks[&0].replicas[0];
    let one = PlannedMove { volume: V, index: 0, replica: place.replica, from: place.disk, to: DiskId(4), bytes: 1 };
    scene.state.apply(&StartRebalance { goal: RebalanceGoal::default(), moves: vec![one] }).unwrap();
    for (used, is_skipped) in [(89, false), (91, true)] {
        scene.fill(4, used * PERCENT, 0, 0);
        let mut commands = Vec::new();
        crate::work::stalled_moves::Moves::default().watch(&scene.view(), &mut commands);
        assert_eq!(matches!(commands[..], [Command::SkipMoves(_)]), is_skipped, "{used} %");
    }
}
