//! Which nodes reach each other over the data network. A firewall can block either direction alone.

use super::reports::Observed;
use crate::Moment;
use levee_meta_state::{State, Volume};
use levee_proto::api::{DiskState, NodeState};
use levee_proto::{NodeId, VolumeId};
use std::collections::BTreeSet;

/// A node's links in one direction.
pub(super) struct Links {
    pub working: usize,
    pub all: usize,
}

impl Links {
    /// A single link does not show which end is at fault.
    fn if_mostly_cut(are_cut: impl Iterator<Item = bool>) -> Option<Links> {
        let (working, all) = are_cut.fold((0, 0), |(working, all), is_cut| (working + usize::from(!is_cut), all + 1));
        (all >= 2 && 2 * working < all).then_some(Links { working, all })
    }
}

impl Observed {
    /// Present if most other nodes cannot connect to this one.
    pub(super) fn cut_inbound(&self, node: NodeId, now: Moment) -> Option<Links> {
        Links::if_mostly_cut(self.views_of(node, now).iter().map(|(from, _)| self.is_cut(*from, node, now)))
    }

    /// Whether the node is up, but of no use as a place for copies.
    pub fn is_blocked(&self, node: NodeId, now: Moment) -> bool {
        self.troubled.contains(&node)
            && self.node_state(node, now) == NodeState::Up
            && self.cut_inbound(node, now).is_some()
    }

    /// Whether the node is up, but of no use as a place for gateways.
    pub fn is_isolated(&self, node: NodeId, now: Moment) -> bool {
        self.node_state(node, now) == NodeState::Up && self.cut_outbound(node, now).is_some()
    }

    /// Whether most links to it are down now, however briefly. A new leader does not know for how long.
    pub fn may_be_blocked(&self, node: NodeId, now: Moment) -> bool {
        Links::if_mostly_cut(self.views_of(node, now).iter().map(|(_, link)| !link.up)).is_some()
    }

    /// Present if this node cannot connect to most of the nodes that others reach.
    pub(super) fn cut_outbound(&self, node: NodeId, now: Moment) -> Option<Links> {
        let is_up = |to: &&NodeId| **to != node && self.node_state(**to, now) == NodeState::Up;
        let links = self.nodes.get(&node)?.watched.iter().filter(is_up).map(|to| (*to, self.is_cut(node, *to, now)));
        // This spares most nodes the look at all links of their peers.
        Links::if_mostly_cut(links.clone().map(|(_, is_cut)| is_cut))?;
        Links::if_mostly_cut(links.filter(|(to, _)| self.cut_inbound(*to, now).is_none()).map(|(_, is_cut)| is_cut))
    }

    /// Those of the nodes that reach the most of a volume's copies, and so are best for its gateway.
    pub fn best_linked(&self, nodes: &BTreeSet<NodeId>, state: &State, id: VolumeId, now: Moment) -> BTreeSet<NodeId> {
        if self.cuts.is_empty() {
            return nodes.clone();
        }
        let mut holders = state.holders(id);
        holders.retain(|node| self.node_state(*node, now) == NodeState::Up);
        let cuts = |from: &NodeId| holders.iter().filter(|to| self.is_cut(*from, **to, now)).count();
        let fewest = nodes.iter().map(cuts).min();
        nodes.iter().filter(|node| Some(cuts(node)) == fewest).copied().collect()
    }

    /// Leaves out the nodes that the volume's gateway, or most other nodes, cannot reach, unless writes need them.
    pub fn reachable(&self, nodes: BTreeSet<NodeId>, state: &State, volume: &Volume, now: Moment) -> BTreeSet<NodeId> {
        let Some(gateway) = volume.attachment.as_ref().filter(|_| !self.cuts.is_empty()) else { return nodes };
        let linked: BTreeSet<NodeId> =
            nodes.iter().copied().filter(|to| !self.is_cut(gateway.node, *to, now)).collect();

        let preferred: BTreeSet<NodeId> = linked.iter().copied().filter(|node| !self.is_blocked(*node, now)).collect();
        let disks = state.disks().map(|(_, disk)| disk).filter(|disk| disk.state() == DiskState::InService);
        let fitting = disks.filter(|disk| volume.class.is_none_or(|class| class == disk.class));
        let storing: BTreeSet<NodeId> = fitting.map(|disk| disk.node).collect();
        let suffices = |nodes: &BTreeSet<NodeId>| {
            nodes.intersection(&storing).count() >= usize::from(state.fewest_members(volume))
        };
        // With too few, writes wait either way, but a refusal would count as a lack of space.
        [preferred, linked].into_iter().find(suffices).unwrap_or(nodes)
    }
}
