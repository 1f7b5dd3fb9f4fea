//! Segments of moved blocks. A block that outlives its segment will probably outlive the next one too. Kept apart from
//! new writes, such blocks stay packed, and are not copied again and again.
//!
//! These segments are no part of the log, and nothing replays them. Their batches only tell compaction what they hold.
//!
//! Invariants:
//! - Blocks are durable there before the log gets the record that refers to them.
//! - The segment is not reused until that record is applied.
//! - It is opened only from spare space. The reserve serves moves through the log.

use super::inner::Inner;
use super::layout::{BATCH_HEADER_LEN, BatchHeader, BatchId, SegmentHeader, SegmentUse};
use super::limits::*;
use super::record::{Moved, Record};
use super::state::{ColdSegment, State};
use crate::ports::{Disk, Runtime, is_no_space};
use levee_buffer::{Buffer, Bytes};
use std::io;
use std::rc::Rc;
use zerocopy::IntoBytes;

/// No batch of the log has this generation.
const ID: BatchId = BatchId { generation: 0, number: 0, first_record: 0 };

impl ColdSegment {
    fn headers_len(&self) -> usize {
        if self.offset == 0 { 2 * BLOCK } else { BLOCK }
    }

    /// Blocks that its next batch may have.
    fn room(&self, segment_size: u32) -> usize {
        ((segment_size - self.offset) as usize).saturating_sub(self.headers_len()) / BLOCK
    }
}

impl State {
    fn open_cold(&mut self) -> Option<ColdSegment> {
        let is_affordable = self.segments.count() >= min_segments_for_cold() && self.spare() > 1;
        if self.cold.is_none() && self.index.has_format_3 && is_affordable {
            self.cold = self.segments.open_cold().map(|segment| ColdSegment { segment, offset: 0 });
            self.cold.inspect(|cold| _ = self.faulty_segments.remove(&cold.segment));
        }
        self.cold
    }

    /// Bytes that moves can write before they need another segment.
    pub fn cold_room(&self) -> u64 {
        self.cold.map_or(0, |cold| self.geometry.segment_size - cold.offset).into()
    }

    /// Makes the rest of the segment available to compaction. Returns whether one was open.
    pub fn close_cold(&mut self) -> bool {
        self.cold.take().map(|cold| self.segments.close_cold(cold.segment)).is_some()
    }
}

/// Writes the first of these blocks, and takes them off both lists. Returns the record that the log must get.
/// `None`: they have to go through the log.
pub async fn write<D: Disk, R: Runtime>(
    inner: &Inner<D, R>,
    moved: &mut Vec<Moved>,
    data: &mut Bytes,
) -> io::Result<Option<Record>> {
    let Some(cold) = inner.state.borrow_mut().open_cold() else { return Ok(None) };
    let (g, count) = (&inner.geometry, moved.len().min(cold.room(inner.geometry.segment_size)));
    let (mut headers, len) = (Buffer::zeroed(cold.headers_len()), count * BLOCK);
    if cold.offset == 0 {
        let header = SegmentHeader::new(g, SegmentUse::Moves, ID.generation, ID.number);
        headers[..size_of::<SegmentHeader>()].copy_from_slice(header.as_bytes());
    }
    let (header, contents) =
        (&mut headers[cold.headers_len() - BLOCK..], Record::Move { blocks: moved[..count].into() });
    contents.encode(&mut header[BATCH_HEADER_LEN..]);
    BatchHeader::seal(g, ID, 1, contents.encoded_len(), len, header);
    let needs_sync = !(inner.power_safe_cache || crate::mutant!("moved blocks are not synced"));
    let (pos, pieces) = (g.segment_pos(cold.segment) + u64::from(cold.offset), vec![headers.into(), data.slice(..len)]);
    let written = inner.disk.write_gathered(pos, Rc::new(pieces), needs_sync).await;
    let s = &mut *inner.state.borrow_mut();
    if let Err(e) = written {
        s.close_cold();
        return if is_no_space(&e) { Ok(None) } else { Err(e) };
    }
    crate::reached!("blocks moved to a segment of their own");
    let data_at = cold.offset + cold.headers_len() as u32;
    s.cold = Some(ColdSegment { offset: data_at + len as u32, ..cold });
    s.segments.begin_relocation(cold.segment);
    if s.cold.is_some_and(|cold| cold.room(g.segment_size) == 0) {
        s.close_cold();
    }
    data.split_to(len);
    Ok(Some(Record::Relocate { to: g.location(cold.segment, data_at), blocks: moved.drain(..count).collect() }))
}
