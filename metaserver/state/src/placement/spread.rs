//! The rule for spreading the copies of a chunk, and the fragments of a pack.
//!
//! Each belongs on a node of its own, with the fewest of its siblings in its zone, and then in its rack. A chunk is
//! *crowded* if one could have fewer neighbours on another node with a disk in service. No move makes that worse. With
//! three zones or more, a new pack has at most its number of parity fragments in each.

use crate::error::Error;
use crate::error::ErrorKind::Misplaced;
use crate::machine::{Chunk, Node, SPREAD, State, Volume};
use levee_probe::mutant;
use levee_proto::NodeId;
use levee_proto::api::{DiskClass, DiskState, PackCode, ReplicaPlace};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

/// With fewer zones, the loss of one cannot be survived at a useful cost.
const MIN_ZONES: usize = 3;

/// How many of a chunk's copies are in a node's zone, and in its rack: fewer are better.
pub(crate) type Crowd = (usize, usize);

impl State {
    /// How close a copy on this node would be to those on others.
    pub(crate) fn crowd<'a>(&self, node: NodeId, others: impl Iterator<Item = &'a NodeId>) -> Crowd {
        let Some(node) = self.tables.nodes.get(&node) else { return (0, 0) };
        crowd(node, others.filter_map(|id| self.tables.nodes.get(id)))
    }

    /// The group that a chunk with members on these nodes stays in, if it is in one.
    pub(crate) fn group_of<'a>(&self, mut nodes: impl Iterator<Item = &'a NodeId>) -> Option<u32> {
        nodes.find_map(|id| self.tables.nodes.get(id)?.group)
    }
}

pub(super) fn crowd<'a>(node: &Node, others: impl Iterator<Item = &'a Node>) -> Crowd {
    others.fold((0, 0), |(zone, rack), other| {
        (zone + usize::from(shares_zone(node, other)), rack + usize::from(shares_rack(node, other)))
    })
}

fn shares_zone(a: &Node, b: &Node) -> bool {
    a.zone.is_some() && a.zone == b.zone
}

/// Racks of different zones may have the same name.
fn shares_rack(a: &Node, b: &Node) -> bool {
    a.rack.is_some() && a.rack == b.rack && a.zone == b.zone
}

impl State {
    /// Whether a chunk's copies would be spread less if one went to this node.
    pub(super) fn is_worse(&self, siblings: &[ReplicaPlace], place: &ReplicaPlace, to: NodeId) -> bool {
        let others = || siblings.iter().filter(|r| r.replica != place.replica).map(|r| &r.node);
        let group = self.group_of(others());
        let leaves_group = group.is_some() && self.group_of([to].iter()) != group;
        let stays_in_group = self.group_of([place.node].iter()) == group;
        others().any(|node| *node == to)
            || self.crowd(to, others()) > self.crowd(place.node, others())
            || (leaves_group && stays_in_group)
    }

    /// Whether they would be spread more.
    pub(super) fn is_better(&self, siblings: &[ReplicaPlace], place: &ReplicaPlace, to: NodeId) -> bool {
        let others = || siblings.iter().filter(|r| r.replica != place.replica).map(|r| &r.node);
        let is_doubled = others().any(|node| *node == place.node);
        (is_doubled || self.crowd(to, others()) < self.crowd(place.node, others()))
            && !self.is_worse(siblings, place, to)
    }

    /// Whether a fragment may go to a node, beside those on `others`. `from`: where it is, unless it is new.
    pub(crate) fn check_zone(
        &self,
        from: Option<NodeId>,
        to: NodeId,
        others: &BTreeSet<NodeId>,
        code: PackCode,
    ) -> Result<(), Error> {
        let (is_old_rule, neighbours) = (self.level() < SPREAD, |node| self.crowd(node, others.iter()).0);
        let storing = self.tables.nodes.values().filter(|node| is_old_rule || !node.disks.is_empty());
        let zones: BTreeSet<&str> = storing.filter_map(|node| node.zone.as_deref()).collect();
        let is_no_worse = !is_old_rule && from.is_some_and(|from| neighbours(to) <= neighbours(from));
        if zones.len() < MIN_ZONES || neighbours(to) < usize::from(code.parity) || is_no_worse {
            return Ok(());
        }
        Err(Misplaced.because(format!(
            "a zone would hold more than {} of the {} fragments of {code}, and losing it would lose the pack",
            code.parity,
            code.width()
        )))
    }
}

/// The nodes of one zone, by rack and group.
type Zone<'a> = BTreeMap<(Option<&'a str>, Option<u32>), Vec<NodeId>>;

/// Where copies could be, whether the nodes are up and have room or not.
pub struct Spread<'a> {
    state: &'a State,
    /// For each class, and for any, the nodes with a disk in service.
    zones: BTreeMap<Option<DiskClass>, BTreeMap<Option<&'a str>, Zone<'a>>>,
    /// Whether any node names a zone or a rack.
    pub has_domains: bool,
}

/// A copy or fragment that belongs elsewhere.
pub(super) struct Crowded {
    pub place: ReplicaPlace,
    /// They include `place`.
    pub siblings: Vec<ReplicaPlace>,
    pub class: Option<DiskClass>,
}

impl<'a> Spread<'a> {
    pub fn of(state: &'a State) -> Spread<'a> {
        let has_domains = state.tables.nodes.values().any(|node| node.zone.is_some() || node.rack.is_some());
        let mut spread = Spread { state, zones: BTreeMap::new(), has_domains };
        for (id, node) in &state.tables.nodes {
            let disks = node.disks.iter().filter_map(|disk| state.disk(*disk));
            let usable = disks.filter(|disk| disk.state() == DiskState::InService && disk.weight > 0);
            for class in usable.flat_map(|disk| [None, Some(disk.class)]).collect::<BTreeSet<_>>() {
                let zone = spread.zones.entry(class).or_default().entry(node.zone.as_deref()).or_default();
                zone.entry((node.rack.as_deref(), node.group)).or_default().push(*id);
            }
        }
        spread
    }

    /// A hash of all that the answers depend on, apart from the volume and its chunks.
    pub fn fingerprint(&self) -> u64 {
        let (state, mut hasher) = (self.state, DefaultHasher::new());
        for (id, node) in &state.tables.nodes {
            (id, &node.zone, &node.rack, node.group, &node.disks).hash(&mut hasher);
        }
        for (id, disk) in state.disks() {
            (id, disk.state() as u8, disk.death.is_some(), disk.class as u8, disk.weight).hash(&mut hasher);
        }
        state.level().hash(&mut hasher);
        hasher.finish()
    }

    /// Whether there is a node for one more beside those of these places that stay.
    pub fn has_free_node(&self, places: impl Iterator<Item = ReplicaPlace> + Clone, class: Option<DiskClass>) -> bool {
        let is_taken = |node: &NodeId| places.clone().any(|place| place.node == *node && self.stays(&place));
        !self.zones_of(class).flat_map(Zone::values).flatten().all(is_taken)
    }

    pub fn is_crowded(&self, volume: &Volume, chunk: &Chunk) -> bool {
        !self.crowded(volume, chunk).is_empty()
    }

    /// Sets that a repair or drain is about to change are left out.
    pub(super) fn crowded(&self, volume: &Volume, chunk: &Chunk) -> Vec<Crowded> {
        let mut found = Vec::new();
        let mut examine = |siblings: &[ReplicaPlace], class: &dyn Fn(&ReplicaPlace) -> Option<DiskClass>| {
            let crowded = siblings.iter().filter(|place| self.can_improve(siblings, place, class(place)));
            let settled = crowded.filter(|_| siblings.iter().all(|place| self.stays(place)));
            found.extend(settled.map(|place| Crowded {
                place: *place,
                siblings: siblings.to_vec(),
                class: class(place),
            }));
        };
        if !mutant!("crowded copies go unnoticed") {
            // The newcomer of a move comes last, and is not complete yet.
            examine(&chunk.replicas[..chunk.replicas.len().min(volume.copies.into())], &|_| volume.class);
        }
        if let Some(pack) = chunk.pack.as_ref().filter(|_| self.has_domains && !mutant!("crowded packs go unnoticed")) {
            let fragments: Vec<ReplicaPlace> = pack.fragments.iter().map(|fragment| fragment.place()).collect();
            examine(&fragments, &|place| self.state.disk(place.disk).map(|disk| disk.class));
        }
        found
    }

    /// Whether some node would be a better place for one of the siblings.
    pub(super) fn can_improve(
        &self,
        siblings: &[ReplicaPlace],
        place: &ReplicaPlace,
        class: Option<DiskClass>,
    ) -> bool {
        let state = self.state;
        let others = || siblings.iter().filter(|it| it.replica != place.replica).map(|it| &it.node);
        let is_doubled = others().any(|node| *node == place.node);
        let now = if self.has_domains { state.crowd(place.node, others()) } else { (0, 0) };
        if !is_doubled && now == (0, 0) {
            return false;
        }
        // One look at each zone and rack is enough, since its free nodes are equally good.
        let may_be_better = |zone: &&Zone<'_>| {
            is_doubled || zone.values().flatten().next().is_some_and(|node| (state.crowd(*node, others()).0, 0) < now)
        };
        let mut racks = self.zones_of(class).filter(may_be_better).flatten();
        racks.any(|((_, group), nodes)| {
            let free = nodes.iter().find(|node| siblings.iter().all(|it| it.node != **node));
            state.group_of(others().min().into_iter()).is_none_or(|own| *group == Some(own))
                && free.is_some_and(|node| state.is_better(siblings, place, *node))
        })
    }

    fn zones_of(&self, class: Option<DiskClass>) -> impl Iterator<Item = &Zone<'a>> {
        self.zones.get(&class).into_iter().flat_map(BTreeMap::values)
    }

    fn stays(&self, place: &ReplicaPlace) -> bool {
        self.state.disk(place.disk).is_some_and(|disk| disk.state() == DiskState::InService)
    }
}
