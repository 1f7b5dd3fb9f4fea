//! Backups of snapshots, and volumes that are used while the one is restored that they begin with.

use crate::encryption;
use crate::faults;
use crate::guest::Guest;
use crate::snapshots;
use crate::world::World;
use levee_buffer::Bytes;
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_meta_state::{AttachRepair, DetachRepair};
use levee_proto::api::{ByteRange, CreateClones, Family, RestoreSource, SnapshotName};
use levee_proto::{BLOCK_SIZE, VolumeId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use uuid::Uuid;

/// One read in so many fails.
const FAILS: u64 = 5;
/// How often it is seen to it that backups have a gateway.
const TEND: Duration = Duration::from_secs(1);

/// The blocks of each that are not zero.
#[derive(Default)]
pub struct Backups(RefCell<Vec<BTreeMap<u64, Bytes>>>);

impl Backups {
    /// `None`: it cannot be read now.
    pub fn read(&self, world: &World, id: Uuid, range: ByteRange) -> Option<Bytes> {
        if world.one_in(FAILS) {
            return None;
        }
        let all = self.0.borrow();
        let backup = &all[id.as_u128() as usize];
        let blocks = range.offset / BLOCK_SIZE as u64..(range.offset + range.length) / BLOCK_SIZE as u64;
        let mut bytes = vec![];
        for (block, content) in backup.range(blocks.clone()) {
            bytes.resize(range.length as usize, 0);
            let at = (block - blocks.start) as usize * BLOCK_SIZE;
            bytes[at..at + BLOCK_SIZE].copy_from_slice(content);
        }
        Some(bytes.into())
    }
}

/// A new guest, whose volume begins with a backup of a snapshot.
pub async fn restore(world: &World, guest: &Guest) {
    let Some((shown, blocks)) = snapshots::back_up(world, guest).await else { return };
    let name = format!("r{}", world.guests().len());
    let Some(volume) = world.meta().state().volume(guest.volume()).cloned() else { return };
    let id = {
        let mut all = world.backups().0.borrow_mut();
        all.push(blocks);
        Uuid::from_u128(all.len() as u128 - 1)
    };
    let content = format!("{:064x}", id.as_u128());
    let create = CreateClones {
        from: SnapshotName { volume: guest.name().into(), snapshot: "backup".into() },
        names: Family::single(name.clone()),
        size: None,
        copies: Some(volume.copies),
        min_copies: Some(volume.min_copies),
        restore: Some(RestoreSource { repository: "r".into(), id, content, size: volume.size }),
        options: encryption::options(world),
    };
    match world.meta().apply(&create) {
        Ok(_) => reached!("volume restored from a backup"),
        Err(problem) => return world.log(|| format!("not restored: {}", problem.detail)),
    }
    let parent = world.meta().state().volume_named(&name).ok().and_then(|info| info.parent);
    if let Some(parent) = parent {
        let this = world.clone();
        world.rt().spawn(async move { tend(&this, parent.id).await });
    }
    world.add_clone(&name, shown);
    faults::attach(world, &name);
}

/// As the meta servers do: the backup has a gateway somewhere until all of it is there.
async fn tend(world: &World, backup: VolumeId) {
    while world.meta().state().has_chores(backup) {
        let attachment = world.meta().state().volume(backup).and_then(|v| v.attachment.clone());
        let is_up = |node| world.alive().contains(&node);
        match attachment {
            Some(at) if !is_up(at.node) => _ = world.meta().apply(&DetachRepair { volume: backup, attachment: at.id }),
            Some(_) => {}
            None => {
                let node = world.some_node().id;
                _ = world.meta().apply(&AttachRepair { volume: backup, node });
            }
        }
        world.rt().sleep(TEND).await;
    }
}
