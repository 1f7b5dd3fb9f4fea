//! Which chunks are packed, and which packs are merged with their successors.

use super::copy::live_entries;
use super::watch::cold_after;
use super::{Packing, REFUSED_PAUSE, Skipped};
use crate::gateway::chunk::{Chunk, Pack};
use crate::gateway::cluster::Cluster;
use crate::gateway::packs::Unreadable;
use crate::gateway::peers::Waits;
use crate::gateway::volume::live_views;
use crate::ports::Runtime;
use levee_proto::Seq;
use levee_proto::api::{ColdOrders, PackCode};
use levee_proto::wire::{BlockEntry, BlockKind};
use std::rc::Rc;
use tracing::debug;

/// A pack is merged when its successor has this part of its size, or this part of it is dead.
const MERGE_PART: u32 = 4;
/// Or when its successor has one extent for so many of its blocks. Each extent costs a scan one more disk read.
const BLOCKS_PER_EXTENT: u32 = 16;

impl<R: Runtime, C: Cluster> Packing<R, C> {
    /// Packs the chunk if that is due. Returns whether a pack was attempted, and whether a pass is done with the chunk.
    pub(super) async fn tend(&self, chunk: &Rc<Chunk>, orders: &ColdOrders, is_pass: bool) -> (bool, bool) {
        let code = orders.policy.map(|policy| policy.code).or(chunk.pack.as_ref().map(|pack| pack.code));
        let now = self.volume.rt.now();
        let (is_cold, may_retry, is_given_up) = {
            let watches = &mut *self.watches.borrow_mut();
            let watch = watches.of(chunk.index);
            let is_cold = watch.is_cold(chunk.written_bytes(), chunk.seqs_used(), now, cold_after(orders));
            (is_cold || is_pass, now >= watch.packing.retry_at, watch.packing.are_used_up())
        };
        let unpruned = chunk.pack.as_ref().filter(|pack| self.awaits_pruning(pack));
        let Some(code) = code.filter(|code| code.is_valid() && !chunk.is_freed() && (is_cold || unpruned.is_some()))
        else {
            self.watches.borrow_mut().of(chunk.index).packing = Default::default();
            return (false, true);
        };
        if !may_retry {
            return (false, is_given_up || !is_pass);
        }
        let is_due = match self.is_due(chunk, code, is_cold, is_pass && orders.frees_all).await {
            // Packing finds out whether the index is still needed.
            Err(error) if error == Unreadable::Lost.into() => Ok(true),
            is_due => is_due,
        };
        let has_worked = is_due == Ok(true);
        let outcome = match is_due {
            Ok(true) => self.pack(chunk, code, self.class_of(chunk, orders)).await,
            other => other.map(drop),
        };
        (has_worked, self.note_outcome(chunk, is_cold, &outcome) || !is_pass)
    }

    /// Returns whether a pass is done with the chunk.
    fn note_outcome(&self, chunk: &Chunk, was_cold: bool, outcome: &Result<(), Skipped>) -> bool {
        let (watches, now) = (&mut *self.watches.borrow_mut(), self.volume.rt.now());
        watches.failing.insert(chunk.index);
        let watch = watches.of(chunk.index);
        watch.packing.note(outcome, now);
        if outcome.is_err() && watch.packing.are_used_up() {
            let why = if chunk.is_healthy() {
                "it was being written or moved at each attempt"
            } else {
                "some of its copies are not up to date"
            };
            watch.packing.problem.get_or_insert_with(|| why.into());
        }
        match outcome {
            Ok(()) if was_cold || chunk.is_freed() => watch.begin_period(),
            Ok(()) => {}
            Err(why) => debug!(volume = %self.volume.name(), chunk = %chunk.id, "not packed: {why:?}"),
        }
        if matches!(outcome, Err(Skipped::Refused(_))) {
            self.packs_refused.set(now + REFUSED_PAUSE);
        }
        if chunk.is_freed() {
            (watch.examined, watch.repair) = Default::default();
        }
        self.volume.versions.advance(outcome.is_ok().into());
        outcome != &Err(Skipped::Busy) || watch.packing.are_used_up()
    }

    fn awaits_pruning(&self, pack: &Pack) -> bool {
        let told = self.volume.versions.told();
        told.prune && pack.is_pruned(&live_views(&told)) != Some(true)
    }

    async fn is_due(&self, chunk: &Rc<Chunk>, code: PackCode, is_cold: bool, frees_all: bool) -> Result<bool, Skipped> {
        if let Some(pack) = &chunk.pack {
            if self.awaits_pruning(pack) && pack.versions.borrow().is_none() {
                let index = self.packs.index(self.packs.own(pack)).await?;
                pack.versions.replace(Some(index.versions().collect()));
            }
            if self.awaits_pruning(pack) {
                crate::reached!("pack with entries of a hidden range");
                return Ok(true);
            }
            if is_cold && pack.code != code {
                return Ok(true);
            }
        }
        let state = Some((chunk.seqs_used(), self.volume.versions.told().number));
        if !is_cold || self.watches.borrow_mut().of(chunk.index).examined == state {
            return Ok(false);
        }
        let is_worthwhile = self.is_worthwhile(chunk, frees_all).await?;
        self.watches.borrow_mut().of(chunk.index).examined = state.filter(|_| !is_worthwhile);
        Ok(is_worthwhile)
    }

    async fn is_worthwhile(&self, chunk: &Rc<Chunk>, frees_all: bool) -> Result<bool, Skipped> {
        let member = chunk.some_current().filter(|_| chunk.is_served()).ok_or(Skipped::Busy)?;
        let Some(pack) = &chunk.pack else {
            let scanned = self.peers.scan(chunk, member, 0..0, Waits::Nobody).await.map_err(|_| Skipped::Busy)?;
            return Ok(scanned.data >= self.volume.options.min_pack_blocks);
        };
        let paced = self.volume.pace.begin().await;
        let index = self.packs.index(self.packs.own(pack)).await?;
        let own = self.peers.list(chunk, member, Seq::ZERO).await.map_err(|_| Skipped::Busy)?;
        let live = live_entries(index.merged_with(own), &self.volume.versions.keep());
        paced.end(0).await;
        let count = |is_packed: bool| {
            live.iter().filter(|e: &&BlockEntry| e.kind == BlockKind::Data && (e.seq == Seq::ZERO) == is_packed).count()
                as u32
        };
        let (all, grown) = (index.data_blocks(), count(false));
        let dead = all.saturating_sub(count(true));
        let written: Vec<_> = live.iter().filter(|e| e.kind == BlockKind::Data && e.seq != Seq::ZERO).collect();
        let extents = written.chunk_by(|a, b| b.block <= a.block + 1).count() as u32;
        let has_grown =
            (grown * MERGE_PART).max(extents * BLOCKS_PER_EXTENT) >= all.max(self.volume.options.min_pack_blocks);
        // What no view reads any more may be the part that is lost.
        let is_damaged = (0..pack.code.width()).filter(|number| pack.is_bad(*number)).count() > pack.code.parity.into();
        Ok(has_grown || (dead > 0 && (dead * MERGE_PART >= all || is_damaged || frees_all)))
    }
}
