//! Merges the disk reads of one request.
//!
//! Overwrites cut a range that was written at once into runs with small gaps between them. Reading across such a gap
//! is cheaper than another disk request.

use super::limits::{BLOCK, MAX_BATCH_DATA, MAX_READ_GAP};
use std::collections::BTreeSet;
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

#[cfg(test)]
mod tests {
    use super::*;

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
