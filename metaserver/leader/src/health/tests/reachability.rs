//! Firewalls that block one direction of the data network.

use super::*;

/// The nodes that may get copies of the volume on node 1, and the nodes that count as partitioned.
fn judge(nodes: u32, is_blocked: fn(u32, u32) -> bool) -> (Vec<u32>, Vec<u32>) {
    let mut scene = Scene::well();
    (4..=nodes).for_each(|node| register(&mut scene.state, node, node.into()));
    for from in 1..=nodes {
        let link = |to| LinkReport { node: NodeId(to), up: !is_blocked(from, to), latency_us: 1, rdma: false };
        scene.beats.entry(from).or_insert(beat(from)).links = (1..=nodes).filter(|to| *to != from).map(link).collect();
    }
    scene.pass(LINK_PATIENCE + DOWN);
    let Scene { state, mut observed, now, .. } = scene;
    let partitioned = observed.look(now).iter().map(|node| node.0).collect();
    let usable = observed.reachable(observed.alive(&state, now), &state, state.volume(VolumeId(1)).unwrap(), now);
    (usable.iter().map(|node| node.0).collect(), partitioned)
}

#[test]
fn nodes_with_a_blocked_port_get_no_copies() {
    assert_eq!(judge(5, |_, to| to > 3), (vec![1, 2, 3], vec![4, 5]));
    assert_eq!(judge(7, |_, to| to > 3), (vec![1, 2, 3], vec![4, 5, 6, 7]), "even if they are the majority");
    assert_eq!(judge(4, |_, to| to == 1), (vec![2, 3, 4], vec![1]), "nor does the gateway's own node");
    assert_eq!(judge(3, |_, to| to < 3), (vec![1, 3], vec![1, 2]), "unless writes need it");
    assert_eq!(judge(3, |_, to| to > 1), (vec![1, 2, 3], vec![2, 3]), "and the cluster does not count as full");
}

#[test]
fn a_node_that_only_the_gateway_cannot_reach_gets_none_of_its_copies() {
    assert_eq!(judge(4, |from, to| (from, to) == (1, 2)), (vec![1, 3, 4], vec![]));
}

#[test]
fn a_node_that_cannot_connect_is_partitioned_but_stores_copies() {
    assert_eq!(judge(4, |from, _| from == 2), (vec![1, 2, 3, 4], vec![2]));
}
