//! Where volumes can be used: on every host with a storage daemon, unless they are pinned to a zone, rack or node.

use crate::request::plain_or_digest;
use crate::v1::{Topology, TopologyRequirement};
use levee_proto::api::NodeInfo;
use tonic::{Result, Status};

pub const LEVELS: [&str; 3] = ["zone", "rack", "node"];

/// The levels that describe a place, with their values.
pub type Place = Vec<(&'static str, String)>;

/// Kubernetes needs the same keys on all nodes, so a node without a zone or rack is one of its own.
pub fn place_of(node: &NodeInfo) -> Place {
    let values = [&node.zone, &node.rack, &None].map(|value| plain_or_digest(value.as_ref().unwrap_or(&node.name)));
    LEVELS.into_iter().zip(values).collect()
}

/// The key `storage` matches nodes that are added later, too, but no host without a storage daemon.
pub fn of(place: Place) -> Topology {
    let segments = place.into_iter().chain([("storage", "true".into())]);
    Topology { segments: segments.map(|(key, value)| (format!("topology.csi.levee/{key}"), value)).collect() }
}

pub fn contains(topology: &Topology, node: &NodeInfo) -> bool {
    let own = of(place_of(node)).segments;
    topology.segments.iter().all(|(key, value)| own.get(&key.to_lowercase()) == Some(value))
}

/// The node that meets the requirement best.
pub fn choose<'a>(wanted: &TopologyRequirement, nodes: &'a [NodeInfo]) -> Result<&'a NodeInfo> {
    let mut places = wanted.preferred.iter().chain(&wanted.requisite);
    let found = places.find_map(|place| nodes.iter().find(|node| contains(place, node)));
    found.or(nodes.first().filter(|_| wanted.requisite.is_empty())).ok_or_else(|| {
        Status::resource_exhausted(
            "no storage node is in the required topology: check the class's allowedTopologies, and the pod's node",
        )
    })
}

/// The zone, rack or name of a node. A rack comes with its zone, because its name may be used in others, too.
pub fn pinned(node: &NodeInfo, level: &str) -> Place {
    let needs_zone = level == "rack" && node.zone.is_some();
    place_of(node).into_iter().filter(|(key, _)| *key == level || needs_zone && *key == "zone").collect()
}
