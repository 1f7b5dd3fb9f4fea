//! What concerns snapshots in a shard: which entries can be dropped, and seals.
//!
//! An entry is dropped when no view that is to be kept reads it, and never will. Only entries up to the commit point
//! are looked at: all members hold exactly these, and no takeover voids one. What is written later, or was and is not
//! committed yet, may hide an entry of these from a view, and never brings one into view. So members may prune at
//! different times, and differ then in what nobody reads.
//!
//! An entry that every view hides is dropped even above the commit point, which may never reach it if other members
//! lack it. The meta servers rely on that: they stop hiding versions that were pruned.

use super::error::StoreError;
use super::limits::*;
use super::queue::Item;
use super::record::{Dropped, Record, Seal};
use super::replica::Replica;
use super::shard::Shard;
use super::slot::{Slot, is_data};
use super::tickets::Ticket;
use crate::ports::{Disk, Runtime};
use levee_proto::view::Keep;
use levee_proto::wire::PRESENCE_LEN;
use levee_proto::{BLOCKS_PER_CHUNK, ChunkId, Epoch, ReplicaId, Version, View};

/// What a step of pruning does.
pub struct Pruning {
    /// Entries that are dropped.
    pub dropped: u64,
    /// Completes when they are, durably.
    pub done: Ticket,
    /// The block to go on with.
    pub next: Option<u32>,
}

impl<D: Disk, R: Runtime> Shard<D, R> {
    /// Drops entries of some blocks from `from` on; needs them all [in memory](Shard::load). Nothing of a replica that
    /// is damaged or has not adopted `epoch`: what is true of its chunk need not be true of it.
    pub fn prune(&self, chunk: ChunkId, replica: ReplicaId, epoch: Epoch, keep: &Keep, from: u32) -> Pruning {
        let found = {
            let s = self.inner().state.borrow();
            match s.index.get(chunk).filter(|r| r.replica == replica) {
                None => {
                    let done = Ticket::refused(StoreError::UnknownReplica(chunk));
                    return Pruning { dropped: 0, done, next: None };
                }
                Some(r) if !r.is_whole(epoch) => None,
                Some(r) => Some(prunable(r, keep, from)),
            }
        };
        let Some((drops, next)) = found else { return Pruning { dropped: 0, done: self.flush(), next: None } };
        let lists = drops.chunks(MAX_DROPS).map(|list| Item::of(Record::Prune { chunk, drops: list.to_vec() }));
        let done = if drops.is_empty() { self.flush() } else { self.enqueue(lists) };
        Pruning { dropped: drops.len() as u64, done, next }
    }

    /// Records what replicas hold: everything that was ever written at versions up to the seals'. Refused, all of it,
    /// for a replica that is damaged or has not adopted `epoch`.
    pub fn seal(&self, epoch: Epoch, seals: &[Seal]) -> Ticket {
        for seal in seals {
            let s = self.inner().state.borrow();
            match s.index.get(seal.chunk).filter(|r| r.replica == seal.replica) {
                Some(r) if r.is_whole(epoch) => {}
                Some(_) => return Ticket::refused(StoreError::Invalid("seal of a replica that may lack entries")),
                None => return Ticket::refused(StoreError::UnknownReplica(seal.chunk)),
            }
        }
        if seals.is_empty() {
            return self.flush();
        }
        self.enqueue(seals.chunks(MAX_SEALS).map(|list| Item::of(Record::Seal { seals: list.to_vec() })))
    }

    /// A bit per block, the lowest of each byte first: whether the view reads an entry there; `only_data`: one with
    /// data.
    pub async fn presence(&self, chunk: ChunkId, view: &View, only_data: bool) -> Result<Vec<u8>, StoreError> {
        self.load(chunk, 0..BLOCKS_PER_CHUNK).await?;
        let s = self.inner().state.borrow();
        let r = s.index.get(chunk).ok_or(StoreError::UnknownReplica(chunk))?;
        let mut bits = vec![0; PRESENCE_LEN];
        r.chains.walk(0..BLOCKS_PER_CHUNK, false, |block, chain| {
            let visible = chain.iter().find(|(_, s)| view.sees(s.version));
            let is_there = visible.is_some_and(|(_, s)| !only_data || is_data(*s));
            bits[block as usize / 8] |= u8::from(is_there) << (block % 8);
            true
        });
        Ok(bits)
    }
}

/// The entries of some blocks from `from` on that no view of `keep` reads and that all members have; and the block to
/// go on with.
///
/// As long as nobody was rolled back, all heads are read: then only blocks with other entries are looked at, and those
/// that were not overwritten since a snapshot cost nothing.
pub fn prunable(r: &Replica, keep: &Keep, from: u32) -> (Vec<Dropped>, Option<u32>) {
    let all_heads =
        keep.reads_all_heads() || crate::mutant!("blocks that were only written before a rollback are not pruned");
    let (mut looked_at, mut next) = (0, None);
    let mut drops = Vec::new();
    let mut committed: Vec<Dropped> = Vec::new();
    let mut versions: Vec<Version> = Vec::new();
    r.chains.walk(from..BLOCKS_PER_CHUNK, all_heads, |block, chain| {
        if all_heads && chain.len() == 1 {
            return true;
        }
        if looked_at == PRUNE_BLOCKS {
            next = Some(block);
            return false;
        }
        looked_at += 1;
        committed.clear();
        let dropped = |(_, s): &(u32, Slot)| Dropped { block, version: s.version, seq: s.seq() };
        let is_hidden = |d: &Dropped| !keep.reads(&[d.version], 0);
        committed.extend(chain.iter().map(dropped).filter(|d| d.seq <= r.commit || is_hidden(d)));
        versions.clear();
        versions.extend(committed.iter().map(|d| d.version));
        let unread = committed.iter().enumerate().filter(|(at, _)| !keep.reads(&versions, *at));
        drops.extend(unread.map(|(_, d)| *d));
        true
    });
    (drops, next)
}
