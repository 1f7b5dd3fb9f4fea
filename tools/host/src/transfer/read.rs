//! Reads ranges of a volume with many requests in flight.

use super::device::Device;
use crate::limits::{TRANSFER_PIECE, TRANSFER_WINDOW};
use levee_frontend::limits::SLOTS_PER_QUEUE;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Instant;

/// Passes offset and data of each piece to `deliver`, in the order of the ranges, at most `rate` bytes per second.
/// No piece crosses a multiple of [`TRANSFER_PIECE`]. Returns false as soon as `deliver` does.
pub fn read_ranges(
    device: &mut Device,
    ranges: impl Iterator<Item = Range<u64>>,
    rate: Option<u64>,
    mut deliver: impl FnMut(u64, Vec<u8>) -> bool,
) -> anyhow::Result<bool> {
    let (mut pieces, begun) = (ranges.flat_map(pieces_of).peekable(), Instant::now());
    // A piece's position is the number of bytes that were requested before it.
    let (mut requested, mut delivered) = (0, 0);
    let (mut in_flight, mut arrived) = ([(0, 0); SLOTS_PER_QUEUE], BTreeMap::new());
    while pieces.peek().is_some() || delivered < requested {
        while requested - delivered < TRANSFER_WINDOW
            && rate.is_none_or(|rate| requested as f64 <= begun.elapsed().as_secs_f64() * rate as f64)
            && let Some(tag) = device.free_slot()
            && let Some(Range { start, end }) = pieces.next()
        {
            device.read(tag, start, (end - start) as usize);
            in_flight[tag.slot] = (requested, (end - start) as usize);
            requested += end - start;
        }
        for (tag, offset) in device.turn()? {
            let (position, len) = in_flight[tag.slot];
            arrived.insert(position, (offset, device.data(tag, len)));
        }
        while let Some((offset, bytes)) = arrived.remove(&delivered) {
            delivered += bytes.len() as u64;
            if !deliver(offset, bytes) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn pieces_of(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let from =
        move |at: u64| (at < range.end).then(|| at..range.end.min((at + 1).next_multiple_of(TRANSFER_PIECE as u64)));
    std::iter::successors(from(range.start), move |piece| from(piece.end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_cut_at_multiples_of_a_piece() {
        let piece = TRANSFER_PIECE as u64;
        let cut: Vec<_> =
            [0..4096, piece..piece, piece - 4096..2 * piece + 4096].into_iter().flat_map(pieces_of).collect();
        assert_eq!(cut, [0..4096, piece - 4096..piece, piece..2 * piece, 2 * piece..2 * piece + 4096]);
    }
}
