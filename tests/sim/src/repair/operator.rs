//! An operator who follows the manual: wait for "All is well", destroy a disk, put in an empty one, and go on.

use super::{POLL, Scene};
use levee_core::ports::Runtime;
use levee_core::probe;
use levee_meta_state::{Decider, RemoveDisk, SetDisk};
use levee_proto::api::DiskState;

/// Polls between two comparisons with the disks while health stays good.
const CHECK_INTERVAL: u32 = 10;

impl Scene {
    pub async fn operate(&self) {
        let mut next_check = 0;
        for poll in 0_u32.. {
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
