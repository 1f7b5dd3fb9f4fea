//! Reading a chunk's blocks from its pack.

use super::{PackOf, Packs, Unreadable};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::Blocks;
use crate::pack::{Header, Index, Layout, Located};
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_buffer::{Buffer, Bytes};
use levee_proto::wire::{BlockEntry, BlockKind, ReadEntries};
use levee_proto::{BLOCK_SIZE, Seq, View};
use std::ops::Range;
use std::rc::Rc;

/// Frames that are at most so many bytes apart are read together.
const MAX_GAP: u32 = 32 << 10;

impl<R: Runtime, C: Cluster> Packs<R, C> {
    pub async fn index(&self, of: PackOf<'_>) -> Result<Rc<Index>, Unreadable> {
        if let Some(index) = self.indexes.borrow_mut().get(of.pack.id) {
            return Ok(index);
        }
        let index = Rc::new(Box::pin(self.verified(of, async |distrusted| self.load(of, distrusted).await)).await?);
        self.indexes.borrow_mut().insert(index.clone());
        Ok(index)
    }

    async fn load(&self, of: PackOf<'_>, distrusted: Option<u8>) -> Result<Option<Index>, Unreadable> {
        let header = self.read_repeated(of, 0, distrusted).await?;
        let Some(header) = Header::decode(&header, of.pack.id, of.pack.code) else { return Ok(None) };
        match self.read_stream(of, header.layout(), header.index(), distrusted).await {
            Err(Unreadable::Lost) if header.has_index_copies => Box::pin(self.load_copy(of, header, distrusted)).await,
            read => Ok(Index::decode(header, &read?)),
        }
    }

    async fn load_copy(
        &self,
        of: PackOf<'_>,
        header: Header,
        distrusted: Option<u8>,
    ) -> Result<Option<Index>, Unreadable> {
        let mut blocks = Vec::new();
        for block in header.index_copy() {
            blocks.push(self.read_repeated(of, block, distrusted).await?);
        }
        Ok(Index::decode(header, &Buffer::concat(&blocks)[..header.index().len()]))
    }

    /// Reads a block that every data fragment has. One of them is enough, even if its stripe cannot be decoded.
    async fn read_repeated(&self, of: PackOf<'_>, block: u32, distrusted: Option<u8>) -> Result<Bytes, Unreadable> {
        for number in 0..of.pack.code.data {
            match self.read_fragment(of, number, block..block + 1, distrusted).await {
                Err(Unreadable::Lost) => {}
                read => return read,
            }
        }
        Err(Unreadable::Lost)
    }

    /// Blocks as the view sees them, like the response of a replica. The entries have no seq. Unwanted blocks are
    /// absent, and do not fail the read if they are lost.
    pub async fn read(
        &self,
        of: PackOf<'_>,
        view: &View,
        blocks: Range<u32>,
        is_wanted: impl Fn(u32) -> bool,
    ) -> Result<Blocks, Unreadable> {
        let index = self.index(of).await?;
        let (layout, mut found) = (index.header.layout(), index.find(view, blocks.clone()));
        found.iter_mut().for_each(|one| *one = one.filter(|one| is_wanted(one.block)));
        match self.read_found(of, layout, &blocks, &found, MAX_GAP).await {
            Err(Unreadable::Lost) => Box::pin(self.read_found(of, layout, &blocks, &found, 0)).await,
            other => other,
        }
    }

    async fn read_found(
        &self,
        of: PackOf<'_>,
        layout: Layout,
        blocks: &Range<u32>,
        found: &[Option<Located>],
        max_gap: u32,
    ) -> Result<Blocks, Unreadable> {
        let spans = spans(found, max_gap);
        let attempt = async |distrusted| {
            let reads = join_all(spans.iter().map(|span| self.read_stream(of, layout, span.clone(), distrusted))).await;
            let parts = reads.into_iter().collect::<Result<Vec<Bytes>, Unreadable>>()?;
            Ok(self.decode(blocks.clone(), found, &spans, &parts))
        };
        self.verified(of, attempt).await
    }

    /// A fragment can hold wrong bytes under right checksums, if memory was corrupted while it was written. So an
    /// attempt whose result fails the pack's own checks is repeated without each fragment in turn.
    async fn verified<T>(
        &self,
        of: PackOf<'_>,
        attempt: impl AsyncFn(Option<u8>) -> Result<Option<T>, Unreadable>,
    ) -> Result<T, Unreadable> {
        for distrusted in [None].into_iter().chain((0..of.pack.code.width()).map(Some)) {
            let Some(result) = attempt(distrusted).await? else { continue };
            if let Some(fragment) = distrusted.and_then(|number| of.pack.fragment(number)) {
                self.mark_wrong(of, &fragment, "it differs from what was packed");
            }
            return Ok(result);
        }
        Err(Unreadable::Lost)
    }

    async fn read_stream(
        &self,
        of: PackOf<'_>,
        layout: Layout,
        bytes: Range<u32>,
        distrusted: Option<u8>,
    ) -> Result<Bytes, Unreadable> {
        let reads = layout.pieces(bytes).map(|piece| async move {
            Ok(self.read_fragment(of, piece.fragment, piece.blocks, distrusted).await?.slice(piece.bytes))
        });
        let mut pieces = join_all(reads).await.into_iter().collect::<Result<Vec<Bytes>, Unreadable>>()?;
        Ok(if pieces.len() == 1 { pieces.remove(0) } else { Buffer::concat(&pieces).into() })
    }

    /// `parts` has the bytes of `spans`.
    fn decode(
        &self,
        blocks: Range<u32>,
        found: &[Option<Located>],
        spans: &[Range<u32>],
        parts: &[Bytes],
    ) -> Option<Blocks> {
        let decoder = &mut *self.decoder.borrow_mut();
        decoder.reset();
        let mut data = Buffer::new(found.iter().flatten().filter(|one| one.frame.is_some()).count() * BLOCK_SIZE);
        let (mut places, mut entries) = (data.as_chunks_mut::<BLOCK_SIZE>().0.iter_mut(), ReadEntries::new());
        for (block, located) in blocks.zip(found) {
            let Some(located) = located else {
                entries.push(BlockEntry::absent(block));
                continue;
            };
            let mut entry =
                BlockEntry { block, kind: BlockKind::Zero, version: located.version, seq: Seq::ZERO, crc: 0 };
            if let Some(bytes) = located.frame.map(|frame| frame.bytes_of(block)) {
                let at = spans.partition_point(|span| span.end < bytes.end);
                let stored = &parts[at][(bytes.start - spans[at].start) as usize..][..bytes.len()];
                let (content, crc) = decoder.decode(located, stored)?;
                places.next()?.copy_from_slice(content);
                (entry.kind, entry.crc) = (BlockKind::Data, crc);
            }
            entries.push(entry);
        }
        Some((entries, data.into()))
    }
}

/// The parts of the stream that contain these blocks, in order.
fn spans(found: &[Option<Located>], max_gap: u32) -> Vec<Range<u32>> {
    let mut spans: Vec<_> = found.iter().flatten().filter_map(|one| Some(one.frame?.bytes_of(one.block))).collect();
    spans.sort_unstable_by_key(|span| span.start);
    spans.dedup_by(|next, last| {
        let is_near = next.start <= last.end + max_gap;
        last.end = if is_near { next.end.max(last.end) } else { last.end };
        is_near
    });
    spans
}
