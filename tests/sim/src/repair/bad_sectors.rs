//! Bad sectors, often while the nodes that have the block elsewhere are away for so long that they are replaced.

use super::volumes::Volume;
use super::{POLL, RECOVERY, Scene};
use crate::damage;
use crate::world::Node;
use levee_core::ports::Runtime;
use levee_core::probe;
use levee_meta_state::{Decider, OnVolume, SetDisk};
use levee_proto::NodeId;
use levee_proto::api::{DiskState, ReplicaPlace, UpdateVolume};
use std::rc::Rc;
use std::time::Duration;

/// The longest wait for the replacement of absent nodes' replicas.
const ABSENCE: Duration = Duration::from_secs(25);

/// It becomes readable again when this is dropped.
struct BadSector {
    node: Rc<Node>,
    index: usize,
    position: u64,
}

impl Drop for BadSector {
    fn drop(&mut self) {
        self.node.disks[self.index].disk.make_readable(self.position);
    }
}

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
        if spare > 1 || world.one_in(2) {
            self.attach(volume, victim.node).await;
        }
        world.rt().sleep(POLL).await;
        let blocks = self.blocks_of(id, &victim).await;
        let Some((_, data)) = blocks.get(world.below(blocks.len().max(1) as u64) as usize) else { return };
        let Some(sector) = self.damage(&victim, data, false) else { return };

        if !world.one_in(3) {
            self.replace_absent(volume, &places[..spare]).await;
            self.settle().await;
        } else if self.is_read_by_restart(&sector).await {
            self.unread.take();
            self.settle().await;
        }
        self.verify_and_detach(volume, victim.node).await;
        self.settle().await;
    }

    /// Restarts the sector's node. Returns whether the recovery of its log has failed to read the sector.
    async fn is_read_by_restart(&self, sector: &BadSector) -> bool {
        let (world, disk) = (&self.world, &sector.node.disks[sector.index].disk);
        self.stop_nodes(&[sector.node.id]);
        let (before, end) = (disk.bad_reads(), world.rt().now() + RECOVERY);
        self.start_nodes();
        while sector.node.process.borrow().as_ref().is_some_and(|it| !it.is_serving()) && world.rt().now() < end {
            world.rt().sleep(Duration::from_millis(1)).await;
        }
        disk.bad_reads() > before
    }

    fn damage(&self, place: &ReplicaPlace, data: &[u8], anywhere: bool) -> Option<BadSector> {
        let node = self.world.node(place.node);
        let index = node.disks.iter().position(|disk| disk.id.get() == place.disk)?;
        let position = damage::find_block(&node.disks[index], data, anywhere)?;
        self.begin_fault(|| format!("a sector of {place:?} goes bad"));
        self.unread.borrow_mut().push(place.replica);
        node.disks[index].tainted.set(true);
        node.disks[index].disk.make_unreadable(position);
        Some(BadSector { node, index, position })
    }

    /// Writes a block of a volume with three copies, and makes it unreadable in `count` of them.
    async fn damage_last_write(&self, volume: &Volume, count: usize) -> Option<Vec<BadSector>> {
        self.settle().await;
        self.world.meta().state().volume(volume.id).filter(|it| it.copies == 3)?;
        self.write(volume, 1, 2).await?;
        self.detach(volume);
        self.begin_fault(|| format!("{} is left alone", volume.name));
        self.settle().await;
        let mut places = self.world.meta().state().volume(volume.id)?.chunks.get(&0)?.replicas.clone();
        places.rotate_left(self.world.below(3) as usize);
        Some(places[..count].iter().filter_map(|place| self.damage(place, &volume.last_write(), true)).collect())
    }

    /// At its start, the disk takes the write for a torn one.
    pub async fn bad_last_batch(&self) -> Option<()> {
        let volume = self.some_volume();
        let sector = self.damage_last_write(volume, 1).await?.pop()?;
        self.stop_nodes(&[sector.node.id]);
        self.start_nodes();
        self.settle().await;
        self.verify_and_detach(volume, sector.node.id).await;
        self.settle().await;
        Some(())
    }

    /// Only one of three copies is intact when the volume goes down to two.
    pub async fn fewer_copies(&self) -> Option<()> {
        let (world, volume) = (&self.world, self.some_volume());
        let _sectors = self.damage_last_write(volume, 2).await?;
        let request = UpdateVolume { copies: Some(2), ..UpdateVolume::default() };
        _ = world.meta().apply(&OnVolume { name: volume.name.clone(), request });
        world.rt().sleep(ABSENCE).await;
        self.verify_and_detach(volume, world.some_node().id).await;
        self.settle().await;
        Some(())
    }

    /// The gateway finds a block unreadable in two of three copies, before the third one's disk is declared dead.
    pub async fn dead_source(&self) -> Option<()> {
        let (world, volume) = (&self.world, self.some_volume());
        let sectors = self.damage_last_write(volume, 2).await?;
        let members = || Some(world.meta().state().volume(volume.id)?.chunks.get(&0)?.replicas.clone());
        let source = members()?.into_iter().find(|place| sectors.iter().all(|it| it.node.id != place.node))?;
        let gateway = sectors.first()?.node.id;
        self.stop_nodes(&[source.node]);
        if let Some(user) = self.attach(volume, gateway).await {
            world.rt().sleep(POLL).await;
            user.run(world, RECOVERY, async |gateway| gateway.scrub(|_, _| {}).await).await;
        }
        let has_spare = world.setup().nodes > 3;
        let end = world.rt().now() + if has_spare { RECOVERY } else { ABSENCE };
        while members()?.contains(&source) && world.rt().now() < end {
            world.rt().sleep(POLL).await;
        }
        if has_spare && members()?.contains(&source) {
            world.fail("stuck", &format!("{source:?} is not replaced: {:?}", self.health().conditions));
        }
        if world.one_in(2) {
            self.detach(volume);
        }
        world.rt().sleep(world.some_time(10_000)).await;
        self.start_nodes();
        self.settle().await;
        self.verify_and_detach(volume, gateway).await;
        self.settle().await;
        Some(())
    }

    async fn replace_absent(&self, volume: &Volume, absent: &[ReplicaPlace]) {
        let (world, end) = (&self.world, self.world.rt().now() + ABSENCE);
        self.stop_nodes(&absent.iter().map(|place| place.node).collect::<Vec<_>>());
        let is_member =
            || world.meta().state().volume(volume.id).is_some_and(|it| it.places().any(|it| absent.contains(&it.1)));
        if world.one_in(3) {
            return self.return_during_replacement(volume, absent, end).await;
        }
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

    /// The disks are back in service after their replacement has begun, and before it is committed.
    async fn return_during_replacement(&self, volume: &Volume, absent: &[ReplicaPlace], end: Duration) {
        let world = &self.world;
        let is_dead = |place: &ReplicaPlace| world.meta().state().is_on_dead_disk(place);
        while !absent.iter().all(is_dead) && world.rt().now() < end {
            world.rt().sleep(Duration::from_millis(1)).await;
        }
        // The move of a fragment is too short to be hit by chance.
        let is_moving = || Some(world.meta().state().volume(volume.id)?.cold.as_ref()?.reserved.is_some());
        let end = world.rt().now() + Duration::from_secs(5);
        while is_moving() == Some(false) && world.rt().now() < end {
            world.rt().sleep(Duration::from_millis(1)).await;
        }
        if is_moving() != Some(true) {
            world.rt().sleep(world.some_time(100)).await;
        }
        for ReplicaPlace { disk, .. } in absent {
            let (disk, state) = (*disk, DiskState::InService);
            _ = world.meta().apply(&SetDisk { disk, state, reason: None, by: Decider::Operator });
        }
        world.rt().sleep(world.some_time(4000)).await;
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
        self.unread.take();
    }
}
