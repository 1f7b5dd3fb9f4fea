//! An operator who follows the manual: wait for "All is well", destroy a disk, put in an empty one, and go on.

use super::{POLL, Scene};
use levee_core::ports::Runtime;
use levee_core::probe;
use levee_meta_state::{Decider, RemoveDisk, SetDisk};
use levee_proto::api::DiskState;
use std::time::Duration;

/// Polls between two comparisons with the disks while health stays good.
const CHECK_INTERVAL: u32 = 10;
/// Shorter than the silence after which a node counts as down.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

impl Scene {
    pub async fn operate(&self) {
        let mut next_check = 0;
        for poll in 0..u32::MAX {
            self.world.rt().sleep(POLL).await;
            if !self.is_well() {
                next_check = 0;
                continue;
            }
            if poll >= next_check && self.check_if_well().await {
                next_check = poll + CHECK_INTERVAL;
            }
            if self.replacements.get() > 0 && self.is_well() {
                self.replacements.set(self.replacements.get() - 1);
                self.replace_disk().await;
            }
        }
    }

    /// A disk is removed, and the gateways replace its copies and may close, all between two ticks of the leader.
    pub async fn removal_between_ticks(&self) -> Option<()> {
        let world = &self.world;
        self.settle().await;
        let place = world.meta().state().volume(self.some_volume().id)?.chunks.get(&0)?.replicas[0];
        let uses_disk = |id| world.meta().state().volume(id).unwrap().places().any(|(_, it)| it.disk == place.disk);
        let other = world.nodes().into_iter().find(|node| node.id != place.node)?.id;
        let mut open: Vec<_> = self.volumes.iter().filter(|volume| uses_disk(volume.id)).collect();
        for volume in &open {
            self.attach(volume, other).await?;
        }
        let position = world.node(place.node).disks.iter().position(|disk| disk.id.get() == place.disk)?;
        self.settle().await;

        self.is_leader_paused.set(true);
        world.log(|| format!("-- disk {} is removed", place.disk));
        world.replace_disk(place.node, position).await;
        _ = world.meta().apply(&RemoveDisk { disk: place.disk, force: true });
        let (end, closes) = (world.rt().now() + LONGEST_PAUSE, world.one_in(2));
        while !open.is_empty() && world.rt().now() < end {
            world.rt().sleep(Duration::from_millis(1)).await;
            open.extract_if(.., |volume| !uses_disk(volume.id))
                .filter(|_| closes)
                .for_each(|volume| self.detach(volume));
        }
        self.is_leader_paused.set(false);
        // A removal needs no time to be noticed, so health must be right at once.
        self.check_if_well().await;
        self.begin_fault(|| "the leader goes on".into());
        self.settle().await;
        Some(())
    }

    async fn replace_disk(&self) {
        let (world, node) = (&self.world, self.world.some_node());
        let (id, position) = (node.id, world.below(node.disks.len() as u64) as usize);
        let disk = node.disks[position].id.get();
        self.begin_fault(|| format!("disk {disk} of node {id} is replaced"));
        probe::hit("disk replaced");
        world.replace_disk(id, position).await;
        while !world.node(id).process.borrow().as_ref().is_some_and(|process| process.is_serving()) {
            world.rt().sleep(POLL).await;
        }
        match world.below(3) {
            0 => _ = world.meta().apply(&RemoveDisk { disk, force: true }),
            1 => _ = world.meta().apply(&SetDisk { disk, state: DiskState::Dead, reason: None, by: Decider::Operator }),
            _ => {}
        }
    }
}
