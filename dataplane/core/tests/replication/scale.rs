//! The work of each operation, in steps and requests, on two volumes of which one has ten times as many chunks.

use crate::cases::{N1, N2, N3, get, pass, put};
use crate::packs::POLICY;
use crate::snapshots::snapshot;
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_core::gateway::Options;
use levee_core::ports::Runtime;
use levee_core::probe;
use levee_proto::api::{ColdPolicy, DiskState};
use levee_proto::wire::Request;
use levee_proto::{BLOCK_SIZE, CHUNK_SIZE, Epoch, View};
use levee_testing::TestRuntime;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// Chunks of the smaller volume.
const CHUNKS: u64 = 400;
/// How much more work the larger one may take: if all chunks are concerned, and if a fixed number is.
const LINEAR: f64 = 12.0;
const FIXED: f64 = 1.5;

struct Rig {
    world: World,
    gateway: TestGateway,
    chunks: u64,
    requests: Rc<Cell<u64>>,
    /// The counts when the measurement began.
    start: Cell<[u64; 2]>,
}

impl Rig {
    /// All chunks are allocated, and served with all their copies.
    async fn new(rt: &TestRuntime, nodes: u32, chunks: u64) -> Rig {
        let world = World::with_disks(rt, 1, nodes, 2, 1 << 30).await;
        world.enlarge(chunks * CHUNK_SIZE);
        let (first, _) = world.attach();
        put(&world, &first, 0, 7).await;
        world.allocate_all(Epoch(1)).await;
        first.stop("killed");
        let rig = Rig { gateway: world.attach().0, world, chunks, requests: Rc::default(), start: Cell::default() };
        rig.count_requests(|_, _| Fate::Deliver);
        rig.until_whole().await;
        rig.begin();
        rig
    }

    fn count_requests(&self, fate: impl Fn(levee_proto::NodeId, &Request) -> Fate + 'static) {
        let requests = self.requests.clone();
        self.world.rule(move |_, node, request| {
            requests.set(requests.get() + 1);
            fate(node, request)
        });
    }

    fn counts(&self) -> [u64; 2] {
        [probe::steps(), self.requests.get()]
    }

    /// What was done so far does not count.
    fn begin(&self) {
        self.gateway.report();
        self.start.set(self.counts());
    }

    fn reattach(&mut self) {
        self.gateway.stop("killed");
        self.gateway = self.world.attach().0;
    }

    /// Waits, and reports as a daemon does.
    async fn until(&self, is_done: impl Fn() -> bool) {
        let end = self.world.rt().now() + Duration::from_secs(3600);
        while !is_done() {
            assert!(self.world.rt().now() < end, "{:?}", self.gateway.health());
            self.gateway.report();
            self.gateway.hot_chunks();
            pass(&self.world, 100).await;
        }
    }

    async fn until_whole(&self) {
        self.until(|| u64::from(self.gateway.health().healthy) == self.chunks && self.gateway.leaving_replicas() == 0)
            .await;
    }

    async fn rest(&self, seconds: u64) {
        let end = self.world.rt().now() + Duration::from_secs(seconds);
        self.until(|| self.world.rt().now() >= end).await;
    }

    /// Packs one chunk in every `step`.
    async fn pack(&mut self, step: usize) {
        self.gateway.stop("killed");
        let options = Options { min_pack_blocks: 1, ..Options::default() };
        self.gateway = self.world.attach_with(self.world.opened(VOLUME), options).0;
        for index in (0..self.chunks).step_by(step) {
            put(&self.world, &self.gateway, index * CHUNK_SIZE / BLOCK_SIZE as u64, 8).await;
        }
        self.until_whole().await;
        self.begin();
        self.world.set_cold(VOLUME, &self.gateway, ColdPolicy { hot_bytes: 1 << 30, ..POLICY }, true);
        self.until(|| self.world.versions(VOLUME).cold.is_some_and(|cold| !cold.pass)).await;
        assert!(self.world.pack_of(VOLUME).is_some());
    }

    async fn difference(&self, from: &View) -> usize {
        let (to, mut count) = (self.gateway.head_view(), 0);
        for group in self.gateway.differing_groups(from, &to) {
            count += self.gateway.changed(group, from, &to).await.unwrap().len();
        }
        count
    }

    /// Loses a node, and has the gateway notice.
    async fn lose_a_node(&self) {
        self.world.kill(N3);
        self.until(|| u64::from(self.gateway.health().degraded) >= self.chunks / 2).await;
    }
}

fn assert_grows_at_most(limit: f64, nodes: u32, operation: impl AsyncFn(&mut Rig)) {
    let [small, large] = [CHUNKS, 10 * CHUNKS].map(|chunks| {
        let rt = TestRuntime::new(1);
        let work = rt.block_on(async {
            let mut rig = Rig::new(&rt, nodes, chunks).await;
            operation(&mut rig).await;
            let (start, end) = (rig.start.get(), rig.counts());
            rig.gateway.stop("the test ends");
            [end[0] - start[0], end[1] - start[1]]
        });
        rt.abort_all();
        work
    });
    println!("steps and requests: {small:?}, then {large:?}");
    assert!(small[0] > 0 || !probe::MUTABLE);
    assert!(small.iter().zip(large).all(|(small, large)| large as f64 <= *small as f64 * limit));
}

#[test]
fn a_takeover_is_linear() {
    assert_grows_at_most(LINEAR, 3, async |rig| {
        rig.reattach();
        rig.until_whole().await;
    });
}

#[test]
fn a_migration_is_linear() {
    assert_grows_at_most(LINEAR, 3, async |rig| {
        let target = rig.world.attach().0;
        let source = std::mem::replace(&mut rig.gateway, target);
        assert_eq!(get(&rig.world, &rig.gateway, 0).await, 7);
        rig.gateway.ready().await.unwrap();
        assert_eq!(u64::from(rig.gateway.health().healthy), rig.chunks);
        rig.until(|| source.stopped().is_some()).await;
    });
}

#[test]
fn a_difference_after_a_takeover_is_linear() {
    assert_grows_at_most(LINEAR, 3, async |rig| {
        let view = snapshot(&rig.world, &rig.gateway).await;
        put(&rig.world, &rig.gateway, 0, 8).await;
        rig.reattach();
        rig.until_whole().await;
        rig.begin();
        assert_eq!(rig.difference(&view).await, 1);
    });
}

#[test]
fn a_small_difference_costs_the_same() {
    assert_grows_at_most(FIXED, 3, async |rig| {
        let view = snapshot(&rig.world, &rig.gateway).await;
        put(&rig.world, &rig.gateway, 0, 8).await;
        rig.rest(70).await;
        rig.begin();
        assert_eq!(rig.difference(&view).await, 1);
    });
}

#[test]
fn packing_is_linear() {
    assert_grows_at_most(LINEAR, 4, async |rig| rig.pack(20).await);
}

#[test]
fn a_guest_on_few_packs_costs_the_same() {
    assert_grows_at_most(FIXED, 4, async |rig| {
        rig.pack(20).await;
        rig.rest(30).await;
        rig.begin();
        for stamp in 0..100 {
            put(&rig.world, &rig.gateway, 1, stamp).await;
            assert_eq!(get(&rig.world, &rig.gateway, 0).await, 8);
            rig.rest(1).await;
        }
    });
}

#[test]
fn moving_a_few_copies_costs_the_same() {
    assert_grows_at_most(FIXED, 4, async |rig| {
        for index in 0..20 {
            let members = rig.world.members(index);
            let to = rig.world.nodes().into_iter().find(|node| !members.contains(node)).unwrap();
            rig.gateway.move_replicas(rig.world.move_copy(index, members[0], to));
            rig.until(|| !rig.world.members(index).contains(&members[0])).await;
        }
    });
}

#[test]
fn the_restart_of_a_node_is_linear() {
    assert_grows_at_most(LINEAR, 3, async |rig| {
        rig.lose_a_node().await;
        rig.world.start(N3).await;
        rig.until_whole().await;
    });
}

#[test]
fn a_snapshot_and_its_deletion_are_linear() {
    assert_grows_at_most(LINEAR, 3, async |rig| {
        let view = snapshot(&rig.world, &rig.gateway).await;
        put(&rig.world, &rig.gateway, 0, 8).await;
        rig.gateway.set_versions(rig.world.delete_snapshot(VOLUME, &view)).unwrap();
        rig.until(|| !rig.world.versions(VOLUME).prune).await;
    });
}

#[test]
fn the_repair_of_a_dead_disk_is_linear() {
    assert_grows_at_most(LINEAR, 4, async |rig| {
        snapshot(&rig.world, &rig.gateway).await;
        rig.begin();
        rig.lose_a_node().await;
        rig.gateway.evacuate(rig.world.set_disk(N3, DiskState::Dead));
        rig.until_whole().await;
    });
}

#[test]
fn draining_a_disk_is_linear() {
    assert_grows_at_most(LINEAR, 4, async |rig| {
        rig.gateway.evacuate(rig.world.set_disk(N3, DiskState::Draining));
        rig.until_whole().await;
    });
}

#[test]
fn a_scrub_is_linear() {
    assert_grows_at_most(LINEAR, 3, async |rig| assert_eq!(rig.gateway.scrub(|_, _| {}).await.unwrap().bad, 0));
}

#[test]
fn a_guest_on_few_chunks_costs_the_same() {
    assert_grows_at_most(FIXED, 3, async |rig| {
        snapshot(&rig.world, &rig.gateway).await;
        rig.rest(5).await;
        rig.begin();
        for stamp in 0..100 {
            put(&rig.world, &rig.gateway, 1, stamp).await;
            rig.gateway.discard(0, BLOCK_SIZE as u64).await.unwrap();
            rig.rest(1).await;
        }
    });
}

#[test]
fn idling_costs_the_same() {
    assert_grows_at_most(FIXED, 3, async |rig| rig.rest(100).await);
}

#[test]
fn waiting_for_a_node_costs_the_same() {
    assert_grows_at_most(FIXED, 3, async |rig| {
        rig.lose_a_node().await;
        rig.begin();
        rig.rest(100).await;
    });
}

fn with_large_volume(test: impl AsyncFnOnce(&mut Rig)) {
    let rt = TestRuntime::new(1);
    rt.block_on(async { test(&mut Rig::new(&rt, 3, 10 * CHUNKS).await).await });
    rt.abort_all();
}

#[test]
fn a_takeover_serves_the_chunk_of_a_request_first() {
    with_large_volume(async |rig| {
        rig.count_requests(|_, request| match request {
            Request::Adopt { .. } => Fate::Slow(100),
            _ => Fate::Deliver,
        });
        rig.reattach();
        assert_eq!(get(&rig.world, &rig.gateway, rig.chunks * CHUNK_SIZE / BLOCK_SIZE as u64 - 1).await, 0);
        assert!(u64::from(rig.gateway.health().waiting) > rig.chunks / 4);
    });
}

#[test]
fn a_large_volume_is_usable_before_it_is_ready() {
    let rt = TestRuntime::new(1);
    rt.block_on(async {
        let mut rig = Rig::new(&rt, 3, 20 * CHUNKS).await;
        rig.reattach();
        rig.gateway.usable().await.unwrap();
        assert!(!rig.gateway.is_ready() && rig.gateway.health().healthy > 0);
    });
    rt.abort_all();
}

#[test]
fn a_takeover_waits_for_fences_that_make_progress() {
    with_large_volume(async |rig| {
        rig.count_requests(|node, request| match request {
            Request::Replicas { .. } if node == N2 => Fate::Slow(200),
            Request::Replicas { .. } if node == N1 => Fate::Slow(100),
            _ => Fate::Deliver,
        });
        rig.world.set_page(100);
        rig.reattach();
        rig.gateway.ready().await.unwrap();
        assert_eq!(u64::from(rig.gateway.health().healthy), rig.chunks);
    });
}

#[test]
fn a_copy_that_has_missed_the_takeover_is_compared_only_where_it_differs() {
    with_large_volume(async |rig| {
        rig.lose_a_node().await;
        put(&rig.world, &rig.gateway, 0, 8).await;
        rig.reattach();
        put(&rig.world, &rig.gateway, 256, 9).await;
        rig.gateway.ready().await.unwrap();
        let before = rig.requests.get();
        rig.world.start(N3).await;
        rig.until_whole().await;
        assert!(rig.requests.get() - before < 100, "{} requests", rig.requests.get() - before);
        let report = rig.gateway.verify(Duration::from_secs(60), |_| {}).await.unwrap();
        assert_eq!(report.mismatches, []);
    });
}

#[test]
fn only_requested_chunks_go_on_without_a_disk_that_is_being_opened() {
    with_large_volume(async |rig| {
        rig.world.kill(N3);
        rig.world.set_opening(Some(N3));
        rig.reattach();
        rig.gateway.usable().await.unwrap();
        put(&rig.world, &rig.gateway, 0, 8).await;
        rig.rest(60).await;
        assert_eq!((rig.gateway.health().degraded, rig.gateway.is_ready()), (1, false));
        rig.world.start(N3).await;
        rig.world.set_opening(None);
        rig.gateway.ready().await.unwrap();
        assert!(rig.gateway.health().degraded <= 1);
        rig.until_whole().await;
    });
}

#[test]
fn a_snapshot_does_not_have_all_chunks_examined_at_once() {
    with_large_volume(async |rig| {
        rig.gateway.set_versions(rig.world.begin_snapshot(VOLUME).0).unwrap();
        rig.gateway.report();
        assert!(probe::steps() - rig.start.get()[0] < rig.chunks / 2);
    });
}
