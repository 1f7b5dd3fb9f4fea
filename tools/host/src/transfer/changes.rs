//! From a volume into a backup: only what has changed.

use super::read::read_ranges;
use crate::limits::TRANSFER_PIECE;
use crate::progress::Update;
use crate::transfer::Job;
use crate::transfer::device::{Device, Socket};
use levee_backup::{BLOCK, Change, REGION};
use levee_image::is_zero;
use levee_proto::api::ByteRange;
use tokio::sync::mpsc::Sender;

// So each piece lies within one region.
const _: () = assert!(REGION.is_multiple_of(TRANSFER_PIECE as u64));

/// Reads parts of a volume, in order and whole blocks each, and hands on every region once; at most `rate` bytes per
/// second. It ends early if nobody wants the rest.
pub fn read_changes(
    socket: &Socket,
    parts: &[ByteRange],
    rate: Option<u64>,
    changes: &Sender<Change>,
    job: &Job,
) -> anyhow::Result<()> {
    let mut device = Device::new(socket, job)?;
    let (size, mut current) = (device.capacity(), None::<Change>);
    let ranges = parts.iter().map(|part| part.offset..part.offset.saturating_add(part.length).min(size));
    let hand_on = |change: Option<Change>| change.is_none_or(|change| changes.blocking_send(change).is_ok());
    let is_complete = read_ranges(&mut device, ranges, rate, |offset, bytes| {
        job.progress.report(Update::Advance(bytes.len() as u64));
        let region = offset / REGION;
        let finished = current.take_if(|change| change.region != region);
        add(current.get_or_insert_with(|| Change { region, changed: vec![], data: vec![] }), offset, &bytes);
        hand_on(finished)
    })?;
    if is_complete && hand_on(current) { device.finish() } else { Ok(()) }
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
