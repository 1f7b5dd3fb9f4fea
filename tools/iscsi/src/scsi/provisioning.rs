//! Thin provisioning. Unmapped blocks are written as zeros, because a discard does not guarantee what they read as.

use super::request::{Request, Response};
use super::sense::{INVALID_FIELD, INVALID_PARAMETER, PARAMETER_LIST_LENGTH};
use crate::limits::{MAX_LBA_EXTENTS, MAX_TRANSFER, MAX_UNMAP_BLOCKS, MAX_UNMAP_RANGES, MAX_WRITE_SAME_BLOCKS};
use crate::unit::{Lock, Needs};
use bytes::{Buf, BufMut};
use levee_export::limits::{SECTOR, STATUS_TIME};
use levee_export::nbd::Marks;
use levee_export::{Command, Kind};
use std::ops::Range;
use tokio::time::timeout;

fn zeros(range: &Range<u64>, unmap: bool) -> Command {
    Command::new(Kind::Zero { unmap }, range.start, range.end - range.start)
}

pub async fn unmap(request: &Request<'_>) -> Response {
    const ANCHOR: u8 = 1;
    if request.cdb.0[1] & ANCHOR != 0 {
        return Err(INVALID_FIELD);
    }
    let descriptors = match request.data.split_at_checked(8) {
        Some((header, rest)) => &rest[..rest.len().min((&header[2..]).get_u16().into())],
        None if request.cdb.data_out_len() == 0 => &[],
        None => return Err(PARAMETER_LIST_LENGTH),
    };
    let ranges = descriptors.as_chunks::<16>().0.iter().map(|one| one.as_slice());
    let ranges = ranges.map(|mut one| request.range(one.get_u64(), one.get_u32().into()));
    let mut ranges = ranges.collect::<Result<Vec<_>, _>>()?;
    let blocks: u64 = ranges.iter().map(|range| (range.end - range.start) / SECTOR).sum();
    if ranges.len() > MAX_UNMAP_RANGES || blocks > MAX_UNMAP_BLOCKS.into() {
        return Err(INVALID_PARAMETER);
    }
    ranges.retain(|range| !range.is_empty());
    let span = ranges.iter().cloned().reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)).unwrap_or_default();
    let _permit = request.admit(Needs::Write, Lock::Shared(span)).await?;
    for range in &ranges {
        request.unit.execute(request.task, zeros(range, true)).await?;
    }
    Ok(Vec::new())
}

pub async fn write_same(request: &Request<'_>) -> Response {
    const UNMAP: u8 = 0x08;
    const UNSUPPORTED: u8 = 0x16;
    let (flags, block) = (request.cdb.0[1], &request.data);
    if flags & UNSUPPORTED != 0 || request.cdb.blocks().1 == 0 || request.offered != request.cdb.data_out_len() {
        return Err(INVALID_FIELD);
    }
    let range = request.named_range(MAX_WRITE_SAME_BLOCKS)?;
    let _permit = request.admit(Needs::Write, Lock::Shared(range.clone())).await?;
    if block.iter().all(|byte| *byte == 0) {
        return Ok(request.unit.execute(request.task, zeros(&range, flags & UNMAP != 0)).await?);
    }
    for start in range.clone().step_by(MAX_TRANSFER) {
        let len = MAX_TRANSFER.min((range.end - start) as usize);
        request.unit.execute(request.task, Command::write(start, block.repeat(len / block.len()))).await?;
    }
    Ok(Vec::new())
}

pub async fn lba_status(request: &Request<'_>) -> Response {
    let (first, most) = request.cdb.blocks();
    let rest = request.range(first, 1)?.start..request.unit.medium.size();
    drop(request.admit(Needs::Read, Lock::NO_BLOCKS).await?);
    // It is always right to say that blocks are mapped.
    let marks = timeout(STATUS_TIME, request.unit.tenure.data(rest.start)).await.ok().and_then(Result::ok);
    let marks = marks.filter(|marks| marks.part.contains(&rest.start));
    let marks = marks.unwrap_or_else(|| Marks { part: rest.clone(), ranges: vec![rest.clone()] });
    let mut out = vec![0; 8];
    let room = (most.saturating_sub(8) as usize / 16).clamp(1, MAX_LBA_EXTENTS);
    for (extent, is_mapped) in extents(&marks, rest).into_iter().take(room) {
        let blocks = u32::try_from((extent.end - extent.start) / SECTOR);
        out.put_u64(extent.start / SECTOR);
        out.put_u32(blocks.unwrap_or(1 << 31));
        out.put_slice(&[u8::from(!is_mapped), 0, 0, 0]);
        if blocks.is_err() {
            break;
        }
    }
    let len = out.len() as u32 - 4;
    out[..4].copy_from_slice(&len.to_be_bytes());
    out.truncate(most as usize);
    Ok(out)
}

/// Adjacent extents from the start of `within` on, and whether each is mapped.
fn extents(marks: &Marks, within: Range<u64>) -> Vec<(Range<u64>, bool)> {
    let (mut at, end, mut all) = (within.start, within.end.min(marks.part.end), Vec::new());
    for range in marks.ranges.iter().chain([&(end..end)]) {
        for (until, is_mapped) in [(range.start.min(end), false), (range.end.min(end), true)] {
            if at < until {
                all.push((at..until, is_mapped));
                at = until;
            }
        }
    }
    all
}
