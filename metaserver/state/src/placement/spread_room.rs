//! How much data fits on nodes while its copies follow [the rule for spreading](super::spread).
//!
//! Placement gives each copy the place with the fewest neighbors. So a zone offers each chunk a row of places that get
//! worse, and the chunk takes the best ones of all zones. A place that is better than the last one taken is used by
//! every chunk, one that is as good by some, and the others by none. That bounds the copies of a chunk in each zone and
//! rack from both sides, and the domain that fills first decides.

use levee_proto::api::{FailureDomain, Location, Neighbors};
use std::collections::BTreeMap;

/// A node that takes copies.
#[derive(Clone, Copy, Debug)]
pub struct NodeSpace<'a> {
    pub location: Location<'a>,
    pub free: u64,
}

/// The fewest and the most copies of one chunk that a domain gets.
#[derive(Clone, Copy)]
struct Share {
    min: usize,
    max: usize,
}

struct Rack {
    share: Share,
    /// Of each node.
    free: Vec<u64>,
}

struct Zone {
    share: Share,
    racks: Vec<Rack>,
}

/// The bytes, of one copy, that can be written before a node is full that the spread cannot do without.
pub fn spread_room(nodes: &[NodeSpace<'_>], copies: usize) -> u64 {
    let zones = layout(nodes, copies);
    let (mut low, mut high) = (0, nodes.iter().map(|node| node.free).fold(0, u64::saturating_add));
    while low < high && !zones.is_empty() {
        let middle = high - (high - low) / 2;
        if fits(&zones, copies, middle) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    low
}

fn fits(zones: &[Zone], copies: usize, bytes: u64) -> bool {
    // What a domain takes of the room that it has, if that suffices for its smallest share.
    let takes = |share: Share, room: u128| {
        let of = |copies: usize| copies as u128 * u128::from(bytes);
        (room >= of(share.min)).then(|| room.min(of(share.max)))
    };
    let in_rack = |rack: &Rack| takes(rack.share, rack.free.iter().map(|free| u128::from(bytes.min(*free))).sum());
    let in_zone = |zone: &Zone| takes(zone.share, zone.racks.iter().map(in_rack).sum::<Option<u128>>()?);
    let room: Option<u128> = zones.iter().map(in_zone).sum();
    room.and_then(|room| takes(Share { min: copies, max: copies }, room)).is_some()
}

/// Empty if there are fewer nodes than copies.
fn layout(nodes: &[NodeSpace<'_>], copies: usize) -> Vec<Zone> {
    let mut zones: BTreeMap<_, BTreeMap<_, Vec<NodeSpace<'_>>>> = BTreeMap::new();
    for (position, node) in nodes.iter().enumerate() {
        let rack = FailureDomain::Rack.of(node.location).ok_or(position);
        let zone = FailureDomain::Zone.of(node.location).map_or(rack, Ok);
        zones.entry(zone).or_default().entry(rack).or_default().push(*node);
    }
    let rows: Vec<_> = zones.values().map(|racks| places(racks.values(), copies)).collect();
    let mut all = rows.concat();
    all.sort_unstable();
    let Some(last) = copies.checked_sub(1).and_then(|position| all.get(position)) else { return Vec::new() };
    let zone = |(racks, row): (BTreeMap<_, Vec<NodeSpace<'_>>>, &Vec<Neighbors>)| {
        let (min, max) = (row.partition_point(|it| it < last), row.partition_point(|it| it <= last));
        // The racks of a zone take turns, and these are the rounds of its last places.
        let round = |count: usize| row[..count].last().map_or(0, |(_, in_rack)| *in_rack);
        let rack = |nodes: Vec<NodeSpace<'_>>| Rack {
            share: Share { min: round(min).min(nodes.len()), max: round(max) + 1 },
            free: nodes.iter().map(|node| node.free).collect(),
        };
        Zone { share: Share { min, max }, racks: racks.into_values().map(rack).collect() }
    };
    zones.into_values().zip(&rows).map(zone).collect()
}

/// The neighbors that each further copy of a chunk has in a zone of these racks.
fn places<'a>(racks: impl Iterator<Item = &'a Vec<NodeSpace<'a>>> + Clone, copies: usize) -> Vec<Neighbors> {
    let in_turn = (0..copies).flat_map(|round| racks.clone().filter_map(move |nodes| nodes.get(round)));
    let taken: Vec<Location<'_>> = in_turn.take(copies).map(|node| node.location).collect();
    taken.iter().enumerate().map(|(count, node)| node.neighbors(taken[..count].iter().copied())).collect()
}
