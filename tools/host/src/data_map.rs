//! Which parts of a volume hold data, so that commands which copy it can skip the rest.

use crate::diff;
use crate::gateway::{self, Gateway};
use crate::limits::MAX_MAPPED_RANGES;
use crate::progress::{Progress, Update};
use anyhow::ensure;
use levee_api_client::MetaClient;
use levee_export::nbd::Marks;
use levee_proto::api::{ByteRange, DataMap, VolumeInfo};
use std::ops::Range;

/// Where the volume may hold data, in order; `None`: anywhere. A map is used only if it is complete.
pub async fn mapped(gateway: &Gateway, name: &str, volume: &VolumeInfo, progress: &Progress) -> Option<Vec<ByteRange>> {
    let page = async |offset| Ok(gateway.client.data_map(name, offset).await?);
    match collect(volume.size, MAX_MAPPED_RANGES, page).await {
        Ok(ranges) => Some(ranges),
        Err(error) => {
            progress.report(Update::Warning(format!("the holes of {name} are unknown and are read too: {error:#}")));
            // This tells only which groups of chunks are allocated.
            diff::ranges(gateway, name, &diff::EVERYTHING).await.ok()
        }
    }
}

pub fn marks(part: Range<u64>, ranges: &[ByteRange]) -> Marks {
    Marks { part, ranges: ranges.iter().map(|range| range.offset..range.offset.saturating_add(range.length)).collect() }
}

/// One page of the map of a volume that is served, for a client that requests block status.
pub async fn page_at(meta: &MetaClient, name: &str, offset: u64) -> anyhow::Result<Marks> {
    let map = gateway::find(meta, name).await?.client.data_map(name, offset).await?;
    Ok(marks(offset..map.end, &map.ranges))
}

/// Joins the pages of a map. Beyond `limit` ranges, the holes within each page count as data.
async fn collect(
    size: u64,
    limit: usize,
    page: impl AsyncFn(u64) -> anyhow::Result<DataMap>,
) -> anyhow::Result<Vec<ByteRange>> {
    let (mut all, mut offset) = (Vec::<ByteRange>::new(), 0);
    while offset < size {
        let DataMap { ranges, end } = page(offset).await?;
        ensure!(end > offset && ranges.is_sorted_by_key(|range| range.offset), "the data map is malformed");
        let (first, end) = (all.len(), end.min(size));
        for range in ranges {
            let (start, stop) = (range.offset.max(offset), range.offset.saturating_add(range.length).min(end));
            if start >= stop {
                continue;
            }
            let is_full = all.len() >= limit && all.len() > first;
            match all.last_mut().filter(|last| is_full || last.offset + last.length >= start) {
                Some(last) => last.length = last.length.max(stop - last.offset),
                None => all.push((start..stop).into()),
            }
        }
        offset = end;
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn page(offset: u64) -> anyhow::Result<DataMap> {
        let (ranges, end) = match offset {
            0 => (vec![0..1, 3..4, 8..10], 10),
            10 => (vec![8..12, 14..15, 17..22], 20),
            20 => (vec![], 20),
            _ => unreachable!(),
        };
        Ok(DataMap { ranges: ranges.into_iter().map(ByteRange::from).collect(), end })
    }

    #[tokio::test]
    async fn pages_are_joined_and_coarsened_beyond_the_limit() {
        assert_eq!(collect(18, 9, page).await.unwrap(), [0..1, 3..4, 8..12, 14..15, 17..18].map(ByteRange::from));
        assert_eq!(collect(18, 2, page).await.unwrap(), [0..1, 3..12, 14..18].map(ByteRange::from));
    }

    #[tokio::test]
    async fn an_incomplete_map_is_an_error() {
        assert!(collect(30, 9, page).await.is_err());
        let failing = async |offset| if offset == 0 { page(offset).await } else { anyhow::bail!("unreachable") };
        assert!(collect(18, 9, failing).await.is_err());
    }
}
