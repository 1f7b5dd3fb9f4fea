//! Scrubbing: every block of every copy is read back now and then, and the copies are compared by digest, while guests
//! go on. What is found bad is copied from another member.

use super::compare::merge;
use crate::gateway::chunk::{Chunk, Pack, Slot, Swap};
use crate::gateway::cluster::Cluster;
use crate::gateway::io::Reader;
use crate::gateway::packs::{Flaw, Packs};
use crate::gateway::peers::{Peers, Waits};
use crate::gateway::volume::{Stopped, Volume, count};
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_proto::BLOCKS_PER_CHUNK;
use levee_proto::units::BLOCK_SIZE;
use levee_proto::wire::MAX_BLOCKS;
use std::rc::Rc;
use std::time::Duration;

/// Before another attempt at a copy that could not be read.
const RETRY: Duration = Duration::from_secs(1);

/// What one pass over a volume found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scrubbed {
    /// Blocks read, of all copies.
    pub blocks: u64,
    /// Of these: did not match their checksums.
    pub bad: u64,
    /// Copies that differed from the others.
    pub different: u64,
    /// Copies that could not be looked at, or were behind anyway.
    pub skipped: u64,
}

pub struct Scrub<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
    pub reader: Rc<Reader<R, C>>,
    pub packs: Rc<Packs<R, C>>,
}

impl<R: Runtime, C: Cluster> Scrub<R, C> {
    /// Scrubs the volume again and again, so that a pass takes about `options.scrub_period`; the first perhaps at once.
    pub async fn run(&self) {
        let Some(period) = self.volume.options.scrub_period else { return };
        let orders = self.volume.opened.versions.scrub.as_deref();
        let mut idle = Duration::from_millis(orders.map_or(0, |orders| orders.idle_ms));
        if orders.map_or(self.volume.options.scrub_at_once, |orders| orders.at_once) {
            self.until_whole().await;
            if self.finish_pass(Duration::ZERO, &mut idle).await.is_err() {
                return;
            }
        }
        while !self.volume.is_stopped() && self.finish_pass(period, &mut idle).await.is_ok() {}
    }

    /// Copies are made first.
    async fn until_whole(&self) {
        let is_whole = || self.volume.health().is_whole();
        while !is_whole() && !self.volume.is_stopped() {
            self.volume.pause(RETRY).await;
        }
    }

    /// Continues the pass at a rate at which a whole one takes `period`. `idle`: how much of the first pause has passed
    /// under earlier gateways.
    async fn finish_pass(&self, period: Duration, idle: &mut Duration) -> Result<(), Stopped> {
        let (chunks, next) = (self.volume.chunks.all(), &self.volume.counters.scrub_next);
        if chunks.is_empty() {
            self.volume.pause(period / 10).await;
        }
        for chunk in chunks.iter().filter(|chunk| chunk.index >= next.get()) {
            self.volume.pause((period / chunks.len() as u32).saturating_sub(std::mem::take(idle))).await;
            // The first chunk may be due before the takeover has ended.
            if !chunk.is_fully_reachable() {
                self.volume.pause(RETRY).await;
            }
            self.scrub_chunk(chunk, &mut Scrubbed::default()).await?;
            self.volume.check_stopped()?;
            next.set(chunk.index + 1);
        }
        self.volume.check_stopped()?;
        next.set(0);
        count(&self.volume.counters.scrub_passes, 1);
        Ok(())
    }

    /// Scrubs the whole volume once, in the background of what guests do. What is bad is being repaired when it
    /// returns.
    pub async fn scrub(&self, mut tell: impl FnMut(u32, u32)) -> Result<Scrubbed, Stopped> {
        let mut found = Scrubbed::default();
        let chunks = self.volume.chunks.all();
        for (done, chunk) in chunks.iter().enumerate() {
            tell(done as u32, chunks.len() as u32);
            self.scrub_chunk(chunk, &mut found).await?;
        }
        Ok(found)
    }

    /// Scrubs a chunk. Returns whether the chunk now knows of all bad blocks in its current members and fragments.
    pub(super) async fn find_all_damage(&self, chunk: &Rc<Chunk>) -> bool {
        let absent = chunk.copies() - chunk.current_members() + chunk.pack.as_ref().map_or(0, |pack| pack.away().len());
        let mut found = Scrubbed::default();
        let is_done = self.scrub_chunk(chunk, &mut found).await.is_ok();
        is_done && found.skipped <= absent as u64 && (found.bad == 0 || chunk.has_damage())
    }

    pub(super) async fn scrub_chunk(&self, chunk: &Rc<Chunk>, found: &mut Scrubbed) -> Result<(), Stopped> {
        self.volume.check_stopped()?;
        // It may have been packed since the pass began.
        let Some(chunk) = &self.volume.chunks.get(chunk.index) else { return Ok(()) };
        if let Some(pack) = &chunk.pack {
            self.scrub_pack(chunk, pack, found).await;
        }
        if !chunk.is_served() {
            found.skipped += chunk.copies() as u64;
            return Ok(());
        }
        for (slot, _) in chunk.members() {
            if !self.scrub_member(chunk, slot, found).await? {
                found.skipped += 1;
            }
        }
        self.compare(chunk, found).await;
        Ok(())
    }

    async fn scrub_pack(&self, chunk: &Chunk, pack: &Pack, found: &mut Scrubbed) {
        let scrubbed = self.packs.scrub(pack).await;
        found.blocks += scrubbed.blocks;
        // The fragments of a pack that was merged meanwhile are deleted.
        for (_, flaw) in scrubbed.flaws.values().filter(|_| chunk.swap() == Swap::None) {
            *match flaw {
                Flaw::Unreachable => &mut found.skipped,
                Flaw::Bad => &mut found.bad,
                Flaw::Different => &mut found.different,
            } += 1;
        }
    }

    /// Reads a copy back; whether all of it could be looked at.
    async fn scrub_member(&self, chunk: &Rc<Chunk>, slot: Slot, found: &mut Scrubbed) -> Result<bool, Stopped> {
        let (mut from, mut sparseness) = (0, 1);
        while from < BLOCKS_PER_CHUNK {
            self.volume.check_stopped()?;
            if !chunk.look(slot, |m| m.is_known()) {
                return Ok(false);
            }
            let paced = self.volume.pace.begin().await;
            let end = (from + (paced.blocks * sparseness).min(MAX_BLOCKS)).min(BLOCKS_PER_CHUNK);
            match self.peers.scan(chunk, slot, from..end, Waits::Nobody).await {
                Ok(scanned) => {
                    found.blocks += u64::from(scanned.blocks);
                    found.bad += scanned.bad.len() as u64;
                    count(&self.volume.counters.scrubbed_blocks, u64::from(scanned.blocks));
                    self.reader.note_bad_blocks(chunk, slot, &scanned.bad).await;
                    // Where few blocks are stored, a step covers more of the chunk.
                    (from, sparseness) = (end, ((end - from) / scanned.blocks.max(1)).max(1));
                    paced.end(u64::from(scanned.blocks) * BLOCK_SIZE as u64).await;
                }
                Err(_) => {
                    drop(paced);
                    self.volume.rt.sleep(RETRY).await;
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Compares the copies of a chunk: by digest if nothing is written meanwhile, else entry by entry.
    async fn compare(&self, chunk: &Rc<Chunk>, found: &mut Scrubbed) {
        let members: Vec<Slot> = chunk.members().into_iter().map(|(slot, _)| slot).collect();
        let members: Vec<Slot> = members.into_iter().filter(|slot| chunk.look(*slot, |m| m.is_good())).collect();
        let digests = join_all(members.iter().map(|slot| self.peers.digest(chunk, *slot))).await;
        let Ok(digests) = digests.into_iter().collect::<Result<Vec<_>, _>>() else { return };
        if digests.iter().any(|digest| *digest != digests[0]) {
            let held = chunk.held_up_to(self.volume.epoch());
            let lacking = merge(&self.volume, &self.peers, chunk, &members, held).await;
            found.different += lacking.map_or(0, |lacking| lacking.len() as u64);
        }
    }
}
