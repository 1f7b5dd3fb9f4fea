//! Commands that read and write blocks.

use super::request::{Request, Response};
use super::sense::{Failure, INVALID_FIELD, PARTIAL_BLOCK, Sense};
use crate::limits::{MAX_COMPARE_BLOCKS, MAX_LONG_READ, MAX_TRANSFER};
use crate::unit::{Lock, Needs};
use levee_export::Command;
use levee_export::limits::SECTOR;
use std::ops::Range;

const MAX_BLOCKS: u64 = MAX_TRANSFER as u64 / SECTOR;

/// iPXE ignores the block limits, and reads a boot file with one command.
pub async fn read(request: &Request<'_>) -> Response {
    let range = request.named_range(MAX_LONG_READ as u64 / SECTOR)?;
    let _permit = request.admit(Needs::Read, Lock::Shared(range.clone())).await?;
    let piece = |start: u64| read_range(request, start..range.end.min(start + MAX_TRANSFER as u64));
    let mut data = piece(range.start).await?;
    for start in range.clone().step_by(MAX_TRANSFER).skip(1) {
        data.extend(piece(start).await?);
    }
    Ok(data)
}

async fn read_range(request: &Request<'_>, range: Range<u64>) -> Response {
    if range.is_empty() {
        return Ok(Vec::new());
    }
    Ok(request.unit.read(request.task, range).await?)
}

/// If the initiator offers fewer blocks than it names, only those are written, and it is told the difference.
pub async fn write(request: Request<'_>) -> Response {
    let range = request.named_range(MAX_BLOCKS)?;
    if !(request.data.len() as u64).is_multiple_of(SECTOR) {
        return Err(PARTIAL_BLOCK);
    }
    let _permit = request.admit(Needs::Write, Lock::Shared(range.clone())).await?;
    if request.data.is_empty() {
        return Ok(Vec::new());
    }
    Ok(request.unit.execute(request.task, Command::write(range.start, request.data)).await?)
}

/// Compares the blocks with all of the data, with one block that is repeated, or with nothing.
pub async fn verify(request: &Request<'_>) -> Response {
    let range = request.named_range(MAX_BLOCKS)?;
    if request.cdb.0[1] >> 1 & 3 == 2 || request.data.len() as u64 != request.cdb.data_out_len() {
        return Err(INVALID_FIELD);
    }
    let _permit = request.admit(Needs::Read, Lock::Shared(range.clone())).await?;
    compare(&read_range(request, range).await?, &request.data)?;
    Ok(Vec::new())
}

fn compare(found: &[u8], expected: &[u8]) -> Result<(), Failure> {
    match found.iter().zip(expected.iter().cycle()).position(|(found, expected)| found != expected) {
        Some(offset) => Err(Failure::Check(Sense::miscompare(offset))),
        None => Ok(()),
    }
}

/// The lock lasts from the read to the end of the write, also while the storage daemon restarts.
pub async fn compare_and_write(mut request: Request<'_>) -> Response {
    if request.cdb.blocks().1 > MAX_COMPARE_BLOCKS.into() || request.offered != request.cdb.data_out_len() {
        return Err(INVALID_FIELD);
    }
    let range = request.named_range(MAX_BLOCKS)?;
    let lock = if mutant!("compare and write is not exclusive") { Lock::Shared } else { Lock::Exclusive };
    let _permit = request.admit(Needs::Write, lock(range.clone())).await?;
    if range.is_empty() {
        return Ok(Vec::new());
    }
    let new = request.data.split_off(request.data.len() / 2);
    compare(&read_range(&request, range.clone()).await?, &request.data)?;
    Ok(request.unit.execute(request.task, Command::write(range.start, new)).await?)
}

/// PRE-FETCH and SYNCHRONIZE CACHE. There is no cache.
pub async fn check_only(request: &Request<'_>, needs: Needs) -> Response {
    let (first, count) = request.cdb.blocks();
    request.range(first, count)?;
    request.admit(needs, Lock::NO_BLOCKS).await.map(|_| Vec::new())
}
