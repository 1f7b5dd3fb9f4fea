//! Which nodes are dead, so that their volumes are repaired on others.
//!
//! A node with disks is dead when these are: their rules cover maintenance, flapping and a leader that is cut off. A
//! wrong verdict costs a guest a pause, never data.

use super::view::View;
use levee_meta_state::{Disk, Sight, Volume};
use levee_probe::mutant;
use levee_proto::api::DiskState;
use levee_proto::{NodeId, VolumeId};
use std::collections::BTreeSet;

impl View<'_> {
    pub fn is_dead(&self, node: NodeId) -> bool {
        self.is_down(node) && self.dead.get_or_init(|| self.dead_nodes()).contains(&node)
    }

    fn dead_nodes(&self) -> BTreeSet<NodeId> {
        let (dead, alive): (Vec<_>, Vec<_>) = self.state.disks().partition(|(_, disk)| disk.death.is_some());
        let [dead, alive] = [dead, alive].map(|disks| BTreeSet::from_iter(disks.iter().map(|(_, disk)| disk.node)));
        let trusts_silence = self.most_are_down().is_none();
        let is_overdue = |node| trusts_silence && self.observed.silence(node, self.now) >= self.policy.after;
        // The guests of a node that others reach work without the meta servers.
        let is_gone = |node| self.is_down(node) && !self.is_maintained(node) && !self.is_reached(node);
        let gone = self.state.node_ids().filter(|node| is_gone(*node) && !alive.contains(node));
        gone.filter(|node| dead.contains(node) || is_overdue(*node)).collect()
    }

    /// Whether the volume's copies are the leader's to look after: it has no user, or that user's node is dead.
    pub fn is_unattended(&self, volume: &Volume) -> bool {
        volume.user().is_none_or(|user| {
            self.is_dead(user.node) && self.state.suspends_users() && !mutant!("a dead node keeps its volumes")
        })
    }

    /// Whether the volume is attached, other than by a user whose node is dead.
    pub fn has_gateway(&self, id: VolumeId) -> bool {
        let has =
            |volume: &Volume| volume.attachment.as_ref().is_some_and(|at| at.repair || !self.is_unattended(volume));
        self.state.volume(id).is_some_and(has)
    }

    /// Why so many nodes being down looks like a fault of this member's network rather than theirs.
    pub fn most_are_down(&self) -> Option<String> {
        // Nodes matter that have a disk that still counts, or on which something was placed.
        let matters = |disk: &Disk| disk.state() != DiskState::Dead || disk.live() > 0;
        let nodes: BTreeSet<NodeId> = self.state.disks().filter(|(_, it)| matters(it)).map(|(_, it)| it.node).collect();
        let down = nodes.iter().filter(|id| self.is_down(**id) || self.observed.is_blocked(**id, self.now)).count();
        (2 * down > nodes.len()).then(|| {
            format!(
                "{down} of {} nodes are down, more than half: no disk is declared dead, since this may be a network \
                 failure; start the nodes, or declare lost disks dead with `levee disk fail ID`",
                nodes.len()
            )
        })
    }
}
