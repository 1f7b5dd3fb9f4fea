//! One bad sector, often while the nodes that have the block elsewhere are away for so long that they are replaced.

use super::volumes::Volume;
use super::{POLL, RECOVERY, Scene};
use crate::damage;
use levee_core::ports::Runtime;
use levee_core::probe;
use levee_proto::NodeId;
use levee_proto::api::ReplicaPlace;
use std::time::Duration;

/// The longest wait for the replacement of absent nodes' replicas.
const ABSENCE: Duration = Duration::from_secs(25);

impl Scene {
    pub async fn bad_sector(&self) {
        self.settle().await;
        let (world, volume) = (&self.world, self.some_volume());
        let Some(chunk) = world.meta().state().volume(volume.id).and_then(|it| it.chunks.get(&0).cloned()) else {
            return;
        };
        let (id, mut places, spare): (_, Vec<ReplicaPlace>, _) = match &chunk.pack {
            Some(pack) => (pack.id, pack.fragments.iter().map(|it| it.place()).collect(), pack.code.parity.into()),
            None => (chunk.id, chunk.replicas.clone(), chunk.replicas.len() - 1),
        };
        let victim = places.swap_remove(world.below(places.len() as u64) as usize);
        // A gateway can replace two copies only if it has served the chunk before.
        self.attach(volume, victim.node).await;
        world.rt().sleep(POLL).await;
        let (blocks, node) = (self.blocks_of(id, &victim).await, world.node(victim.node));
        let Some((_, data)) = blocks.get(world.below(blocks.len().max(1) as u64) as usize) else { return };
        let Some(disk) = node.disks.iter().find(|disk| disk.id.get() == victim.disk) else { return };
        let Some(position) = damage::find_block(disk, data) else { return };
        self.begin_fault(|| format!("a sector of {victim:?} of {} goes bad", volume.name));
        self.unread.set(Some(victim.replica));
        disk.tainted.set(true);
        disk.disk.make_unreadable(position);

        if !world.one_in(3) {
            self.replace_absent(volume, &places[..spare]).await;
            self.settle().await;
        }
        self.verify_and_detach(volume, victim.node).await;
        self.settle().await;
        disk.disk.make_readable(position);
    }

    async fn replace_absent(&self, volume: &Volume, absent: &[ReplicaPlace]) {
        let (world, end) = (&self.world, self.world.rt().now() + ABSENCE);
        self.stop_nodes(&absent.iter().map(|place| place.node).collect::<Vec<_>>());
        let is_member =
            || world.meta().state().volume(volume.id).is_some_and(|it| it.places().any(|it| absent.contains(&it.1)));
        while is_member() && world.rt().now() < end {
            world.rt().sleep(POLL).await;
        }
        if !is_member() {
            probe::hit("the only readable copy of a block was replaced");
        }
        world.rt().sleep(world.some_time(4000)).await;
        let gateway = world.meta().state().volume(volume.id).and_then(|it| Some(it.attachment.as_ref()?.node));
        if let Some(node) = gateway.filter(|_| world.one_in(3)) {
            self.stop_nodes(&[node]);
            world.start(&world.node(node));
        }
        if world.one_in(2) {
            self.detach(volume);
            self.change_leader();
        }
        world.rt().sleep(world.some_time(10_000)).await;
        self.start_nodes();
    }

    /// The gateway has little time to repair what it finds.
    async fn verify_and_detach(&self, volume: &Volume, node: NodeId) {
        let Some(user) = self.attach(volume, node).await else {
            return self.world.fail("stuck", "no gateway to verify");
        };
        let report = user.run(&self.world, RECOVERY, async |gateway| gateway.verify(RECOVERY, |_| {}).await).await;
        self.detach(volume);
        self.begin_fault(|| format!("verified: {report:?}"));
        self.unread.set(None);
    }
}
