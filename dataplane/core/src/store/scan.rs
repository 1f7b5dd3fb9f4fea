//! What is at the start of segments: the first thing recovery looks at.
//!
//! Normally that is only the segments that the roots and the segment list name. Without a list that covers the replay,
//! it is all of them.

use super::layout::{BatchHeader, SegmentHeader, SegmentUse, ShardGeometry};
use super::limits::*;
use super::root::Root;
use super::segment_list::SegmentList;
use super::walk::Window;
use crate::ports::Disk;
use crate::sync::join_all;
use std::collections::BTreeSet;

/// Stands for what cannot be read.
const GARBAGE: u8 = 0xa5;

/// What a segment seems to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// Never written, or zeroed again.
    Zeros,
    /// What some devices return after a discard.
    Ones,
    Log {
        generation: u64,
        /// Batches of earlier generations from this number on are void.
        first_batch: u64,
    },
    Checkpoint(u64),
    /// Blocks that compaction has moved.
    Moves,
    /// None of these.
    Garbage,
    Unreadable,
    /// Not read, because no replay needs it.
    Skipped,
}

/// What the segments seem to be.
pub struct Scan {
    pub found: Vec<Found>,
    /// Earlier generations are not needed for replay, or are not known to be complete.
    pub needed_from: u64,
    /// As the segment list says; 0 without one.
    pub used_below: u32,
    pub is_full: bool,
}

impl Scan {
    /// Looks at the segments that the roots and the list name.
    pub async fn listed<D: Disk>(disk: &D, g: &ShardGeometry, roots: &[Root], list: &SegmentList) -> Scan {
        let named: BTreeSet<u32> = roots.iter().flat_map(|r| &r.segments).chain(&list.segments).copied().collect();
        let (needed_from, used_below) = (oldest_replay(roots).max(list.from_generation), list.used_below);
        let mut found = read_headers(disk, g, named, needed_from).await;
        search_damaged(disk, g, &mut found, needed_from, |_, f| matches!(f, Found::Garbage | Found::Ones)).await;
        Scan { found, needed_from, used_below, is_full: false }
    }

    /// Looks at every segment.
    pub async fn full<D: Disk>(disk: &D, g: &ShardGeometry, roots: &[Root], used_below: u32) -> Scan {
        crate::reached!("all segments scanned");
        tracing::info!(shard = g.shard, "reading the headers of all {} segments", g.segments);
        let needed_from = oldest_replay(roots);
        let mut found = read_headers(disk, g, 0..g.segments, needed_from).await;
        let end = found.iter().rposition(Found::has_header).map_or(0, |last| last + 1).max(used_below as usize);
        search_damaged(disk, g, &mut found, needed_from, |s, f| f == Found::Garbage && s < end + SCAN_MARGIN).await;
        Scan { found, needed_from, used_below, is_full: true }
    }

    /// Whether it has all segments that a replay from this root needs.
    pub fn covers(&self, root: &Root) -> bool {
        root.replay.generation >= self.needed_from
    }
}

impl Found {
    fn has_header(&self) -> bool {
        matches!(self, Found::Log { .. } | Found::Checkpoint(_) | Found::Moves)
    }
}

fn oldest_replay(roots: &[Root]) -> u64 {
    roots.iter().map(|r| r.replay.generation).min().unwrap_or(0)
}

/// Those of the segments that have a header. In a file, they are the ones whose space is allocated.
pub async fn with_header<D: Disk>(disk: &D, g: &ShardGeometry, segments: Vec<u32>) -> BTreeSet<u32> {
    let found = read_headers(disk, g, segments, u64::MAX).await;
    (0..).zip(found).filter(|(_, found)| found.has_header()).map(|(segment, _)| segment).collect()
}

async fn read_headers<D: Disk>(
    disk: &D,
    g: &ShardGeometry,
    segments: impl IntoIterator<Item = u32>,
    needed_from: u64,
) -> Vec<Found> {
    let mut found = vec![Found::Skipped; g.segments as usize];
    for group in Vec::from_iter(segments).chunks(SCAN_PARALLEL) {
        let headers = join_all(group.iter().map(|s| look_at(disk, g, *s, needed_from))).await;
        group.iter().zip(headers).for_each(|(segment, header)| found[*segment as usize] = header);
    }
    found
}

/// Identifies segments by their batches if their header is unreadable, or if they may be damaged.
async fn search_damaged<D: Disk>(
    disk: &D,
    g: &ShardGeometry,
    found: &mut [Found],
    needed_from: u64,
    may_be_damaged: impl Fn(usize, Found) -> bool,
) {
    let headed: BTreeSet<u64> = found.iter().filter_map(generation).collect();
    for (segment, f) in found.iter_mut().enumerate() {
        if *f == Found::Unreadable || may_be_damaged(segment, *f) {
            let inside = look_inside(disk, g, segment as u32, needed_from).await.unwrap_or(*f);
            // A batch that was put where it does not belong does not make a segment of what has a good one.
            if !generation(&inside).is_some_and(|generation| headed.contains(&generation)) {
                *f = inside;
            }
        }
    }
}

fn generation(found: &Found) -> Option<u64> {
    match found {
        Found::Log { generation, .. } => Some(*generation),
        _ => None,
    }
}

async fn look_at<D: Disk>(disk: &D, g: &ShardGeometry, segment: u32, needed_from: u64) -> Found {
    let Some(start) = first_blocks(disk, g.segment_pos(segment)).await else { return Found::Unreadable };
    match SegmentHeader::parse(g, &start) {
        // The header is that of an earlier use: a later one was lost, or put elsewhere.
        Some((usage, h)) if is_older(g, usage, &h, &start[BLOCK..], needed_from) => Found::Garbage,
        Some((SegmentUse::Log, h)) => Found::Log { generation: h.generation.get(), first_batch: h.first_batch.get() },
        Some((SegmentUse::Checkpoint, h)) => Found::Checkpoint(h.generation.get()),
        Some((SegmentUse::Moves, _)) => Found::Moves,
        None if start.iter().all(|b| *b == 0) => Found::Zeros,
        None if start.iter().all(|b| *b == 0xff) => Found::Ones,
        None => Found::Garbage,
    }
}

/// The first two blocks: a header, and what was written together with it. One of them alone says enough: what cannot be
/// read of them is filled with what is neither a header nor nothing.
async fn first_blocks<D: Disk>(disk: &D, pos: u64) -> Option<Vec<u8>> {
    if let Ok(both) = disk.read(pos, 2 * BLOCK).await {
        return Some(both.to_vec());
    }
    let (first, second) = (disk.read(pos, BLOCK).await.ok(), disk.read(pos + BLOCK as u64, BLOCK).await.ok());
    if first.is_none() && second.is_none() {
        return None;
    }
    let or_garbage = |block: Option<D::ReadBuf>| block.map_or_else(|| vec![GARBAGE; BLOCK], |block| block.to_vec());
    Some([or_garbage(first), or_garbage(second)].concat())
}

/// Whether a batch of a later use of the segment follows.
fn is_older(g: &ShardGeometry, usage: SegmentUse, h: &SegmentHeader, next: &[u8], needed_from: u64) -> bool {
    let Some(batch) = BatchHeader::peek(g, next, g.segment_size as usize - BLOCK) else { return false };
    // The number of a checkpoint says nothing of generations.
    let later = usage == SegmentUse::Checkpoint || batch.generation.get() > h.generation.get();
    later && batch.generation.get() >= needed_from
}

/// The header is bad: torn with the first batch, or damaged later, in which case the batches after
/// it still say what the segment was. `None`: there are none.
async fn look_inside<D: Disk>(disk: &D, g: &ShardGeometry, segment: u32, needed_from: u64) -> Option<Found> {
    let mut window = Window::new(disk, g, segment);
    let (batch, _) = window.find(BLOCK as u32, |generation, _| generation >= needed_from.max(1)).await?;
    Some(Found::Log { generation: batch.generation, first_batch: batch.number })
}
