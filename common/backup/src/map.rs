//! Where the blocks of a GiB are. What no run covers is zero.

use crate::hash::Hash;
use crate::limits::{BLOCK, MAP_REGIONS, MAX_OBJECTS, REGION, REGION_BLOCKS};
use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Blocks of a region that lie side by side in an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The first of them, counted in the region.
    pub block: u16,
    pub count: u16,
    /// Where they begin in the object, blocks.
    pub at: u16,
    pub object: Hash,
    /// How many the object has, which gives the length of its header. Objects of 0.2.0 have none.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub frames: u8,
}

fn is_zero(number: &u8) -> bool {
    *number == 0
}

impl Run {
    /// Its bytes in the object's content.
    pub fn in_object(&self) -> Range<usize> {
        usize::from(self.at) * BLOCK..usize::from(self.at + self.count) * BLOCK
    }

    /// Its bytes on the disk, if it is a run of this region.
    pub fn on_disk(&self, region: u64) -> Range<u64> {
        let at = |block: u16| region * REGION + u64::from(block) * BLOCK as u64;
        at(self.block)..at(self.end())
    }

    pub fn end(&self) -> u16 {
        self.block + self.count
    }

    /// The blocks of it from one to another; none: there are none.
    pub fn part(&self, from: u16, to: u16) -> Option<Run> {
        (from < to).then(|| Run { block: from, count: to - from, at: self.at + (from - self.block), ..*self })
    }

    /// What is left of it outside of `gone`.
    fn without(&self, gone: &Range<u16>) -> impl Iterator<Item = Run> + use<> {
        let before = self.part(self.block, self.end().min(gone.start));
        let after = self.part(self.block.max(gone.end), self.end());
        before.into_iter().chain(after)
    }
}

/// The regions that hold anything, by their number in the map; their runs in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Map(BTreeMap<u16, Vec<Run>>);

impl Map {
    pub fn decode(bytes: &[u8]) -> Result<Map> {
        let map: Map = levee_format::parse("a map", bytes)?;
        for (region, runs) in &map.0 {
            ensure!(u64::from(*region) < MAP_REGIONS, "a map has a region {region}");
            let mut end = 0;
            for run in runs {
                let fits = |from: u16| from.checked_add(run.count).is_some_and(|to| to <= REGION_BLOCKS);
                ensure!(run.count > 0 && run.block >= end && fits(run.block) && fits(run.at), "a map has wrong runs");
                end = run.end();
            }
        }
        Ok(map)
    }

    pub fn encode(&self) -> Result<Vec<u8>> {
        Ok(serde_json::to_vec(self)?)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn regions(&self) -> impl Iterator<Item = (u16, &[Run])> {
        self.0.iter().map(|(region, runs)| (*region, &runs[..]))
    }

    /// Of one region.
    pub fn runs(&self, region: u16) -> &[Run] {
        self.0.get(&region).map_or(&[], |runs| runs)
    }

    /// Blocks that are not zero.
    pub fn blocks(&self) -> u64 {
        self.0.values().flatten().map(|run| u64::from(run.count)).sum()
    }

    pub fn objects(&self) -> BTreeSet<Hash> {
        self.0.values().flatten().map(|run| run.object).collect()
    }

    /// Whether the blocks of a region are in so many objects that it should be stored as a whole.
    pub fn is_scattered(&self, region: u16) -> bool {
        let runs = self.0.get(&region).into_iter().flatten();
        runs.map(|run| run.object).collect::<BTreeSet<_>>().len() >= MAX_OBJECTS
    }

    /// Makes blocks of a region zero.
    pub fn clear(&mut self, region: u16, blocks: Range<u16>) {
        let runs = self.0.remove(&region).unwrap_or_default();
        self.put(region, runs.iter().flat_map(|run| run.without(&blocks)));
    }

    /// Adds blocks to a region that were zero.
    pub fn put(&mut self, region: u16, fresh: impl IntoIterator<Item = Run>) {
        let mut runs = self.0.remove(&region).unwrap_or_default();
        runs.extend(fresh);
        runs.sort_unstable_by_key(|run| run.block);
        if !runs.is_empty() {
            self.0.insert(region, runs);
        }
    }
}

#[cfg(test)]
#[path = "map_tests.rs"]
mod tests;
