//! Room for replicas on disks in service, and who gets the next one.
//!
//! Copies of a chunk are on distinct nodes, and these in distinct zones and racks as far as there are some with room:
//! every further copy goes where the fewest of its siblings are, and only then where the smallest share of space is
//! used: in the shards that the chunk would be in, and then on the whole disks. A node without a zone is one by itself.
//! Disks whose bytes are above the warning level come after the others.

use crate::machine::{Disk, FreeSpace, Node, RELEASE_0_5, SHARDS, SPREAD, State, shard_in};
use crate::placement::spread::{PackLimit, crowd};
use levee_proto::api::{DiskClass, DiskState, FULL_WEIGHT};
use levee_proto::wire::mix;
use levee_proto::{ChunkId, DiskId, NodeId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The end of every refusal that is given because no disk can take a copy.
pub(crate) const MAKE_ROOM: &str = "start the nodes that are down, or delete volumes";

/// Whether a gateway's request was refused for that reason.
pub fn lacks_room(refusal: &str) -> bool {
    refusal.contains(MAKE_ROOM)
}

/// A share of used space. `total` is in hundredths, for weights.
#[derive(Clone, Copy, Default)]
struct Share {
    used: u64,
    total: u64,
    /// How many may be used.
    slots: u64,
    /// How many fit as whole chunks.
    whole_slots: u64,
    /// Of one disk: it is above the warning level. Of several: all are.
    is_filling: bool,
}

impl Share {
    /// `used / total` in units so small that different shares of real disks differ; larger than any such ratio
    /// if the disks are filling.
    fn ratio(&self) -> u128 {
        (u128::from(self.is_filling) << 127) | ((u128::from(self.used) << 64) / u128::from(self.total.max(1)))
    }
}

/// Which disks are considered.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    /// Nodes that may be used.
    pub alive: &'a BTreeSet<NodeId>,
    /// Disks that are so full, by what they report, that nothing is put on them.
    pub full: &'a BTreeSet<DiskId>,
    /// Without it, disks are not overcommitted.
    pub space: Option<&'a FreeSpace>,
    pub class: Option<DiskClass>,
    /// Whether the share of each disk that is kept for repairs may be used.
    pub reserve: bool,
}

/// Room on the disks of the nodes, as the plan goes on.
pub(crate) struct Room<'a> {
    state: &'a State,
    scope: Scope<'a>,
    nodes: BTreeMap<NodeId, NodeRoom<'a>>,
    /// Nodes with disks, none of which is in service.
    out: usize,
}

/// A node with room. What a choice among many of them asks for is at hand.
struct NodeRoom<'a> {
    node: &'a Node,
    disks: BTreeMap<DiskId, DiskRoom<'a>>,
}

impl NodeRoom<'_> {
    fn is_overcommitted(&self, chunk: ChunkId) -> bool {
        self.disks.values().all(|disk| disk.is_overcommitted(chunk))
    }

    fn fullness(&self, chunk: ChunkId) -> Fullness {
        fullness(self.disks.values(), chunk)
    }

    fn emptiest(&self, chunk: ChunkId, fits: impl Fn(DiskId, &DiskRoom<'_>) -> bool) -> Option<DiskId> {
        let fitting = self.disks.iter().filter(|(id, disk)| fits(**id, disk));
        fitting.min_by_key(|(id, disk)| (fullness([*disk].into_iter(), chunk), **id)).map(|(id, _)| *id)
    }
}

struct DiskRoom<'a> {
    share: Share,
    /// Copies in each shard. Empty at levels that do not place by shard.
    shards: Cow<'a, [u64]>,
}

impl DiskRoom<'_> {
    /// How many copies the disk would have if each shard had as many as the chunk's.
    fn used_like(&self, chunk: ChunkId) -> u64 {
        self.shards.get(shard_in(&self.shards, chunk)).map_or(self.share.used, |used| used * self.shards.len() as u64)
    }

    fn is_overcommitted(&self, chunk: ChunkId) -> bool {
        self.share.is_filling || self.share.used.max(self.used_like(chunk)) >= self.share.whole_slots
    }
}

/// [`Share::ratio`] of a chunk's shards on some disks, and then of the whole disks.
type Fullness = (u128, u128);

fn fullness<'a>(disks: impl Iterator<Item = &'a DiskRoom<'a>>, chunk: ChunkId) -> Fullness {
    let (mut sum, mut in_shards) = (Share { is_filling: true, ..Share::default() }, 0);
    for disk in disks {
        sum.used += disk.share.used;
        sum.total += disk.share.total;
        sum.is_filling &= disk.share.is_filling;
        in_shards += disk.used_like(chunk);
    }
    (Share { used: in_shards, ..sum }.ratio(), sum.ratio())
}

/// How many copies of a chunk there have to be.
#[derive(Clone, Copy)]
pub(crate) struct Need {
    pub copies: usize,
    /// On live nodes.
    pub min_copies: usize,
    /// The gateway's node: it is alive, for it asks.
    pub gateway: NodeId,
    /// Whether it takes a copy if it can.
    pub local: bool,
}

/// Where one more member of a chunk may not go.
pub(crate) struct Taken {
    /// Nodes of members that stay.
    pub nodes: BTreeSet<NodeId>,
    /// Those of them that are about to lose theirs. They are taken if no free node is as good for the spread.
    pub last_resort: BTreeSet<NodeId>,
    /// Of members, those that leave included.
    pub disks: BTreeSet<DiskId>,
    pub chunk: ChunkId,
}

impl<'a> Room<'a> {
    pub fn of(state: &'a State, scope: Scope<'a>) -> Room<'a> {
        let mut room = Room { state, scope, nodes: BTreeMap::new(), out: 0 };
        let limits: BTreeMap<DiskId, u64> = scope.space.iter().flat_map(|space| &space.limits).copied().collect();
        for (id, node) in &state.tables.nodes {
            let known = || node.disks.iter().filter_map(|id| Some((*id, state.tables.disks.get(id)?)));
            let in_service = |disk: &Disk| disk.state() == DiskState::InService;
            room.out += usize::from(known().next().is_some() && !known().any(|(_, disk)| in_service(disk)));
            let fitting = known().filter(|(id, disk)| in_service(disk) && room.considers(*id, disk));
            let shares = fitting.map(|(id, disk)| (id, room.share(id, disk, limits.get(&id).copied())));
            let shards = |id| if state.level() >= SHARDS { state.index.shards.of_disk(id) } else { &[] };
            let usable = shares.filter(|(_, share)| share.used < share.slots && share.total > 0);
            let disks: BTreeMap<_, _> =
                usable.map(|(id, share)| (id, DiskRoom { share, shards: shards(id).into() })).collect();
            if !disks.is_empty() {
                room.nodes.insert(*id, NodeRoom { node, disks });
            }
        }
        room
    }

    fn considers(&self, id: DiskId, disk: &Disk) -> bool {
        self.scope.class.is_none_or(|class| class == disk.class) && !self.scope.full.contains(&id)
    }

    fn share(&self, id: DiskId, disk: &Disk, limit: Option<u64>) -> Share {
        let Scope { space, reserve, .. } = self.scope;
        let by_bytes = space.map_or(0, |_| limit.unwrap_or(u64::MAX));
        Share {
            used: disk.placed,
            total: disk.slots() * u64::from(disk.weight) * 100 / u64::from(FULL_WEIGHT),
            slots: self.state.slot_limit(disk, by_bytes, reserve),
            whole_slots: self.state.slot_limit(disk, 0, reserve),
            is_filling: space.is_some_and(|space| space.filling.contains(&id)),
        }
    }

    /// Places on distinct nodes; or how many live nodes, and nodes at all, have room. Fewer than `copies`, but not
    /// fewer than `min_copies`, only where nodes are out of service: disks that are full are waited for.
    ///
    /// Nodes that are used alike take turns as `chunk` says, so that every node shares chunks with every other: all of
    /// them can help when one is lost.
    pub fn take(&mut self, need: Need, chunk: ChunkId) -> Result<Vec<(NodeId, DiskId)>, (usize, usize)> {
        let live = self.nodes.keys().filter(|id| self.is_alive(**id, need)).count();
        if live < need.min_copies || self.nodes.len() + self.out < need.copies {
            return Err((live, self.nodes.len()));
        }
        let group = self.best_group(need, chunk);
        let mut places = Vec::with_capacity(need.copies);
        let mut chosen: Vec<(NodeId, &Node)> = Vec::with_capacity(need.copies);
        while places.len() < need.copies {
            let is_free = |id: &NodeId| chosen.iter().all(|(other, _)| other != id);
            let pool = self.nodes.iter().filter(|(id, at)| (group.is_none() || at.node.group == group) && is_free(id));
            let best = pool.min_by_key(|(id, at)| self.rank(**id, at, need, chunk, &chosen));
            let Some((id, node)) = best.map(|(id, at)| (*id, at.node)) else { break };
            chosen.push((id, node));
            places.extend(self.take_disk(id, chunk).map(|disk| (id, disk)));
        }
        Ok(places)
    }

    fn is_alive(&self, id: NodeId, need: Need) -> bool {
        id == need.gateway || self.scope.alive.contains(&id)
    }

    /// The smaller, the better a place for the next copy.
    fn rank(
        &self,
        id: NodeId,
        at: &NodeRoom<'_>,
        need: Need,
        chunk: ChunkId,
        chosen: &[(NodeId, &Node)],
    ) -> impl Ord + use<> {
        // Local copies must not overcommit one node while others have room: they may all grow.
        let local = need.local && id == need.gateway && chosen.is_empty() && !at.is_overcommitted(chunk);
        let turn = mix(chunk.0 ^ mix(u64::from(id.0)));
        let crowd = crowd(at.node, chosen.iter().map(|(_, node)| *node));
        (!local, !self.is_alive(id, need), crowd, at.fullness(chunk), turn, id)
    }

    /// The group among whose nodes a chunk's copies are placed, if there are groups, and one has room for all.
    fn best_group(&self, need: Need, chunk: ChunkId) -> Option<u32> {
        let mut groups: BTreeMap<u32, Vec<NodeId>> = BTreeMap::new();
        for (id, at) in &self.nodes {
            if let Some(group) = at.node.group {
                groups.entry(group).or_default().push(*id);
            }
        }
        let fits = |members: &[NodeId]| {
            members.len() >= need.copies
                && members.iter().filter(|id| self.is_alive(**id, need)).count() >= need.min_copies
        };
        let share = |members: &[NodeId]| fullness(members.iter().flat_map(|id| self.nodes[id].disks.values()), chunk);
        let is_local = |members: &[NodeId]| {
            need.local && members.contains(&need.gateway) && !self.nodes[&need.gateway].is_overcommitted(chunk)
        };
        let usable = groups.iter().filter(|(_, members)| fits(members));
        usable.min_by_key(|(_, members)| (!is_local(members), share(members))).map(|(group, _)| *group)
    }

    /// A place for one more member of a chunk, on a live node; it is not taken yet.
    pub fn pick(&self, taken: &Taken) -> Option<(NodeId, DiskId)> {
        self.pick_among(taken, |_| true)
    }

    /// The same for a fragment that is new, or on `from`. The place exceeds the limit only if all do.
    pub fn pick_fragment(
        &self,
        taken: &Taken,
        limit: &PackLimit<'_>,
        from: Option<NodeId>,
    ) -> Option<(NodeId, DiskId)> {
        let is_allowed = |node| limit.allows(from, node, &taken.nodes);
        let best = self.pick(taken)?;
        // Zones come first in the choice, so the best node may be in a rack that has its share.
        let looks_further = self.state.level() >= RELEASE_0_5 && !is_allowed(best.0);
        looks_further.then(|| self.pick_among(taken, is_allowed)).flatten().or(Some(best))
    }

    fn pick_among(&self, taken: &Taken, is_allowed: impl Fn(NodeId) -> bool) -> Option<(NodeId, DiskId)> {
        let node = self.best(taken, is_allowed)?;
        Some((node, self.nodes.get(&node)?.emptiest(taken.chunk, |id, _| self.fits(id, taken))?))
    }

    /// The emptiest disk of `node` that can take a copy of the chunk without being overcommitted.
    pub fn pick_local(&self, node: NodeId, chunk: ChunkId) -> Option<DiskId> {
        self.nodes.get(&node)?.emptiest(chunk, |id, disk| !disk.is_overcommitted(chunk) && !self.deletes(id, chunk))
    }

    /// Orders disks from the emptiest to the fullest, without the copies that they are about to delete.
    pub fn usage(&self, id: DiskId) -> u128 {
        self.state.disk(id).map_or(u128::MAX, |disk| Share { used: disk.live(), ..self.share(id, disk, None) }.ratio())
    }

    /// Whether the disk is above the warning level.
    pub fn is_filling(&self, disk: DiskId) -> bool {
        self.scope.space.is_some_and(|space| space.filling.contains(&disk))
    }

    /// Whether this very disk can take one more member of a chunk.
    pub fn takes(&self, node: NodeId, disk: DiskId, taken: &Taken) -> bool {
        let has_room = self.nodes.get(&node).is_some_and(|at| at.disks.contains_key(&disk));
        has_room && self.scope.alive.contains(&node) && !taken.nodes.contains(&node) && self.fits(disk, taken)
    }

    /// Never a disk that still has an earlier replica of the chunk to delete.
    fn fits(&self, disk: DiskId, taken: &Taken) -> bool {
        !taken.disks.contains(&disk) && !self.deletes(disk, taken.chunk)
    }

    fn deletes(&self, disk: DiskId, chunk: ChunkId) -> bool {
        self.state.tables.disks.get(&disk).is_some_and(|d| d.deletes_chunk(disk, chunk))
    }

    /// The live node that is the best place among those that have a disk for it.
    fn best(&self, taken: &Taken, is_allowed: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let is_vacated = |id: &NodeId| taken.last_resort.contains(id);
        let fits = |id: &NodeId| !taken.nodes.contains(id) || is_vacated(id);
        // Earlier levels count a drained member as a neighbour, and so crowd the chunk once that has left.
        let looks_ahead = self.state.level() >= SPREAD;
        let has_disk = |at: &NodeRoom<'_>| at.disks.keys().any(|disk| self.fits(*disk, taken));
        let alive = |id: &NodeId| self.scope.alive.contains(id);
        let fitting = self.nodes.iter().filter(|(id, at)| alive(id) && fits(id) && has_disk(at) && is_allowed(**id));
        let group = self.state.group_of(taken.nodes.iter());
        let rank = |(id, at): &(&NodeId, &NodeRoom<'_>)| {
            let others = taken.nodes.iter().filter(|other| other != id && !(looks_ahead && is_vacated(other)));
            let is_stranger = group.is_some() && at.node.group != group;
            (
                is_vacated(id) && !looks_ahead,
                is_stranger,
                self.state.crowd(**id, others),
                is_vacated(id),
                at.fullness(taken.chunk),
                **id,
            )
        };
        fitting.min_by_key(rank).map(|(id, _)| *id)
    }

    /// The emptiest disk of the node.
    fn take_disk(&mut self, node: NodeId, chunk: ChunkId) -> Option<DiskId> {
        let id = self.nodes.get(&node)?.emptiest(chunk, |_, _| true)?;
        self.take_place(node, id, chunk);
        Some(id)
    }

    pub fn take_place(&mut self, node: NodeId, id: DiskId, chunk: ChunkId) {
        let Some(at) = self.nodes.get_mut(&node) else { return };
        let Some(disk) = at.disks.get_mut(&id) else { return };
        let shard = shard_in(&disk.shards, chunk);
        disk.shards.to_mut().get_mut(shard).into_iter().for_each(|used| *used += 1);
        disk.share.used += 1;
        if disk.share.used >= disk.share.slots {
            at.disks.remove(&id);
        }
        if at.disks.is_empty() {
            self.nodes.remove(&node);
        }
    }
}
