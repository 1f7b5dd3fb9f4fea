//! The rule for spreading the copies of a chunk, and the fragments of a pack.
//!
//! Each belongs on a node of its own, with the fewest of its siblings in its zone, and then in its rack. A chunk is
//! *crowded* if one could have fewer neighbours on another node with a disk in service. No move makes that worse.
//!
//! Where a volume's copies survive the loss of any zone or rack, so do its packs: each of these domains gets at most
//! the number of parity fragments ([`PackLimit`]). With three named zones or more, that holds for every volume.

use crate::error::Error;
use crate::error::ErrorKind::Misplaced;
use crate::machine::{Chunk, Node, RELEASE_0_5, SPREAD, State, Volume};
use levee_probe::mutant;
use levee_proto::api::{DiskClass, DiskState, FailureDomain, Neighbors, PackCode, ReplicaPlace};
use levee_proto::{DiskId, NodeId};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

/// With fewer zones or racks, one of them has most of a chunk's copies, unless there are only two.
const MIN_DOMAINS: usize = 3;

impl State {
    /// How close a copy on this node would be to those on others.
    pub(crate) fn crowd<'a>(&self, node: NodeId, others: impl Iterator<Item = &'a NodeId>) -> Neighbors {
        let Some(node) = self.tables.nodes.get(&node) else { return (0, 0) };
        crowd(node, others.filter_map(|id| self.tables.nodes.get(id)))
    }

    /// The group that a chunk with members on these nodes stays in, if it is in one.
    pub(crate) fn group_of<'a>(&self, mut nodes: impl Iterator<Item = &'a NodeId>) -> Option<u32> {
        nodes.find_map(|id| self.tables.nodes.get(id)?.group)
    }
}

pub(super) fn crowd<'a>(node: &Node, others: impl Iterator<Item = &'a Node>) -> Neighbors {
    node.location().neighbors(others.map(Node::location))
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

    /// The limit for the packs of a volume with these copies and this class.
    pub(crate) fn pack_limit(&self, code: PackCode, copies: u8, class: Option<DiskClass>) -> PackLimit<'_> {
        let nodes = || self.tables.nodes.values();
        let storing = nodes().filter(|node| self.level() < SPREAD || !node.disks.is_empty());
        let zones: BTreeSet<&str> = storing.filter_map(|node| node.zone.as_deref()).collect();
        let fits = |id: &DiskId| self.disk(*id).is_some_and(|disk| class.is_none_or(|class| class == disk.class));
        let holders = || nodes().filter(|node| node.disks.iter().any(fits)).map(Node::location);
        let copies_survive = |domain: FailureDomain| {
            self.level() >= RELEASE_0_5 && copies > 1 && domain.count(holders()) >= MIN_DOMAINS.min(copies.into())
        };
        let applies = |domain: &FailureDomain| {
            (*domain == FailureDomain::Zone && zones.len() >= MIN_DOMAINS) || copies_survive(*domain)
        };
        PackLimit { state: self, code, domains: FailureDomain::ALL.into_iter().filter(applies).collect() }
    }
}

/// Keeps a pack readable after the loss of any domain of these kinds.
pub(crate) struct PackLimit<'a> {
    state: &'a State,
    pub code: PackCode,
    domains: Vec<FailureDomain>,
}

impl PackLimit<'_> {
    /// Whether a fragment may go to a node, beside those on `others`. `from`: where it is, unless it is new.
    pub fn check(&self, from: Option<NodeId>, to: NodeId, others: &BTreeSet<NodeId>) -> Result<(), Error> {
        let Some(domain) = self.exceeded(from, to, others) else { return Ok(()) };
        let (name, code) = (domain.name(), self.code);
        Err(Misplaced.because(format!(
            "a {name} would hold more than {} of the {} fragments of {code}, and losing it would lose the pack",
            code.parity,
            code.width()
        )))
    }

    pub fn allows(&self, from: Option<NodeId>, to: NodeId, others: &BTreeSet<NodeId>) -> bool {
        self.exceeded(from, to, others).is_none()
    }

    fn exceeded(&self, from: Option<NodeId>, to: NodeId, others: &BTreeSet<NodeId>) -> Option<FailureDomain> {
        let location = |id| self.state.node(id).map(Node::location).unwrap_or_default();
        self.domains.iter().copied().find(|domain| {
            let beside = |node| others.iter().filter(|it| domain.is_shared(location(node), location(**it))).count();
            let is_no_worse = self.state.level() >= SPREAD && from.is_some_and(|from| beside(to) <= beside(from));
            beside(to) >= usize::from(self.code.parity) && !is_no_worse
        })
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
    /// Of a fragment's pack.
    pub code: Option<PackCode>,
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
        let mut examine =
            |siblings: &[ReplicaPlace], code: Option<PackCode>, class: &dyn Fn(&ReplicaPlace) -> Option<DiskClass>| {
                let limit = LazyCell::new(|| code.map(|code| self.state.pack_limit(code, volume.copies, volume.class)));
                let is_allowed = |place: &ReplicaPlace, to| {
                    let others = || siblings.iter().filter(|it| *it != place).map(|it| it.node).collect();
                    limit.as_ref().is_none_or(|limit| limit.allows(Some(place.node), to, &others()))
                };
                let can_improve = |place: &&ReplicaPlace| {
                    self.better_nodes(siblings, place, class(place)).any(|to| is_allowed(place, to))
                };
                let crowded = siblings.iter().filter(can_improve);
                let settled = crowded.filter(|_| siblings.iter().all(|place| self.stays(place)));
                found.extend(settled.map(|place| Crowded {
                    place: *place,
                    siblings: siblings.to_vec(),
                    class: class(place),
                    code,
                }));
            };
        if !mutant!("crowded copies go unnoticed") {
            // The newcomer of a move comes last, and is not complete yet.
            examine(&chunk.replicas[..chunk.replicas.len().min(volume.copies.into())], None, &|_| volume.class);
        }
        if let Some(pack) = chunk.pack.as_ref().filter(|_| self.has_domains && !mutant!("crowded packs go unnoticed")) {
            let fragments: Vec<ReplicaPlace> = pack.fragments.iter().map(|fragment| fragment.place()).collect();
            examine(&fragments, Some(pack.code), &|place| self.state.disk(place.disk).map(|disk| disk.class));
        }
        found
    }

    /// Nodes that would be a better place for one of the siblings: one of each rack, whose free nodes are all alike.
    pub(super) fn better_nodes(
        &self,
        siblings: &[ReplicaPlace],
        place: &ReplicaPlace,
        class: Option<DiskClass>,
    ) -> impl Iterator<Item = NodeId> {
        let state = self.state;
        let others = move || siblings.iter().filter(|it| it.replica != place.replica).map(|it| &it.node);
        let is_doubled = others().any(|node| *node == place.node);
        let now = if self.has_domains { state.crowd(place.node, others()) } else { (0, 0) };
        let zones = (is_doubled || now != (0, 0)).then(|| self.zones_of(class)).into_iter().flatten();
        let may_be_better = move |zone: &&Zone<'_>| {
            is_doubled || zone.values().flatten().next().is_some_and(|node| (state.crowd(*node, others()).0, 0) < now)
        };
        zones.filter(may_be_better).flatten().filter_map(move |((_, group), nodes)| {
            let is_in_group = state.group_of(others().min().into_iter()).is_none_or(|own| *group == Some(own));
            let free = nodes.iter().copied().find(|node| siblings.iter().all(|it| it.node != *node));
            free.filter(|node| is_in_group && state.is_better(siblings, place, *node))
        })
    }

    fn zones_of(&self, class: Option<DiskClass>) -> impl Iterator<Item = &Zone<'a>> {
        self.zones.get(&class).into_iter().flat_map(BTreeMap::values)
    }

    fn stays(&self, place: &ReplicaPlace) -> bool {
        self.state.disk(place.disk).is_some_and(|disk| disk.state() == DiskState::InService)
    }
}
