//! Copying a chunk's entries, and those of its older pack, into a new pack while guests go on.
//!
//! Invariant: once the entries that were listed are copied, the pack has every write whose counter is below `covered`,
//! unless a write from `covered` on has replaced it or no live view reads it.

use super::spans::Spans;
use super::{Packing, Skipped, YIELD};
use crate::gateway::chunk::Chunk;
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::{Blocks, OpenFragment, with_data};
use crate::pack::{CELL_BLOCKS, FRAME_BLOCKS, Stripe, Writer};
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_proto::view::Keep;
use levee_proto::wire::{BlockEntry, BlockKind};
use levee_proto::{BLOCK_SIZE, Seq, Version, View};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// All versions of so many blocks follow each other in the stream, so that a read finds them in one place.
const GROUP_BLOCKS: u32 = 32;
/// Guests' requests wait for about so much compression.
const MAX_TURN: Duration = Duration::from_micros(250);

/// A pack that is being written.
pub(super) struct Job<'a> {
    pub chunk: &'a Rc<Chunk>,
    pub fragments: &'a [OpenFragment],
    pub writer: Writer,
    /// The counter of the chunk's first write that is not known to be in the pack.
    pub covered: u64,
    pub versions: BTreeSet<Version>,
    /// Absent for late writes, which keep their versions.
    pub spans: Option<Spans>,
    pub yielded_at: Duration,
}

/// Of a list, the entries that some view reads.
pub(super) fn live_entries(all: Vec<BlockEntry>, keep: &Keep) -> Vec<BlockEntry> {
    let (mut live, mut versions) = (Vec::with_capacity(all.len()), vec![]);
    for chain in all.chunk_by(|a, b| a.block == b.block) {
        versions.clear();
        versions.extend(chain.iter().map(|entry| entry.version));
        let is_read =
            |at: &usize| keep.reads(&versions, *at) && (*at == 0 || !crate::mutant!("a pack omits snapshots"));
        live.extend((0..chain.len()).filter(is_read).map(|at| chain[at]));
    }
    live
}

impl<R: Runtime, C: Cluster> Packing<R, C> {
    /// The entries of the writes after `above` whose counters are below `next`. Packing deletes every replica, so all
    /// members must list the same; `filter` removes what they may have pruned at different times.
    pub(super) async fn agreed_entries(
        &self,
        chunk: &Chunk,
        above: Seq,
        next: u64,
        filter: impl Fn(Vec<BlockEntry>) -> Vec<BlockEntry>,
    ) -> Result<Vec<BlockEntry>, Skipped> {
        let lists = join_all(chunk.members().into_iter().map(|(slot, _)| self.peers.list(chunk, slot, above))).await;
        let lists = lists.into_iter().collect::<Result<Vec<_>, _>>().map_err(|_| Skipped::Busy)?;
        // A later write may have reached only some members. The next listing has it.
        let (next, key) = (Seq::new(self.volume.epoch(), next), |entry: &BlockEntry| (entry.block, entry.version));
        let later: BTreeSet<_> = lists.iter().flatten().filter(|entry| entry.seq >= next).map(key).collect();
        let mut lists = lists.into_iter().map(|mut list| {
            list.retain(|entry| !later.contains(&key(entry)));
            filter(list)
        });
        let first = lists.next().filter(|_| chunk.is_healthy()).ok_or(Skipped::Busy)?;
        if lists.all(|other| other == first) { Ok(first) } else { Err(Skipped::Busy) }
    }

    /// Entries without a seq are those of the older pack. `is_paced`: within the repair rate.
    pub(super) async fn copy(
        &self,
        job: &mut Job<'_>,
        mut entries: Vec<BlockEntry>,
        is_paced: bool,
    ) -> Result<(), Skipped> {
        entries.sort_unstable_by_key(|entry| entry.block);
        let mut rest = &mut entries[..];
        while !rest.is_empty() {
            let paced = if is_paced { Some(self.volume.pace.begin().await) } else { None };
            let step_blocks = paced.as_ref().map_or(FRAME_BLOCKS, |step| step.blocks);
            let window;
            (window, rest) = rest.split_at_mut(window_len(rest, step_blocks));
            window.sort_unstable_by_key(|entry| (entry.version, entry.block));
            let mut reads = Vec::new();
            for listed in window.chunk_by(|a, b| a.version == b.version) {
                let data = listed.iter().filter(|entry| entry.kind == BlockKind::Data);
                let (packed, own): (Vec<BlockEntry>, Vec<BlockEntry>) = data.partition(|entry| entry.seq == Seq::ZERO);
                reads.push((
                    listed,
                    self.read_own(job.chunk, &own).await?,
                    self.read_packed(job.chunk, &packed).await?,
                ));
            }
            let mut blocks = Vec::new();
            for (listed, own, packed) in &reads {
                self.match_listed(job, listed, own.as_ref(), packed.as_ref(), &mut blocks)?;
            }
            self.append(job, blocks, step_blocks / CELL_BLOCKS).await?;
            self.volume.versions.advance(1);
            if let Some(step) = paced {
                step.end((window.iter().filter(|entry| entry.kind == BlockKind::Data).count() * BLOCK_SIZE) as u64)
                    .await;
            }
        }
        // Guests' writes wait for the end of the pack, so little is left for it.
        match job.writer.take_stripes(1) {
            Some(stripe) => self.write_stripe(job.fragments, stripe).await,
            None => Ok(()),
        }
    }

    async fn read_own(&self, chunk: &Rc<Chunk>, wanted: &[BlockEntry]) -> Result<Option<Blocks>, Skipped> {
        let Some((span, version)) = span(wanted) else { return Ok(None) };
        let mut members = chunk.members();
        members.sort_by_key(|(_, place)| place.node != self.volume.node);
        for (slot, _) in members {
            if chunk.look(slot, |member| member.is_good())
                && let Ok(read) = self.reader.read_version(chunk, slot, span.clone(), version, false).await
            {
                return Ok(Some(read));
            }
        }
        Err(Skipped::Busy)
    }

    async fn read_packed(&self, chunk: &Chunk, wanted: &[BlockEntry]) -> Result<Option<Blocks>, Skipped> {
        let Some((pack, (span, version))) = chunk.pack.as_ref().zip(span(wanted)) else { return Ok(None) };
        let is_wanted = |block| wanted.binary_search_by_key(&block, |entry| entry.block).is_ok();
        Ok(Some(self.packs.read(self.packs.own(pack), &View::only(version), span, is_wanted).await?))
    }

    /// Adds the `listed` entries of one version to `blocks`, with the data that was read.
    fn match_listed<'a>(
        &self,
        job: &Job<'_>,
        listed: &[BlockEntry],
        own: Option<&'a Blocks>,
        packed: Option<&'a Blocks>,
        blocks: &mut Vec<(BlockEntry, &'a [u8])>,
    ) -> Result<(), Skipped> {
        let by_block = |(entry, data): (BlockEntry, &'a [u8])| (entry.block, (entry, data));
        let own: BTreeMap<_, _> = own.into_iter().flat_map(with_data).map(by_block).collect();
        let packed: BTreeMap<_, _> = packed.into_iter().flat_map(with_data).map(by_block).collect();
        let rewritten = Seq::new(self.volume.epoch(), job.covered);
        for listed in listed {
            let is_packed = listed.seq == Seq::ZERO;
            match if is_packed { &packed } else { &own }.get(&listed.block) {
                _ if listed.kind != BlockKind::Data => blocks.push((*listed, &[][..])),
                Some((read, data)) if read == listed || (is_packed && read.kind == BlockKind::Data) => {
                    blocks.push((*read, *data))
                }
                // The next listing has it.
                Some((read, _)) if read.seq >= rewritten => {}
                _ => return Err(Skipped::Busy),
            }
        }
        Ok(())
    }

    /// `batch`: how many stripes to write at once. Small requests cost more CPU time than the data in them.
    async fn append(&self, job: &mut Job<'_>, mut blocks: Vec<(BlockEntry, &[u8])>, batch: u32) -> Result<(), Skipped> {
        for (entry, _) in &mut blocks {
            entry.version = job.spans.as_ref().map_or(entry.version, |spans| spans.first_of(entry.version));
            job.versions.insert(entry.version);
        }
        // If a snapshot was deleted since the listing, a block may have two entries in a span. The newer stays last.
        blocks.sort_by_key(|(entry, _)| (entry.block / GROUP_BLOCKS, entry.version, entry.block));
        let runs = blocks.chunk_by(|(a, _), (b, _)| (a.block + 1, a.version, a.kind) == (b.block, b.version, b.kind));
        for frame in runs.flat_map(|run| run.chunks(FRAME_BLOCKS as usize)) {
            self.append_frame(job, frame, batch).await?;
        }
        Ok(())
    }

    async fn append_frame(&self, job: &mut Job<'_>, frame: &[(BlockEntry, &[u8])], batch: u32) -> Result<(), Skipped> {
        let first = frame[0].0;
        if first.kind != BlockKind::Data {
            let mut tombstones = frame.iter().filter(|_| !crate::mutant!("a pack omits tombstones"));
            return Ok(tombstones.try_for_each(|(entry, _)| job.writer.add_tombstone(entry.block, entry.version))?);
        }
        let (crcs, data): (Vec<u32>, Vec<&[u8]>) = frame.iter().map(|(entry, data)| (entry.crc, *data)).unzip();
        job.writer.add_frame(first.block, first.version, &data.concat(), &crcs)?;
        match job.writer.take_stripes(batch) {
            Some(stripe) => self.write_stripe(job.fragments, stripe).await?,
            None if self.volume.rt.now() < job.yielded_at + MAX_TURN => return Ok(()),
            None => self.volume.rt.sleep(YIELD).await,
        }
        job.yielded_at = self.volume.rt.now();
        Ok(())
    }

    pub(super) async fn write_stripe(&self, fragments: &[OpenFragment], stripe: Stripe) -> Result<(), Skipped> {
        let cells = fragments.iter().zip(stripe.cells);
        let written = join_all(cells.map(|(to, cell)| self.peers.write_fragment(to, stripe.block, cell))).await;
        Ok(written.into_iter().collect::<Result<(), _>>()?)
    }
}

/// How many of the entries one step copies: all versions of whole frames, about `most` in all, within `most` blocks.
fn window_len(entries: &[BlockEntry], most: u32) -> usize {
    let first = entries[0].block;
    let by_count =
        entries.get(most as usize).map_or(u32::MAX, |entry| entry.block - (entry.block - first) % FRAME_BLOCKS);
    let end = by_count.clamp(first + 1, first + most.max(1));
    entries.partition_point(|entry| entry.block < end)
}

/// The blocks from the first to the last of these entries, and their version.
fn span(entries: &[BlockEntry]) -> Option<(Range<u32>, Version)> {
    let (first, last) = entries.first().zip(entries.last())?;
    Some((first.block..last.block + 1, first.version))
}
