//! Merges the disk reads of one request.
//!
//! Overwrites cut a range that was written at once into runs with small gaps between them. Reading across such a gap
//! is cheaper than another disk request.

use super::limits::{BLOCK, MAX_BATCH_DATA, MAX_READ_GAP};
use levee_buffer::Bytes;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

/// Sorted ranges of locations that cover all `runs`. None leaves a segment, and together they are at most
/// twice as long as the runs. They span no gap in the `faulty` segments.
pub fn coalesce(mut runs: Vec<Range<u32>>, segment_blocks: u32, faulty: &BTreeSet<u32>) -> Vec<Range<u32>> {
    let mut allowance: u32 = runs.iter().map(|run| run.end - run.start).sum();
    runs.sort_unstable_by_key(|run| run.start);
    runs.dedup_by(|next, merged| {
        let (gap, end) = (next.start.saturating_sub(merged.end), merged.end.max(next.end));
        let joins = gap <= MAX_READ_GAP.min(allowance)
            && next.start / segment_blocks == merged.start / segment_blocks
            && (gap == 0 || !faulty.contains(&(next.start / segment_blocks)))
            && (end - merged.start) as usize <= MAX_BATCH_DATA / BLOCK;
        if joins {
            (merged.end, allowance) = (end, allowance - gap);
        }
        joins
    });
    runs
}

/// Joins runs by copying the overwrites into the gaps of the read around them, if there is one. Each of the `places`
/// is a run's read, and its bytes in that. `None` leaves the reads as they are.
pub fn join_in_place(reads: &mut [io::Result<Bytes>], places: &[(usize, Range<usize>)]) -> Option<Bytes> {
    let (outer, len) = (places.first()?.0, places.iter().map(|(_, place)| place.len()).sum::<usize>());
    let targets = || places.iter().scan(0, |end, (_, place)| Some(std::mem::replace(end, *end + place.len())));
    let is_in_place = places.iter().zip(targets()).all(|((read, place), at)| *read != outer || place.start == at);
    if !is_in_place || reads.iter().any(Result::is_err) {
        return None;
    }
    let mut whole = std::mem::take(reads[outer].as_mut().ok().filter(|data| data.len() == len)?).into_buffer();
    for ((read, place), at) in places.iter().zip(targets()).filter(|((read, _), _)| *read != outer) {
        let data = reads[*read].as_ref().expect("no read has failed");
        whole[at..at + place.len()].copy_from_slice(&data[place.clone()]);
    }
    Some(whole.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overwrites_are_copied_into_the_gaps_of_the_read_around_them() {
        let join = |other, places: &[_]| join_in_place(&mut [other, Ok(Bytes::from_static(b"ab--e-g"))], places);
        let other = || Ok(Bytes::from_static(b"fcd"));
        let places = [(1, 0..2), (0, 1..3), (1, 4..5), (0, 0..1), (1, 6..7)];
        assert_eq!(join(other(), &places).unwrap(), "abcdefg");
        assert_eq!(join(Err(io::ErrorKind::Other.into()), &places), None);
        assert_eq!(join(other(), &places[..4]), None);
        assert_eq!(join(other(), &[(1, 0..2), (0, 1..2), (1, 4..5), (0, 0..2), (1, 6..7)]), None);
    }

    #[test]
    fn runs_merge_within_the_limits() {
        assert_eq!(coalesce(vec![0..3, 500..501, 4..9, 499..500], 1024, &[2].into()), [0..9, 499..501]);
        assert_eq!(coalesce(vec![0..1, 4..5, 8..9], 1024, &[2].into()), [0..5, 8..9]);
        for apart in
            [[2048..2050, 2051..2053], [1020..1024, 1024..1028], [0..200, 200..400], [0..50, 51 + MAX_READ_GAP..100]]
        {
            assert_eq!(coalesce(apart.to_vec(), 1024, &[2].into()), apart);
        }
    }
}
