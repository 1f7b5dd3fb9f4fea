//! The free segments of a shard, in the order in which they will be used.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

#[derive(Default)]
pub struct FreeSegments {
    /// May be opened at once; by turn.
    ready: BTreeMap<u64, u32>,
    /// Have to be allocated first.
    unused: VecDeque<u32>,
    /// The ready ones that still take space on the device, with their turns.
    undiscarded: BTreeMap<u32, u64>,
    /// No segment from this one on was ever used.
    used_below: u32,
}

impl FreeSegments {
    pub fn ready(&self) -> u32 {
        self.ready.len() as u32
    }

    pub fn unused(&self) -> u32 {
        self.unused.len() as u32
    }

    pub fn undiscarded(&self) -> u32 {
        self.undiscarded.len() as u32
    }

    pub fn used_below(&self) -> u32 {
        self.used_below
    }

    pub fn mark_used_below(&mut self, end: u32) {
        self.used_below = self.used_below.max(end);
    }

    pub fn next_ready(&self) -> Option<u32> {
        self.ready.values().next().copied()
    }

    pub fn in_order(&self) -> impl Iterator<Item = u32> {
        self.ready.values().chain(&self.unused).copied()
    }

    pub fn push_ready(&mut self, segment: u32) {
        let turn = self.enqueue(segment);
        if segment < self.used_below {
            self.undiscarded.insert(segment, turn);
        }
    }

    pub fn push_discarded(&mut self, segment: u32) {
        self.enqueue(segment);
    }

    fn enqueue(&mut self, segment: u32) -> u64 {
        let turn = self.ready.last_key_value().map_or(0, |(last, _)| last + 1);
        self.ready.insert(turn, segment);
        turn
    }

    pub fn push_unused(&mut self, segment: u32) {
        self.unused.push_back(segment);
    }

    /// It comes first: after a restart, the first segments of a file may have space that later ones lack.
    pub fn return_unused(&mut self, segment: u32) {
        self.unused.push_front(segment);
    }

    pub fn pop_ready(&mut self) -> Option<u32> {
        let (_, segment) = self.ready.pop_first()?;
        self.undiscarded.remove(&segment);
        self.mark_used_below(segment + 1);
        Some(segment)
    }

    pub fn pop_unused(&mut self) -> Option<u32> {
        self.unused.pop_front().inspect(|segment| self.mark_used_below(segment + 1))
    }

    /// Removes and returns the unused segments that match.
    pub fn extract_unused(&mut self, matches: impl Fn(u32) -> bool) -> VecDeque<u32> {
        let extracted;
        (extracted, self.unused) = self.unused.drain(..).partition(|segment| matches(*segment));
        extracted
    }

    /// Removes the highest run of adjacent segments that are not discarded, at most `max` of them.
    pub fn pop_undiscarded(&mut self, max: u32) -> Range<u32> {
        let end = self.undiscarded.last_key_value().map_or(0, |(last, _)| last + 1);
        let turns: Vec<u64> = (0..end).rev().take(max as usize).map_while(|it| self.undiscarded.remove(&it)).collect();
        if !crate::mutant!("a segment is opened while it is discarded") {
            turns.iter().for_each(|turn| _ = self.ready.remove(turn));
        }
        end - turns.len() as u32..end
    }
}
