//! Copies that lose acknowledged entries without knowing it: the last batch of a log rots, or a disk is put back to an
//! earlier state. Only the gateway that has the acknowledgements can notice, or one that has a later baseline. So these
//! are trials, which no other fault disturbs.

use crate::check::shard_of;
use crate::trials::{BASE, BLOCKS, Load, SPACE_BOUND, Verdict};
use crate::world::{Node, World};
use crate::{damage, faults};
use levee_buffer::Bytes;
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_core::sync::timeout;
use levee_meta_state::{Chunk, Detach, EnableFeature, RecordFindings};
use levee_proto::api::{FEATURE_FINDINGS, FEATURE_WRITE_QUORUMS};
use levee_proto::wire::{BlockEntry, Scope};
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK, Epoch, Version};
use levee_testing::{CrashStyle, MemDisk};
use std::rc::Rc;
use std::time::Duration;

/// Far more often than a leader, so that many baselines meet a takeover.
const RECORD_INTERVAL: Duration = Duration::from_millis(500);
/// After this time, a read counts as blocked.
const BLOCKED: Duration = Duration::from_secs(3);

pub fn enable(world: &World) {
    for feature in [FEATURE_FINDINGS, FEATURE_WRITE_QUORUMS].into_iter().filter(|_| world.setup().has_quorums) {
        world.meta().apply(&EnableFeature { feature: feature.into() }).expect("all nodes have it");
    }
}

/// Does the leader's part in runs without one.
pub async fn keep_recording(world: World) {
    while world.setup().has_quorums {
        world.rt().sleep(RECORD_INTERVAL).await;
        for device in world.guests().iter().filter_map(|guest| guest.device()).filter(|device| !device.is_over()) {
            let Some(findings) = device.gateway.report().findings.filter(|it| it.baseline.is_some()) else { continue };
            drop(
                world
                    .meta()
                    .apply(&RecordFindings { findings: vec![(device.process.node, findings)], is_final: false }),
            );
        }
    }
}

/// The disks of a node as they are at one moment.
struct Image(Rc<Node>, Vec<MemDisk>);

impl Image {
    fn of(node: &Rc<Node>) -> Image {
        Image(node.clone(), node.disks.iter().map(|disk| disk.disk.fork(CrashStyle::KeepAll, 0)).collect())
    }

    /// Leaves the node down.
    fn put_back(&self, world: &World) {
        reached!("disk put back to an earlier state");
        world.kill(&self.0, true);
        self.0.disks.iter().zip(&self.1).for_each(|(disk, fork)| disk.disk.put_back(fork));
        world.log(|| format!("-- the disks of node {} are put back", self.0.id));
    }
}

impl Load {
    fn chunk(&self) -> Result<Chunk, String> {
        let state = self.world.meta().state();
        state.volume(self.guest.volume()).and_then(|volume| volume.chunks.get(&0)).cloned().ok_or("no chunk".into())
    }

    async fn write_some(&self) {
        for _ in 0..1 + self.world.below(4) {
            let block = self.world.below(BLOCKS);
            self.write(block..(block + 1 + self.world.below(3)).min(BLOCKS)).await;
        }
    }

    /// Waits until the newest gateway has all copies, and has had time to commit and report that.
    async fn settle(&self) -> Verdict {
        let is_newest =
            || self.guest.device().is_some_and(|it| it.epoch.0 == self.world.meta().epoch(self.guest.volume()));
        self.write_some().await;
        self.until("all copies", SPACE_BOUND, || is_newest() && self.is_whole()).await?;
        self.world.rt().sleep(self.world.setup().commit_period + 2 * RECORD_INTERVAL).await;
        self.until("all copies", SPACE_BOUND, || self.is_whole()).await
    }

    /// Returns when the next gateway is there.
    async fn reattach(&self, not_on: &Node) -> Verdict {
        let before = self.world.meta().epoch(self.guest.volume());
        faults::attach_elsewhere(&self.world, self.guest.name(), not_on.id);
        self.until("a new gateway", SPACE_BOUND, || self.guest.device().is_some_and(|it| it.epoch.0 > before)).await
    }

    /// Every copy that may serve a block has what was written last.
    async fn read_all_copies(&self) -> Verdict {
        let device = self.guest.device().ok_or("it is not served")?;
        for block in 0..BLOCKS {
            let copies = device.gateway.read_each_copy(BASE + block * BLOCK_SIZE as u64).await;
            if let Some([(one, _), (other, _)]) = copies.array_windows().find(|[a, b]| a.1 != b.1) {
                return Err(format!("disks {one} and {other} would serve different data of block {block}"));
            }
        }
        if self.is_served().await? { Ok(()) } else { Err("it cannot be read".into()) }
    }

    /// One node loses what a guest, a catch-up or a takeover has written last.
    pub(crate) async fn lose_writes(&self) -> Verdict {
        let (world, volume) = (&self.world, self.world.setup().volumes[0]);
        let own = self.guest.device().ok_or("it is not served")?.process.node;
        let place = self.chunk()?.replicas.into_iter().find(|place| place.node != own);
        let Some(victim) = place.filter(|_| volume.min_copies >= 2).map(|it| world.node(it.node)) else {
            return Ok(());
        };
        let can_miss_writes = volume.copies > volume.min_copies || (world.setup().has_quorums && volume.copies == 2);
        for _ in 0..2 + world.below(3) {
            if world.one_in(5) {
                self.lose_committed_entry(&victim, can_miss_writes && volume.copies > 2).await?;
            } else {
                self.lose_end_of_log(&victim, can_miss_writes).await?;
            }
            self.settle().await?;
            self.read_all_copies().await?;
        }
        Ok(())
    }

    async fn lose_end_of_log(&self, victim: &Rc<Node>, can_miss_writes: bool) -> Verdict {
        let world = &self.world;
        let mut image = world.one_in(4).then(|| Image::of(victim));
        self.write_some().await;
        if can_miss_writes && !world.one_in(4) {
            world.kill(victim, false);
            self.write_some().await;
            world.start(victim);
            match world.below(3) {
                0 => self.reattach(victim).await?,
                // Its largest seq is then that of a guest's write, before or after the repairs.
                1 => {
                    world.rt().sleep(world.some_time(500)).await;
                    self.write_some().await;
                }
                _ => {}
            }
            image = image.or_else(|| world.one_in(3).then(|| Image::of(victim)));
            self.until("all copies", SPACE_BOUND, || self.is_whole()).await?;
        }
        world.rt().sleep(world.some_time(3000)).await;
        // No single copy may be all there is of a write.
        let is_settled = || self.is_whole() && self.chunk().is_ok_and(|chunk| chunk.quorum.is_none());
        self.until("the usual quorum", SPACE_BOUND, is_settled).await?;
        world.rt().sleep(Duration::from_millis(20)).await;
        world.kill(victim, true);
        match image {
            Some(image) => image.put_back(world),
            None => victim.disks.iter().for_each(|disk| damage::rot_last_batch(world, disk)),
        }
        world.start(victim);
        Ok(())
    }

    /// Earlier releases could leave a copy without an entry below its commit point.
    async fn lose_committed_entry(&self, victim: &Rc<Node>, can_be_late: bool) -> Verdict {
        let world = &self.world;
        self.settle().await?;
        let (chunk, epoch) = (self.chunk()?, world.meta().epoch(self.guest.volume()));
        world.meta().apply(&Detach { name: self.guest.name().into() }).map_err(|problem| problem.detail)?;
        self.until("the detach", SPACE_BOUND, || self.guest.device().is_none_or(|device| device.is_over())).await?;
        let place = chunk.replicas.iter().find(|place| place.node == victim.id).ok_or("the copy has moved")?;
        let shard = shard_of(world, chunk.id, place)?;
        shard.load(chunk.id, 0..BLOCKS_PER_CHUNK).await.map_err(|e| e.to_string())?;
        let block = (BASE / 4 / BLOCK_SIZE as u64 + world.below(BLOCKS)) as u32;
        let absent = BlockEntry { version: Version::FIRST, ..BlockEntry::absent(block) };
        let dropped = shard.repair(chunk.id, Epoch(epoch + 1), Scope::Named, vec![absent], Bytes::new());
        dropped.await.map_err(|e| e.to_string())?;
        let is_late = can_be_late && world.one_in(2);
        if is_late {
            world.kill(victim, false);
        }
        self.reattach(victim).await?;
        if is_late {
            self.write_some().await;
            world.start(victim);
        }
        Ok(())
    }

    /// All nodes of the chunk but one return in a state from before the last baseline, and that one returns later.
    /// Of two copies, it may be recorded as behind.
    pub(crate) async fn put_disks_back(&self) -> Verdict {
        let world = &self.world;
        let mut nodes: Vec<_> = self.chunk()?.replicas.iter().map(|place| world.node(place.node)).collect();
        let newest = nodes.swap_remove(world.below(nodes.len() as u64) as usize);
        if !world.setup().has_quorums || nodes.is_empty() {
            return Ok(());
        }
        let volume = world.setup().volumes[0];
        let goes_on_alone = (volume.copies, volume.min_copies, nodes.len()) == (2, 2, 1) && world.one_in(2);
        if goes_on_alone {
            self.reattach(&newest).await?;
            self.settle().await?;
        }
        let old: Vec<_> = nodes.iter().map(Image::of).collect();
        if goes_on_alone {
            world.kill(&newest, false);
            self.write_some().await;
            world.rt().sleep(4 * RECORD_INTERVAL).await;
        } else {
            if world.one_in(2) {
                self.reattach(&newest).await?;
            }
            self.settle().await?;
        }
        world.meta().apply(&Detach { name: self.guest.name().into() }).map_err(|problem| problem.detail)?;
        world.nodes().iter().for_each(|node| world.kill(node, false));
        let right: Vec<_> = nodes.iter().map(Image::of).collect();
        old.iter().for_each(|image| image.put_back(world));
        world.nodes().iter().filter(|node| node.id != newest.id).for_each(|node| world.start(node));
        self.reattach(&newest).await?;
        self.is_served().await?;
        world.start(&newest);
        if !self.is_served().await? {
            // An operator would salvage the volume, or find the right disks.
            reached!("old disks blocked a volume");
            world.meta().apply(&Detach { name: self.guest.name().into() }).map_err(|problem| problem.detail)?;
            right.iter().for_each(|image| image.put_back(world));
            nodes.iter().for_each(|node| world.start(node));
            self.reattach(&newest).await?;
        }
        self.settle().await?;
        self.read_all_copies().await
    }

    /// An error if it is, and reads old data.
    async fn is_served(&self) -> Result<bool, String> {
        let device = self.guest.device().ok_or("it is not served")?;
        let read = timeout(self.world.rt(), BLOCKED, device.gateway.read(BASE, BLOCKS as usize * BLOCK_SIZE)).await;
        let Some(data) = read.transpose().map_err(|failure| format!("{failure:?}"))? else { return Ok(false) };
        let is_right = data.concat().chunks(BLOCK_SIZE).map(|block| block[0]).eq(self.stamps.borrow().iter().copied());
        if is_right { Ok(true) } else { Err("it reads what old disks hold".into()) }
    }
}
