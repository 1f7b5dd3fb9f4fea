//! What the gateway reports while the replicas of new chunks are being created.

use crate::cases::{N2, N3, content, pass, put, put_later};
use crate::snapshots::{scenario, until};
use crate::world::{Fate, TestGateway, World};
use levee_proto::NodeId;
use levee_proto::wire::{Request, Status};

/// Whether the report counts chunks as blocked, and as short of copies.
fn alarms(gateway: &TestGateway) -> (bool, bool) {
    let report = gateway.report();
    let (is_blocked, is_short) = (report.health.waiting > report.health.new, report.health.short > 0);
    assert_eq!(!report.degraded.is_empty(), is_blocked || is_short, "{report:?}");
    (is_blocked, is_short)
}

fn creations_at(world: &World, nodes: &'static [NodeId], fate: fn() -> Fate) {
    world.rule(move |_, node, request| match request {
        Request::Create { .. } if nodes.contains(&node) => fate(),
        _ => Fate::Deliver,
    });
}

#[test]
fn replicas_that_are_created_one_after_another_raise_no_alarm() {
    for slow in [&[N3][..], &[N2, N3]] {
        scenario(|world| async move {
            let (gateway, _) = world.attach();
            creations_at(&world, slow, || Fate::Slow(40));
            let written = put_later(&world, &gateway, 0, content(1));
            while !written.get() || !gateway.health().is_whole() {
                assert_eq!(alarms(&gateway), (false, false), "{slow:?}");
                pass(&world, 1).await;
            }
        });
    }
}

#[test]
fn a_new_chunk_is_short_as_soon_as_a_write_misses_a_replica() {
    scenario(|world| async move {
        let (gateway, _) = world.attach();
        creations_at(&world, &[N3], || Fate::Slow(800));
        put(&world, &gateway, 0, 1).await;
        assert_eq!(gateway.report().health.short, 1, "the other new chunks are empty");
    });
}

#[test]
fn a_new_chunk_is_blocked_at_once_if_its_nodes_are_down() {
    scenario(|world| async move {
        let (gateway, _) = world.attach();
        [N2, N3].into_iter().for_each(|node| world.kill(node));
        put_later(&world, &gateway, 0, content(1));
        pass(&world, 200).await;
        assert_eq!(alarms(&gateway), (true, false));
    });
}

#[test]
fn a_new_chunk_is_blocked_in_the_end_if_its_replicas_are_not_created() {
    for fate in [|| Fate::Hold, || Fate::Refuse(Status::Full)] {
        scenario(|world| async move {
            let (gateway, _) = world.attach();
            creations_at(&world, &[N2, N3], fate);
            put_later(&world, &gateway, 0, content(1));
            until(&world, "the alarm", || alarms(&gateway) == (true, false)).await;
        });
    }
}
