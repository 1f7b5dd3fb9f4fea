//! What a shard holds, as its daemon tells the meta servers: they must never give it out again.

use super::error::StoreError;
use super::queue::Item;
use super::record::Record;
use super::shard::Shard;
use super::superblock;
use crate::ports::{Disk, Runtime};
use levee_proto::api::{ChunkRange, Findings, Flaws, FragmentRole, HeldHistory, MAX_FINDINGS};
use levee_proto::{ChunkId, ReplicaId, Version, VolumeId};
use std::collections::BTreeMap;

/// The largest ids that a shard has come across; 0: none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LargestIds {
    pub volume: VolumeId,
    pub chunk: ChunkId,
    pub replica: ReplicaId,
}

impl LargestIds {
    /// The larger ones.
    pub fn with(self, other: LargestIds) -> LargestIds {
        LargestIds {
            volume: self.volume.max(other.volume),
            chunk: self.chunk.max(other.chunk),
            replica: self.replica.max(other.replica),
        }
    }
}

impl<D: Disk, R: Runtime> Shard<D, R> {
    /// A bounded sample of the damaged replicas.
    pub fn damaged_replicas(&self) -> Vec<(VolumeId, ChunkId)> {
        self.inner().state.borrow().index.damaged.sample()
    }

    /// Takes up to [`MAX_FINDINGS`] chunks with [bad blocks](super::bad_blocks), by volume. The findings have epoch 0,
    /// which no gateway has, so they can only add damage to the record.
    pub fn take_findings(&self) -> Vec<Findings> {
        let index = &mut self.inner().state.borrow_mut().index;
        let chunks: Vec<_> = std::iter::from_fn(|| index.bad_chunks.pop()).take(MAX_FINDINGS).collect();
        let mut by_volume = BTreeMap::<VolumeId, Vec<ChunkRange>>::new();
        for replica in chunks.into_iter().filter_map(|chunk| index.get(chunk)) {
            // Replicas that were created in disk format 1 do not know their index.
            let range = replica.index.map_or(ChunkRange { first: 0, last: u32::MAX }, ChunkRange::of);
            by_volume.entry(replica.volume).or_default().push(range);
        }
        let flaws = |ranges| Flaws { damaged: ChunkRange::cover(ranges), ..Flaws::default() };
        let findings = |(volume, ranges)| Findings { volume, flaws: flaws(ranges), ..Findings::default() };
        by_volume.into_iter().map(findings).collect()
    }

    /// Of replicas, and of fences, which outlive them.
    pub fn largest_ids(&self) -> LargestIds {
        let state = self.inner().state.borrow();
        let fenced = state.index.fences().map(|(volume, _)| LargestIds { volume, ..LargestIds::default() });
        let here = state.index.replicas().map(|r| LargestIds { volume: r.volume, chunk: r.chunk, replica: r.replica });
        fenced.chain(here).fold(LargestIds::default(), LargestIds::with)
    }

    /// The largest version that the chunk was written at here, or is written at by what is sealed.
    pub fn newest_version(&self, chunk: ChunkId) -> Version {
        let state = self.inner().state.borrow();
        let Some(replica) = state.index.get(chunk) else { return Version(0) };
        let written = replica.chains.newest_version();
        // A fragment's seal stands for no snapshot.
        if FragmentRole::of(replica.config).is_some() {
            return written.unwrap_or_default();
        }
        let after_sealed = Some(replica.sealed).filter(|v| *v > Version(0)).and_then(Version::next);
        written.max(after_sealed).unwrap_or_default()
    }

    /// The newest history of each volume, durable or not.
    pub fn histories(&self) -> Vec<HeldHistory> {
        self.inner().state.borrow().index.histories.all().cloned().collect()
    }

    /// Whether the disk has format version 2 or later.
    pub fn stores_histories(&self) -> bool {
        self.inner().state.borrow().index.histories.are_stored
    }

    /// Records what a history adds to the known one. It is durable when any later request is.
    pub fn set_history(&self, history: &HeldHistory) {
        let must_store = {
            let histories = &mut self.inner().state.borrow_mut().index.histories;
            histories.merge(history) && histories.are_stored
        };
        if must_store {
            drop(self.enqueue([Item::of(Record::History(Box::new(history.clone())))]));
        }
    }

    /// Converts the disk to a format version, and uses what that adds from then on. Older releases refuse such a disk.
    pub async fn convert_to(&self, version: u32) -> Result<(), StoreError> {
        let inner = self.inner();
        if self.stores_histories() && (version < 3 || inner.state.borrow().index.has_format_3) {
            return Ok(());
        }
        if let Some(e) = self.failed() {
            return Err(e);
        }
        let failed = |e: &dyn std::fmt::Display| StoreError::Failed(format!("converting the disk: {e}").into());
        let outdated = superblock::outdated(&inner.disk, version).await.map_err(|e| failed(&e))?;
        if let Err(e) = superblock::upgrade(&inner.disk, outdated, version).await {
            // A failed sync may have consumed the error of one of the log's writes.
            inner.fail("converting the disk", &e);
            return Err(failed(&e));
        }
        inner.state.borrow_mut().index.has_format_3 |= version >= 3;
        if std::mem::replace(&mut inner.state.borrow_mut().index.histories.are_stored, true) {
            return Ok(());
        }
        let items: Vec<Item> = self.histories().into_iter().map(|h| Item::of(Record::History(Box::new(h)))).collect();
        if items.is_empty() { Ok(()) } else { self.enqueue(items).await }
    }
}
