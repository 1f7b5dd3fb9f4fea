//! Clones that are told where a chunk of their parent has gone, while no meta server responds.

use crate::cases::{get, pass, put};
use crate::packs::{pack, scenario};
use crate::snapshots::snapshot;
use crate::world::{VOLUME, World};
use levee_proto::VolumeId;
use levee_proto::api::{ChunkInfo, Relocated, RelocatedChunk};

fn parents_chunk(world: &World, clone: VolumeId) -> ChunkInfo {
    world.parent(clone).unwrap().chunks.remove(0)
}

#[test]
fn a_clone_follows_the_newest_place_whatever_the_order_of_the_news() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        let id = world.clone_volume(VOLUME, &snapshot(&world, &gateway).await);
        let (clone, _) = world.attach_volume(id);
        let before = parents_chunk(&world, id).chunk;
        pack(&world, VOLUME, &gateway).await;
        let packed = parents_chunk(&world, id);
        put(&world, &gateway, 0, 2).await;
        pack(&world, VOLUME, &gateway).await;
        world.fail_lookups(true);
        // The last one says that the first chunk was freed.
        for (number, now) in (1..).zip([Some(parents_chunk(&world, id)), Some(packed), None]) {
            let chunks = vec![RelocatedChunk { number, volume: VOLUME, index: 0, before, now }];
            clone.relocate(&Relocated { expired: 0, chunks }.into());
            assert_eq!(get(&world, &clone, 0).await, 1);
        }
    });
}

#[test]
fn a_clone_that_has_missed_the_news_asks_before_it_has_to() {
    scenario(|world, gateway| async move {
        put(&world, &gateway, 0, 1).await;
        let (clone, _) = world.attach_volume(world.clone_volume(VOLUME, &snapshot(&world, &gateway).await));
        clone.relocate(&Relocated::default().into());
        pack(&world, VOLUME, &gateway).await;
        for fails in [true, false] {
            world.fail_lookups(fails);
            clone.relocate(&Relocated { expired: 1, chunks: vec![] }.into());
            pass(&world, 3000).await;
        }
        world.fail_lookups(true);
        assert_eq!(get(&world, &clone, 0).await, 1);
    });
}
