//! Differences and pruning skip chunks that were not written, and only those.

use crate::cases::{N1, N2, N3, put, within};
use crate::snapshots::{scenario, snapshot, until};
use crate::world::{TestGateway, VOLUME, World};
use levee_proto::{BLOCK_SIZE, View};

async fn changed_blocks(world: &World, gateway: &TestGateway, from: &View, to: &View) -> Vec<u64> {
    let ranges = within(world, "the difference", gateway.changed(0, from, to)).await.unwrap();
    ranges.into_iter().flat_map(|range| range.step_by(BLOCK_SIZE)).map(|at| at / BLOCK_SIZE as u64).collect()
}

async fn delete(world: &World, gateway: &TestGateway, view: &View) {
    gateway.set_versions(world.delete_snapshot(VOLUME, view)).unwrap();
    until(world, "pruning", || !world.versions(VOLUME).prune).await;
}

#[test]
fn a_difference_asks_only_for_written_chunks() {
    scenario(|world| async move {
        let (gateway, _) = world.attach();
        put(&world, &gateway, 1, 1).await;
        let first = snapshot(&world, &gateway).await;
        put(&world, &gateway, 2, 2).await;
        let second = snapshot(&world, &gateway).await;
        assert_eq!(changed_blocks(&world, &gateway, &first, &second).await, [2]);

        let (gateway, _) = world.attach();
        assert_eq!(changed_blocks(&world, &gateway, &first, &second).await, [2], "written by the former gateway");
        let third = snapshot(&world, &gateway).await;
        let fourth = snapshot(&world, &gateway).await;
        [N1, N2, N3].into_iter().for_each(|node| world.kill(node));
        assert_eq!(changed_blocks(&world, &gateway, &third, &fourth).await, [0; 0]);
    });
}

#[test]
fn an_unwritten_chunk_is_pruned_only_when_one_of_its_readers_goes() {
    scenario(|world| async move {
        let (gateway, _) = world.attach();
        put(&world, &gateway, 1, 1).await;
        let old = snapshot(&world, &gateway).await;
        put(&world, &gateway, 1, 2).await;
        let mut later = vec![];
        for _ in 0..3 {
            later.push(snapshot(&world, &gateway).await);
        }
        delete(&world, &gateway, &later[0]).await;
        assert_eq!(world.used_blocks(N1), 2);
        delete(&world, &gateway, &old).await;
        assert_eq!(world.used_blocks(N1), 1);

        // Pruning the chunk would need all of its copies.
        world.kill(N3);
        delete(&world, &gateway, &later[1]).await;
    });
}
