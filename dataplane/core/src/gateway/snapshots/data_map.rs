//! Which blocks of a volume hold data, its own or inherited, as the indexes of replicas tell.
//!
//! Tools that copy a volume skip the other blocks. So a block that is in doubt counts as data.

use super::Snapshots;
use super::diff::{RETRY, addresses, joined, whole_chunk};
use super::packed::Holding;
use crate::bitmap::BlockSet;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::Stopped;
use crate::ports::Runtime;
use crate::sync::{join_all, timeout};
use levee_proto::api::{ByteRange, DataMap};
use std::time::Duration;

/// Empty chunks that are skipped for one answer.
const MAX_SKIPPED: usize = 4096;
/// A chunk whose replicas do not answer for so long counts as full.
const MAX_WAIT: Duration = Duration::from_secs(5);

impl<R: Runtime, C: Cluster> Snapshots<R, C> {
    /// Describes the volume from `offset` to the end of the next group of chunks that may hold anything.
    pub async fn data_map(&self, offset: u64) -> Result<DataMap, Stopped> {
        let (geometry, size) = (self.volume.opened.geometry, self.volume.size());
        let first = geometry.group_of(geometry.locate(offset.min(size), 0).chunk_index).start;
        let mut group = first..first;
        for index in (first..geometry.chunk_count(size)).take(MAX_SKIPPED) {
            group = geometry.group_of(index);
            if self.volume.chunks.get(index).is_some() || self.ancestors.have(index) {
                break;
            }
        }
        let found = join_all(group.clone().map(|index| timeout(&self.volume.rt, MAX_WAIT, self.data_in(index)))).await;
        let mut pieces = vec![];
        for (index, blocks) in group.clone().zip(found) {
            pieces.extend(addresses(geometry, index, &blocks.transpose()?.unwrap_or_else(whole_chunk)));
        }
        let ranges = joined(pieces).into_iter().map(ByteRange::from).collect();
        Ok(DataMap { ranges, end: geometry.address(group.end, 0).min(size) })
    }

    async fn data_in(&self, index: u32) -> Result<BlockSet, Stopped> {
        // Ancestors come first: if a flatten ends meanwhile, what they had is found among the volume's own blocks.
        let mut data = match self.ancestors.is_restoring(index) {
            true => whole_chunk(),
            false => self.ancestors.data_among(index, whole_chunk()).await?,
        };
        let mut turn = 0;
        while let Some(chunk) = self.volume.served_chunk(index).await? {
            if let Some(member) = chunk.some_complete(turn).or_else(|| chunk.some_current()) {
                let (doubtful, head) = (chunk.doubtful(member), [self.volume.versions.head_view()]);
                // What an earlier head has shown may be pruned by now.
                if let Some(Holding { tally: own, .. }) = self.holding(&chunk, member, &head).await
                    && head == [self.volume.versions.head_view()]
                {
                    data.subtract(&own.entries);
                    data.extend(&own.data);
                    data.extend(&doubtful.blocks(|_| true));
                    return Ok(data);
                }
            }
            turn += 1;
            self.volume.pause(RETRY).await;
        }
        Ok(data)
    }
}
