//! Outages of nodes, zones, networks and meta servers, during which volumes are used.

use super::leader::{POLICY, Term};
use super::{POLL, RECOVERY, Scene};
use crate::meta::META;
use crate::setup::Domains;
use levee_core::ports::Runtime;
use levee_core::probe;
use levee_proto::NodeId;
use std::time::Duration;

/// Within which a node that has returned serves its volumes again. A suspension may still be under way at first.
const HAND_BACK: Duration = Duration::from_secs(10);

impl Scene {
    pub async fn strike(&self) {
        let (world, node) = (&self.world, self.world.some_node().id);
        let zone = world.nodes().into_iter().map(|it| it.id).filter(|id| Domains::of(*id) == Domains::of(node));
        match world.below(15) {
            0 | 1 => self.outage(&[node]).await,
            2 | 3 => self.outage(&zone.collect::<Vec<_>>()).await,
            4 => self.block(node).await,
            5 => self.partition(node).await,
            6 => self.lose_leader().await,
            7 => _ = self.bad_last_batch().await,
            8 => _ = self.fewer_copies().await,
            9 => _ = self.dead_source().await,
            10 => _ = self.removal_between_ticks().await,
            11 => _ = self.dead_host().await,
            _ => self.bad_sector().await,
        }
    }

    async fn outage(&self, nodes: &[NodeId]) {
        self.stop_nodes(nodes);
        self.use_volumes().await;
        let long = if self.world.one_in(2) { POLICY.after * 3 } else { POLL };
        self.world.rt().sleep(long + self.world.some_time(5000)).await;
        self.use_volumes().await;
        self.start_nodes();
    }

    pub fn stop_nodes(&self, nodes: &[NodeId]) {
        self.begin_fault(|| format!("{nodes:?} go down"));
        nodes.iter().for_each(|id| self.world.kill(&self.world.node(*id), self.world.one_in(2)));
    }

    pub fn start_nodes(&self) {
        self.world.nodes().iter().for_each(|node| self.world.start(node));
    }

    /// Only the meta servers hear the node. Its copies must be replaced if there are nodes for them.
    async fn block(&self, node: NodeId) {
        let world = &self.world;
        self.settle().await;
        self.begin_fault(|| format!("node {node} is blocked"));
        world.nodes().iter().filter(|other| other.id != node).for_each(|other| world.net().cut(other.id, node));
        self.use_volumes().await;
        self.volumes.iter().for_each(|volume| self.detach(volume));
        self.until_replaced(node).await;
        probe::hit("node blocked");
        world.net().heal();
    }

    /// Waits until the node's copies are on other nodes, if there are enough of them.
    async fn until_replaced(&self, node: NodeId) {
        let world = &self.world;
        let is_used = || world.meta().state().disks().any(|(_, disk)| disk.node == node && disk.needed() > 0);
        let end = world.rt().now() + RECOVERY;
        while world.setup().nodes > 4 && is_used() {
            if world.rt().now() > end {
                world.fail("stuck", &format!("node {node} keeps its copies: {:?}", self.health().conditions));
            }
            world.rt().sleep(POLL).await;
        }
    }

    /// A node dies or is cut off while it serves a volume. The volume must be repaired, and serve the same user again.
    async fn dead_host(&self) -> Option<()> {
        let (world, volume) = (&self.world, self.some_volume());
        self.settle().await;
        self.write(volume, 2, 2).await?;
        let user = || world.meta().state().volume(volume.id)?.user().map(|user| (user.node, user.tenure()));
        let before @ (node, _) = user()?;
        if world.one_in(2) {
            self.stop_nodes(&[node]);
        } else {
            self.begin_fault(|| format!("node {node} is cut off from all"));
            for other in world.nodes().into_iter().map(|it| it.id).chain([META]).filter(|other| *other != node) {
                world.net().cut(node, other);
                world.net().cut(other, node);
            }
        }
        // The node may also return in the middle of the repair.
        match world.one_in(3) {
            true => world.rt().sleep(POLICY.after + world.some_time(5000)).await,
            false => self.until_replaced(node).await,
        }
        world.net().heal();
        self.start_nodes();
        let end = world.rt().now() + HAND_BACK;
        world.rt().sleep(HAND_BACK / 2).await;
        while user() != Some(before) || world.meta().state().grant(node, volume.id).is_none() {
            if world.rt().now() > end {
                world.fail("stuck", &format!("{} is not served for {before:?} again: {:?}", volume.name, user()));
            }
            world.rt().sleep(POLL).await;
        }
        probe::hit("a dead node served its volume again");
        self.write_on(volume, node, 2, 1).await.map(drop)
    }

    async fn partition(&self, node: NodeId) {
        self.begin_fault(|| format!("node {node} is cut off from some"));
        let others = self.world.nodes().into_iter().map(|it| it.id).chain([META]).filter(|other| *other != node);
        others.filter(|_| self.world.one_in(2)).for_each(|other| self.world.net().cut(node, other));
        self.use_volumes().await;
        self.world.rt().sleep(self.world.some_time(15_000)).await;
        self.world.net().heal();
    }

    async fn lose_leader(&self) {
        self.use_volumes().await;
        self.world.log(|| "-- the meta servers go down".into());
        self.is_leader_paused.set(true);
        self.world.meta().set_up(false);
        self.world.rt().sleep(self.world.some_time(5000)).await;
        self.world.meta().set_up(true);
        self.is_leader_paused.set(false);
        self.change_leader();
    }

    pub fn change_leader(&self) {
        self.world.log(|| "-- another leader".into());
        self.leader.replace(Term::new(&self.world));
    }

    async fn use_volumes(&self) {
        let world = &self.world;
        for _ in 0..world.below(3) {
            let volume = self.some_volume();
            let user = self.write(volume, if world.one_in(3) { 5 } else { 2 }, 1 + world.below(4)).await;
            if let Some(user) = user.filter(|_| world.one_in(3)) {
                probe::hit("gateway crashed after its writes");
                self.stop_nodes(&[user.0.node]);
                world.start(&world.node(user.0.node));
            }
            if !world.one_in(4) {
                self.detach(volume);
            }
            match world.below(6) {
                0 => self.snapshot(volume),
                1 => self.change_leader(),
                _ => {}
            }
        }
    }
}
