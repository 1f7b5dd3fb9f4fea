//! Warnings before a limit of a single disk stalls writes, and the room that reports give to placement.

use super::*;
use crate::observed::free_space::for_placement;
use crate::observed::reports::Demand;

impl Scene {
    pub(super) fn fill(&mut self, node: u32, used: u64, complete_copies: u64, fullest_shard_percent: u8) {
        let disk = &mut self.beats.get_mut(&node).unwrap().disks[0];
        (disk.used, disk.fill) = (used, Some(DiskFill { complete_copies, fullest_shard_percent }));
        self.pass(Duration::from_millis(500));
    }

    /// Allocates chunks of `v` as the leader would, up to `count` in all or the first refusal. Returns how many it has.
    fn allocate(&mut self, count: u32) -> u64 {
        let request = ResizeVolume { size: 1024 * CHUNK_SIZE, allow_shrink: false };
        self.apply(Command::Resize(OnVolume { name: "v".into(), request }));
        for index in 0..count {
            let request = AllocateChunks { epoch: self.report().epoch, indexes: vec![index] };
            let (alive, full) = (self.state.node_ids().collect(), self.observed.full_disks(&self.state));
            let space = Some(for_placement(&self.state, &self.observed, Demand::NewChunks, self.now));
            if self.state.apply(&Placing { name: "v".into(), request, alive, full, space }).is_err() {
                return index.into();
            }
        }
        count.into()
    }

    /// The same with chunks that stay empty, and time for reports in between.
    fn allocate_empty(&mut self, count: u32) -> u64 {
        let mut complete = 0;
        loop {
            (1..=3).for_each(|node| self.fill(node, 0, complete, 0));
            let before = std::mem::replace(&mut complete, self.allocate(count));
            if before == complete {
                return complete;
            }
        }
    }

    fn capacity(&self) -> Vec<(String, W, Severity)> {
        let all = derive(&self.view(), &self.members).into_iter();
        all.filter(|c| c.kind == EventKind::Capacity).map(|c| (c.subject, c.word, c.severity)).collect()
    }
}

#[test]
fn thin_chunks_overcommit_disks_up_to_the_bound_with_warnings_before_it() {
    let mut scene = Scene::well();
    assert_eq!(scene.allocate_empty(120), 120);
    assert_eq!(scene.capacity(), []);
    assert_eq!(scene.allocate_empty(122), 122);
    assert_eq!(scene.capacity(), [("chunks".into(), W::Filling, Severity::Info)]);
    assert_eq!(scene.allocate_empty(149), 149);
    assert_eq!(scene.capacity(), [("chunks".into(), W::Full, Severity::Warning)]);
    assert_eq!(scene.allocate_empty(1000), CHUNKS * 16 * 95 / 100);
}

#[test]
fn a_burst_of_new_chunks_is_placed_before_any_is_reported() {
    let mut scene = Scene::well();
    (1..=3).for_each(|node| scene.fill(node, 0, 0, 0));
    assert_eq!(scene.allocate(100), 100);
    (1..=3).for_each(|node| scene.fill(node, 9 * CHUNK_SIZE, 100, 90));
    assert_eq!(scene.allocate(101), 100, "the free bytes hold no chunk");
    assert_eq!(scene.capacity(), [("chunks".into(), W::Full, Severity::Warning), filling_cluster()]);
}

fn filling_cluster() -> (String, W, Severity) {
    ("cluster".into(), W::Filling, Severity::Info)
}

#[test]
fn repairs_and_moves_count_copies_as_whole_chunks_until_they_are_reported_complete() {
    let mut scene = Scene::well();
    scene.allocate_empty(24);
    (1..=3).for_each(|node| scene.fill(node, 4 * CHUNK_SIZE, 20, 40));
    for demand in [Demand::Move, Demand::Repair] {
        assert_eq!(for_placement(&scene.state, &scene.observed, demand, scene.now).limits[0], (DiskId(1), 25));
    }
}

#[test]
fn a_node_that_is_down_does_not_stop_new_chunks_on_overcommitted_disks() {
    for has_new_leader in [false, true] {
        let mut scene = Scene::well();
        scene.allocate_empty(20);
        scene.beats.remove(&3);
        if has_new_leader {
            scene.observed.enter(u64::MAX, scene.now);
        }
        scene.pass(DOWN * 2);
        for complete in (20..60).step_by(4) {
            (1..=2).for_each(|node| scene.fill(node, 0, complete, 0));
            assert_eq!(scene.allocate(complete as u32 + 4), complete + 4);
        }
    }
}

#[test]
fn disks_without_a_fill_report_are_not_overcommitted_and_warn_too() {
    let mut scene = Scene::well();
    assert_eq!(scene.allocate(1000), CHUNKS);
    assert_eq!(scene.capacity(), [("chunks".into(), W::Full, Severity::Warning)]);
}

#[test]
fn one_disk_or_shard_that_fills_up_is_reported_in_an_empty_cluster() {
    let mut scene = Scene::well();
    scene.fill(2, CHUNK_SIZE, 1, 79);
    assert_eq!(scene.capacity(), []);
    scene.fill(2, CHUNK_SIZE, 1, 80);
    assert_eq!(scene.capacity(), [("disks".into(), W::Filling, Severity::Info)]);
    let space = for_placement(&scene.state, &scene.observed, Demand::NewChunks, scene.now);
    assert_eq!(space.filling, BTreeSet::from([DiskId(2)]));
    scene.fill(2, CHUNK_SIZE, 1, 95);
    assert_eq!(scene.capacity(), [("disks".into(), W::Full, Severity::Warning)]);
    scene.fill(2, u64::MAX, u64::MAX, u8::MAX);
    assert_eq!(scene.allocate(2), 1, "an absurd report counts as a full disk");
}
