//! Chunks whose remaining copies are too few or damaged, and an operator who accepts the loss.

use crate::cases::{N1, N2, N3, assert_heals, content, get, healthy, is_write, pass, put, put_later, scenario, told};
use crate::world::{Fate, TestGateway, VOLUME, World};
use levee_core::gateway::Options;
use levee_proto::api::{DiskState, OpenedVolume};
use levee_proto::wire::Request;
use levee_proto::{BLOCK_SIZE, DiskId, Geometry, NodeId};
use std::cell::Cell;
use std::rc::Rc;

fn attach_salvaged(world: &World, given_up: &[NodeId]) -> (TestGateway, u64) {
    let disks = given_up.iter().map(|node| DiskId(node.0)).collect();
    world.attach_with(OpenedVolume { salvage: Some(disks), ..world.opened(VOLUME) }, Options::default())
}

/// Damages the node's stored pages. It does not know yet.
async fn rot_page(world: &World, node: NodeId) {
    world.store_index(node).await;
    pass(world, 100).await;
    world.damage_index(node).await;
}

async fn lose_page(world: &World, node: NodeId) {
    rot_page(world, node).await;
    world.load_index(node).await;
}

fn lose_for_good(world: &World, node: NodeId) {
    world.kill(node);
    world.set_disk(node, DiskState::Dead);
}

async fn assert_blocked(world: &World, (gateway, number): (TestGateway, u64)) {
    pass(world, 10_000).await;
    assert!(gateway.report().degraded.iter().any(|chunk| chunk.index == 0 && !chunk.served));
    world.cut_off(number);
}

/// Writes enough blocks to all copies that their page is stored by itself.
async fn written(world: &World) -> (TestGateway, u64) {
    let (gateway, number) = world.attach();
    for block in 0..16 {
        put(world, &gateway, block, 10 + block).await;
    }
    pass(world, 3000).await;
    (gateway, number)
}

#[test]
fn one_survivor_is_served_and_copied_and_a_lost_node_that_returns_changes_nothing() {
    told(5, 5, 2, |world| async move {
        let (gateway, number) = written(&world).await;
        let [survivor, first, second] = world.members(0)[..] else { panic!() };
        world.kill(survivor);
        put(&world, &gateway, 1, 91).await;
        world.cut_off(number);
        [first, second].into_iter().for_each(|node| lose_for_good(&world, node));
        world.start(survivor).await;
        assert_blocked(&world, world.attach()).await;
        assert_blocked(&world, attach_salvaged(&world, &[first])).await;

        let (gateway, number) = attach_salvaged(&world, &[first, second]);
        assert_eq!([get(&world, &gateway, 0).await, get(&world, &gateway, 1).await], [10, 11]);
        put(&world, &gateway, 0, 90).await;
        pass(&world, 10_000).await;
        world.cut_off(number);
        world.kill(survivor);
        for node in [first, second] {
            world.start(node).await;
            world.set_disk(node, DiskState::InService);
        }
        let (gateway, _) = world.attach();
        assert_eq!([get(&world, &gateway, 0).await, get(&world, &gateway, 1).await], [90, 11]);
    });
}

/// Block 1 is overwritten on nodes 2 and 3, in an epoch that node 1 has not adopted. Then node 2 loses that page.
async fn one_stale_and_one_damaged(world: &World) {
    world.cut_off(written(world).await.1);
    world.kill(N1);
    let (gateway, number) = world.attach();
    put(world, &gateway, 1, 91).await;
    world.cut_off(number);
    world.start(N1).await;
    lose_page(world, N2).await;
}

#[test]
fn a_damaged_copy_is_merged_with_a_stale_one_only_with_consent() {
    scenario(2, |world| async move {
        one_stale_and_one_damaged(&world).await;
        lose_for_good(&world, N3);
        assert_blocked(&world, world.attach()).await;
        assert_eq!(world.damaged_replicas(N2), 1);
        let (gateway, _) = attach_salvaged(&world, &[N3]);
        assert_eq!([get(&world, &gateway, 0).await, get(&world, &gateway, 1).await], [10, 11]);
        assert_eq!(world.damaged_replicas(N2), 0);
        world.start(N3).await;
        gateway.evacuate(world.set_disk(N3, DiskState::InService));
        healthy(&world, &gateway).await;
        assert_heals(&world, &gateway).await;
    });
}

/// Node 3 has the only complete copy, and returns late.
fn assert_awaited(state: DiskState, given_up: &'static [NodeId]) {
    scenario(2, |world| async move {
        one_stale_and_one_damaged(&world).await;
        world.kill(N3);
        world.set_disk(N3, state);
        let (gateway, _) = attach_salvaged(&world, given_up);
        pass(&world, 10_000).await;
        world.start(N3).await;
        gateway.evacuate(world.set_disk(N3, DiskState::InService));
        assert_eq!(get(&world, &gateway, 1).await, 91);
    });
}

#[test]
fn a_copy_that_may_return_is_waited_for() {
    assert_awaited(DiskState::InService, &[]);
    assert_awaited(DiskState::InService, &[N3]);
}

#[test]
fn a_dead_disk_that_the_consent_does_not_name_is_waited_for() {
    assert_awaited(DiskState::Dead, &[]);
}

/// The first page is damaged on nodes 2 and 3, which have not noticed.
async fn rotten_on_two(world: &World) {
    world.page_index(N3).await;
    world.cut_off(written(world).await.1);
    rot_page(world, N2).await;
    rot_page(world, N3).await;
}

/// Blocks in three pages of the first chunk, each with its stamp and the only node that has it after [`scattered`].
fn scattered_blocks() -> [(u64, u64, NodeId); 3] {
    let at = |offset| Geometry::default().address(0, offset) / BLOCK_SIZE as u64;
    [(0, 10, N1), (at(32 << 20), 92, N2), (at(48 << 20), 93, N3)]
}

/// Node 1 is behind, and nodes 2 and 3 have lost the first page.
async fn scattered(world: &World) {
    rotten_on_two(world).await;
    let (gateway, number) = world.attach();
    pass(world, 100).await;
    for (block, stamp, holder) in scattered_blocks().into_iter().skip(1) {
        world.rule(move |_, node, r| if is_write(r) && node != holder { Fate::Hold } else { Fate::Deliver });
        put_later(world, &gateway, block, content(stamp));
        pass(world, 50).await;
    }
    world.cut_off(number);
    world.no_rule();
    world.load_index(N2).await;
    world.load_index(N3).await;
    assert_eq!([N1, N2, N3].map(|node| world.damaged_replicas(node) > 0), [false, true, true]);
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    GatewayCrashes,
    NodeIsAway,
    LinkBreaks,
}

/// Injects the fault at a salvage's request of this number. Returns whether it sent so many.
fn salvage_with(fault: Fault, step: u32) -> bool {
    let victim = Rc::new(Cell::new(None));
    let hit = victim.clone();
    scenario(2, |world| async move {
        scattered(&world).await;
        let (sent, away) = (Cell::new(0), hit.clone());
        world.rule(move |_, node, request| {
            use Request::{Adopt, List, Read, Repair};
            let is_step = matches!(request, List { .. } | Read { .. } | Repair { .. } | Adopt { .. });
            let is_due = is_step && sent.replace(sent.get() + 1) == step;
            away.set(away.get().or(is_due.then_some(node)));
            match fault {
                Fault::GatewayCrashes if away.get().is_some() => Fate::Hold,
                Fault::NodeIsAway if away.get() == Some(node) => Fate::Lose,
                Fault::LinkBreaks if is_due => Fate::LoseAnswer,
                _ => Fate::Deliver,
            }
        });
        let (_, number) = attach_salvaged(&world, &[]);
        pass(&world, 1000).await;
        world.cut_off(number);
        world.no_rule();
        // The consent has ended. Whatever an ordinary takeover decides must be complete, too.
        for consent in [false, true] {
            let (_, number) = if consent { attach_salvaged(&world, &[]) } else { world.attach() };
            pass(&world, 1000).await;
            world.cut_off(number);
        }
        let (gateway, _) = world.attach();
        for (block, stamp, _) in scattered_blocks() {
            assert_eq!(get(&world, &gateway, block).await, stamp, "{fault:?} at step {step}");
        }
        healthy(&world, &gateway).await;
    });
    victim.get().is_some()
}

#[test]
fn a_salvage_that_is_interrupted_at_any_step_loses_nothing() {
    for fault in [Fault::GatewayCrashes, Fault::NodeIsAway, Fault::LinkBreaks] {
        let steps = (0..).take_while(|step| salvage_with(fault, *step)).count();
        assert!(steps >= 9, "three listings, repairs and adoptions: {steps}");
    }
}

#[test]
fn damage_that_no_node_has_noticed_yet_is_found_while_the_consent_lasts() {
    scenario(2, |world| async move {
        rotten_on_two(&world).await;
        let (_, number) = attach_salvaged(&world, &[]);
        pass(&world, 1000).await;
        world.cut_off(number);
        world.load_index(N2).await;
        world.load_index(N3).await;
        let (gateway, _) = world.attach();
        assert_eq!(get(&world, &gateway, 0).await, 10);
    });
}
