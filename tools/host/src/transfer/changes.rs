//! From a volume into a backup: only what has changed.

use crate::limits::TRANSFER_PIECE;
use crate::progress::Update;
use crate::transfer::Job;
use crate::transfer::device::{Device, Socket};
use levee_backup::{BLOCK, Change, REGION};
use levee_image::is_zero;
use levee_proto::api::ByteRange;
use std::collections::BTreeMap;
use std::iter::successors;
use std::ops::Range;
use std::time::Instant;
use tokio::sync::mpsc::Sender;

/// A region of which not everything has been read.
struct Partial {
    in_flight: usize,
    change: Change,
}

/// Reads parts of a volume, in order and whole blocks each, and hands on every region once; at most `rate` bytes per
/// second. It ends early if nobody wants the rest.
pub fn read_changes(
    socket: &Socket,
    parts: &[ByteRange],
    rate: Option<u64>,
    changes: &Sender<Change>,
    job: &Job,
) -> anyhow::Result<()> {
    let (mut device, begun, mut asked) = (Device::new(socket, job)?, Instant::now(), 0);
    let mut pieces = pieces(parts, device.capacity()).peekable();
    let (mut partial, mut lengths) = (BTreeMap::<u64, Partial>::new(), BTreeMap::new());
    while pieces.peek().is_some() || !device.is_idle() {
        while rate.is_none_or(|rate| asked as f64 <= begun.elapsed().as_secs_f64() * rate as f64)
            && let Some(tag) = device.free_slot()
            && let Some(piece) = pieces.next()
        {
            let (region, len) = (piece.start / REGION, (piece.end - piece.start) as usize);
            let begun = || Partial { in_flight: 0, change: Change { region, changed: vec![], data: vec![] } };
            partial.entry(region).or_insert_with(begun).in_flight += 1;
            lengths.insert(piece.start, len);
            asked += len;
            device.read(tag, piece.start, len);
        }
        for (tag, offset) in device.turn()? {
            let bytes = device.data(tag, lengths.remove(&offset).unwrap_or_default());
            job.progress.report(Update::Advance(bytes.len() as u64));
            let number = offset / REGION;
            let Some(mut region) = partial.remove(&number) else { continue };
            region.in_flight -= 1;
            add(&mut region.change, offset, &bytes);
            if region.in_flight > 0 || pieces.peek().is_some_and(|next| next.start / REGION == number) {
                partial.insert(number, region);
            } else if changes.blocking_send(region.change).is_err() {
                return Ok(());
            }
        }
    }
    device.finish()
}

/// Parts that are read with one request: within a region, and not too large.
fn pieces(parts: &[ByteRange], size: u64) -> impl Iterator<Item = Range<u64>> {
    parts.iter().flat_map(move |part| {
        let end = part.offset.saturating_add(part.length).min(size);
        let most = |at: u64| ((at / REGION + 1) * REGION).min(at + TRANSFER_PIECE as u64);
        let from = move |at: u64| (at < end).then(|| at..end.min(most(at)));
        successors(from(part.offset), move |piece| from(piece.end))
    })
}

/// Notes blocks that were read, without those that are zero.
fn add(change: &mut Change, offset: u64, bytes: &[u8]) {
    let first = (offset % REGION / BLOCK as u64) as u16;
    change.changed.push(first..first + bytes.len().div_ceil(BLOCK) as u16);
    for (number, block) in (first..).zip(bytes.chunks(BLOCK)).filter(|(_, block)| !is_zero(block)) {
        let follows = |(start, bytes): &&mut (u16, Vec<u8>)| *start + (bytes.len() / BLOCK) as u16 == number;
        match change.data.last_mut().filter(follows) {
            Some((_, run)) => run.extend_from_slice(block),
            None => change.data.push((number, block.to_vec())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_cut_at_regions() {
        let part = |offset, length| ByteRange { offset, length };
        let (piece, region) = (TRANSFER_PIECE as u64, REGION);
        let parts = [part(0, 4096), part(region - 4096, 8192), part(2 * region, u64::MAX)];
        let cut: Vec<_> = pieces(&parts, 2 * region + piece + 4096).collect();
        let expected = [
            0..4096,
            region - 4096..region,
            region..region + 4096,
            2 * region..2 * region + piece,
            2 * region + piece..2 * region + piece + 4096,
        ];
        assert_eq!(cut, expected);
    }

    #[test]
    fn zeros_are_left_out() {
        let mut change = Change { region: 1, changed: vec![], data: vec![] };
        let mut bytes = vec![1; 5 * BLOCK];
        bytes[2 * BLOCK..3 * BLOCK].fill(0);
        add(&mut change, REGION + 3 * BLOCK as u64, &bytes);
        add(&mut change, REGION + 8 * BLOCK as u64, &vec![2; BLOCK]);
        assert_eq!(change.changed, [3..8, 8..9]);
        let runs: Vec<_> = change.data.iter().map(|(start, bytes)| (*start, bytes.len() / BLOCK)).collect();
        assert_eq!(runs, [(3, 2), (6, 3)]);
    }
}
