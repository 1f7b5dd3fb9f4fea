//! What an incremental backup has to read beyond the changes.

use crate::catalog::Event;
use crate::limits::{MAP_REGIONS, REGION};
use crate::manifest::Backup;
use crate::read::merged;
use crate::repository::Repository;
use crate::store::Damaged;
use anyhow::Result;
use std::collections::BTreeSet;
use std::ops::Range;

impl Repository {
    /// Adds whole regions to the bytes that have changed since a backup: those whose blocks are in too many objects,
    /// and those that have a damaged one. `None`: a map of the backup is damaged, so it cannot be a base.
    pub async fn widen(&self, since: &Backup, changed: &[Range<u64>]) -> Result<Option<Vec<Range<u64>>>> {
        let damaged = self.catalog().await?.damaged;
        let touched: BTreeSet<u64> =
            changed.iter().flat_map(|range| range.start / REGION..range.end.div_ceil(REGION)).collect();
        let mut wide = changed.to_vec();
        for (number, name) in &since.maps {
            let first = number * MAP_REGIONS;
            if damaged.is_empty() && touched.range(first..first + MAP_REGIONS).next().is_none() {
                continue;
            }
            let map = match self.map(*name).await {
                Err(error) if Damaged::caused(&error) => {
                    return self.record_objects(Event::Damaged, &[*name]).await.map(|()| None);
                }
                Ok(_) if damaged.contains(name) => return Ok(None),
                map => map?,
            };
            for (in_map, runs) in map.regions() {
                let region = first + u64::from(in_map);
                let is_damaged = runs.iter().any(|run| damaged.contains(&run.object));
                if is_damaged || touched.contains(&region) && map.is_scattered(in_map) {
                    wide.push(region * REGION..(region + 1) * REGION);
                }
            }
        }
        Ok(Some(merged(wide)))
    }
}
