//! Flattening: a clone is made independent of its ancestors, a volume that is being restored of its backup.
//!
//! What it lacks is copied into it, as writes of its own: each under the lock of its blocks, and only where the volume
//! still has nothing itself. Ancestors do not change, so what to write is read before blocks are locked, and guests
//! wait for no more than a write.

use crate::bitmap::BlockSet;
use crate::gateway::chunk::{Chunk, Held, Mode};
use crate::gateway::clones::{Ancestors, Found, Priority};
use crate::gateway::cluster::{Accomplished, Cluster};
use crate::gateway::io::{Reader, Writer};
use crate::gateway::packs::Packs;
use crate::gateway::snapshots::Snapshots;
use crate::gateway::volume::{Failure, Stopped, Unread, Volume};
use crate::ports::Runtime;
use levee_buffer::Bytes;
use levee_proto::units::BLOCK_SIZE;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Before what cannot be done is tried again.
const RETRY: Duration = Duration::from_millis(200);
/// Between two looks for a grant of space.
const SPACE_POLL: Duration = Duration::from_millis(50);
/// Before all is looked through again when an ancestor has a block that no copy of it can read.
const LOST_RETRY: Duration = Duration::from_secs(60);
/// Blocks in one write of what guests wait for. Writes of a whole megabyte fill the segments of a log badly.
const GUEST_BLOCKS: u32 = 128;

pub struct Flattening<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub packs: Rc<Packs<R, C>>,
    pub ancestors: Rc<Ancestors<R, C>>,
    pub snapshots: Rc<Snapshots<R, C>>,
    pub reader: Rc<Reader<R, C>>,
    pub writer: Rc<Writer<R, C>>,
}

impl<R: Runtime, C: Cluster> Flattening<R, C> {
    /// Flattens the volume as soon as the meta server wants it to be.
    pub async fn run(&self) {
        let versions = &self.volume.versions;
        while !self.volume.is_stopped() && !self.ancestors.is_empty() {
            let changed = self.volume.changed.listen();
            if !versions.told().flatten || self.volume.ciphers.is_locked {
                changed.await;
                continue;
            }
            match self.flatten().await {
                Ok(()) => {
                    self.snapshots.accomplished(Accomplished::Flattened).await;
                    if !versions.told().flatten {
                        self.ancestors.forget();
                    }
                }
                // It stays a clone as long as that block is not written.
                Err(Failure::Lost) => self.volume.pause(LOST_RETRY).await,
                Err(Failure::Stopped(_)) => {}
            }
        }
    }

    /// Copies all that ancestors have and the volume lacks.
    async fn flatten(&self) -> Result<(), Failure> {
        if let Some(backup) = self.ancestors.backup() {
            return self.restore(&backup).await;
        }
        let geometry = self.volume.opened.geometry;
        let start = |index: &u32| geometry.address(geometry.group_of(*index).start, 0);
        for at in self.ancestors.indexes().iter().map(start).collect::<BTreeSet<u64>>() {
            for unit in geometry.extents(at, self.volume.size().saturating_sub(at).min(geometry.group_size())) {
                let blocks = unit.offset / BLOCK_SIZE as u32..(unit.offset + unit.len) / BLOCK_SIZE as u32;
                self.copy_unit(unit.chunk_index, blocks, None, Priority::Background).await?;
            }
        }
        Ok(())
    }

    /// Copies a stripe unit; what guests wait for is not paced. `fetched`: what begins there of the backup.
    pub(super) async fn copy_unit(
        &self,
        index: u32,
        unit: Range<u32>,
        fetched: Option<&Bytes>,
        priority: Priority,
    ) -> Result<(), Failure> {
        let mut from = unit.start;
        while from < unit.end && self.ancestors.have(index) {
            self.wait_for_space().await?;
            let paced = match priority {
                Priority::Guest => None,
                Priority::Background => Some(self.volume.pace.begin_write().await),
            };
            let end = (from + paced.as_ref().map_or(GUEST_BLOCKS, |step| step.blocks)).min(unit.end);
            let fetched = fetched.map(|data| data.slice((from - unit.start) as usize * BLOCK_SIZE..));
            let fetched = fetched.as_ref();
            let copied = self.reader.patiently(async |_| self.flatten_blocks(index, from..end, fetched).await).await;
            if let Some(step) = paced {
                step.end(copied.as_ref().map_or(0, |blocks| u64::from(*blocks)) * BLOCK_SIZE as u64).await;
            }
            self.volume.pace.use_space(u64::from(copied?) * BLOCK_SIZE as u64);
            self.volume.versions.advance(1);
            from = end;
        }
        Ok(())
    }

    async fn wait_for_space(&self) -> Result<(), Stopped> {
        while !self.volume.pace.has_space() {
            self.volume.check_stopped()?;
            self.volume.pause(SPACE_POLL).await;
        }
        Ok(())
    }

    /// Copies blocks of one stripe unit; how many.
    async fn flatten_blocks(&self, index: u32, blocks: Range<u32>, fetched: Option<&Bytes>) -> Result<u32, Unread> {
        let mut found = match self.lacking(index, &blocks).await? {
            Some(lacks) if lacks.is_empty() => return Ok(0),
            Some(lacks) => Found::wanting(blocks.clone(), |block| lacks.contains(block)),
            None => Found::nothing(blocks.clone()),
        };
        match fetched {
            Some(data) => found.take_run(blocks.clone(), data.clone()),
            None => self.ancestors.read(index, &mut found).await?,
        }
        let bytes = found.into_data().into_plain();
        let mut wanted = BlockSet::default();
        let is_zero = |block: &[u8]| block == [0; BLOCK_SIZE];
        let inherited = blocks.clone().zip(bytes.as_chunks::<BLOCK_SIZE>().0).filter(|(_, block)| !is_zero(*block));
        inherited.for_each(|(b, _)| wanted.insert(b));
        if wanted.is_empty() {
            return Ok(0);
        }
        if self.volume.chunks.get(index).is_none() {
            self.writer.allocated(index).await?;
        }
        let mut copied = 0;
        while let Some(run) = wanted.next_run(0, blocks.len() as u32) {
            let Some((chunk, held)) = self.hold_lacking(index, &mut wanted, &run).await? else { continue };
            let at = (run.start - blocks.start) as usize * BLOCK_SIZE;
            let data = bytes.slice(at..at + run.len() * BLOCK_SIZE);
            self.writer.write_held(&chunk, run.clone(), self.writer.payload(index, run.start, data), held).await?;
            copied += run.len() as u32;
            wanted.remove_range(run);
        }
        Ok(copied)
    }

    /// The blocks of a range that the volume does not have itself; `None`: it has nothing of the chunk.
    async fn lacking(&self, index: u32, blocks: &Range<u32>) -> Result<Option<BlockSet>, Stopped> {
        while let Some(chunk) = self.volume.served_chunk(index).await? {
            self.reader.list_presence(&chunk).await;
            if let Some(packed) = self.packed_blocks(&chunk).await
                && let Some(mut missing) = chunk.presence.missing(blocks)
            {
                missing.subtract(&packed);
                return Ok(Some(missing));
            }
            self.volume.pause(RETRY).await;
        }
        Ok(None)
    }

    /// The blocks that the head finds in the chunk's pack; `None`: that cannot be read now.
    async fn packed_blocks(&self, chunk: &Chunk) -> Option<BlockSet> {
        let Some(pack) = chunk.pack.as_ref().filter(|_| !crate::mutant!("flattening overwrites a pack")) else {
            return Some(BlockSet::default());
        };
        let index = self.packs.index(self.packs.own(pack)).await.ok()?;
        Some(index.presence(&self.volume.versions.head_view()).0)
    }

    /// Locks a run if the volume still lacks all of it; else takes what it has out of what is wanted.
    async fn hold_lacking(
        &self,
        index: u32,
        wanted: &mut BlockSet,
        run: &Range<u32>,
    ) -> Result<Option<(Rc<Chunk>, Held)>, Stopped> {
        let (chunk, held) = self.volume.hold(index, run, Mode::Exclusive).await;
        let chunk = chunk.expect("the chunks of a clone are not freed");
        let lacks = self.lacking(index, run).await?.unwrap_or_default();
        let had: Vec<u32> = run.clone().filter(|b| !lacks.contains(*b)).collect();
        had.iter().for_each(|b| wanted.remove(*b));
        Ok(had.is_empty().then_some((chunk, held)))
    }
}
