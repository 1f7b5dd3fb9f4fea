//! Nodes that restart with another number of cores.

use crate::cases::{assert_heals, get, pass, put, scenario};
use crate::world::Fate;
use levee_proto::BLOCKS_PER_CHUNK;
use levee_proto::wire::Request;

#[test]
fn a_gateway_waits_until_it_knows_all_cores_of_a_node() {
    scenario(2, |world| async move {
        let blocks = [0, u64::from(BLOCKS_PER_CHUNK)];
        let (first, number) = world.attach();
        for block in blocks {
            put(&world, &first, block, block + 1).await;
        }
        world.cut_off(number);
        world.set_known_cores(1);
        world.rule(|_, _, request| {
            assert!(matches!(request, Request::Fence { .. }), "it relies on a partly fenced disk: {request:?}");
            Fate::Deliver
        });
        let (second, _) = world.attach();
        pass(&world, 5000).await;
        world.no_rule();
        world.set_known_cores(2);
        for block in blocks {
            assert_eq!(get(&world, &second, block).await, block + 1);
        }
        assert_heals(&world, &second).await;
    });
}
