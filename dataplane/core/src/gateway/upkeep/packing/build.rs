//! Building the pack of a chunk.
//!
//! Most of it is copied without locks. Writes are held back for its end, but only briefly: if that takes longer, they
//! go on, and the pack is of use only if none arrives.

use super::copy::{Job, live_entries};
use super::spans::Spans;
use super::swap::Built;
use super::{Packing, Skipped};
use crate::gateway::chunk::{Chunk, Held, Mode};
use crate::gateway::cluster::Cluster;
use crate::gateway::packs::Unreadable;
use crate::gateway::volume::{Invalid, live_views};
use crate::pack::{NotPacked, Writer};
use crate::ports::Runtime;
use crate::sync::{join_all, timeout};
use levee_proto::api::{DiskClass, PackCode, PackInfo, PackStep};
use levee_proto::wire::{BlockEntry, BlockKind};
use levee_proto::{BLOCKS_PER_CHUNK, Seq};
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long writes under way are waited for. Later writes wait meanwhile.
const MAX_LOCK_WAIT: Duration = Duration::from_millis(10);
/// How long writes wait for the end of the pack. They also wait for its commit.
const MAX_PAUSE: Duration = Duration::from_millis(30);
/// How often a moment without open writes is looked for, and the time in between.
const QUIET_LOOKS: u32 = 50;
const QUIET_PAUSE: Duration = Duration::from_millis(2);
/// A chunk that receives more entries while it is copied is not cold: the pack would be due for a merge at once.
const MAX_LATE_ENTRIES: usize = BLOCKS_PER_CHUNK as usize / 4;
/// Rounds of copying late writes end when one finds at most so many entries, or after so many rounds.
const FEW_ENTRIES: usize = 4;
const MAX_ROUNDS: u32 = 12;
/// More entries than this are copied within the repair rate, even at the end.
const MAX_UNPACED_ENTRIES: usize = 32;

impl<R: Runtime, C: Cluster> Packing<R, C> {
    /// Replaces the chunk, and its older pack, by a new pack and an empty successor.
    pub(super) async fn pack(
        &self,
        chunk: &Rc<Chunk>,
        code: PackCode,
        class: Option<DiskClass>,
    ) -> Result<(), Skipped> {
        let covered = self.until_quiet(chunk).await?;
        let older = match &chunk.pack {
            Some(pack) if !crate::mutant!("a merge omits the older pack") => {
                Some(self.packs.index(self.packs.own(pack)).await)
            }
            _ => None,
        };
        let is_index_lost = matches!(older, Some(Err(Unreadable::Lost)));
        let older = older.filter(|_| !is_index_lost).transpose()?;
        let live = |own| {
            let all = match &older {
                Some(index) => index.merged_with(own),
                None => own,
            };
            live_entries(all, &self.volume.versions.keep())
        };
        let entries = self.agreed_entries(chunk, Seq::ZERO, covered, live).await?;
        let views = live_views(&self.volume.versions.told());
        if is_index_lost {
            self.check_hidden(chunk.index, &entries, &views)?;
        }
        let blocks = entries.iter().filter(|entry| entry.kind == BlockKind::Data).count();
        if self.watches.borrow_mut().of(chunk.index).too_large.is_some_and(|(of, least)| of == code && blocks >= least)
        {
            return Err(NotPacked::TooLarge.into());
        }
        let begin = PackStep::Begin { index: chunk.index, chunk: chunk.id, code, class };
        let is_expected = |pack: &PackInfo| pack.code == code && pack.fragments.len() == usize::from(code.width());
        let build = async |pack: &PackInfo| self.build(chunk, pack, covered, (entries, Spans::new(&views))).await;
        let built = self.with_reservation(begin, is_expected, build).await;
        // Only compression tells whether it fits. Another attempt is worth its writes when a part of it is gone.
        let too_large = built == Err(NotPacked::TooLarge.into());
        self.watches.borrow_mut().of(chunk.index).too_large = too_large.then_some((code, blocks - blocks / 16));
        built
    }

    async fn build(
        &self,
        chunk: &Rc<Chunk>,
        pack: &PackInfo,
        covered: u64,
        (entries, spans): (Vec<BlockEntry>, Spans),
    ) -> Result<(), Skipped> {
        let open = |fragment| self.peers.open_fragment(chunk.index, (pack.id, pack.code), fragment);
        let fragments = join_all(pack.fragments.iter().map(open)).await.into_iter().collect::<Result<Vec<_>, _>>()?;
        // Ciphertext does not compress.
        let writer = Writer::new(pack.id, pack.code, self.volume.opened.encryption.is_none());
        let (versions, spans, yielded_at) = (BTreeSet::new(), Some(spans), self.volume.rt.now());
        let mut job = Job { chunk, fragments: &fragments, writer, covered, versions, spans, yielded_at };
        self.copy(&mut job, entries, true).await?;
        job.spans = None;
        let budget = self.converge(&mut job).await?;
        let mut held = self.hold_writes(chunk).await;
        let mut finishing = pin!(self.finish(job, budget));
        let built = match timeout(&self.volume.rt, MAX_PAUSE, &mut finishing).await {
            Some(built) => built?,
            None => {
                crate::reached!("writes went on while a pack was finished");
                held = None;
                finishing.await?
            }
        };
        if held.is_none() {
            held = self.hold_writes(chunk).await;
        }
        self.swap(chunk, pack.id, built, held.ok_or(Skipped::Busy)?).await
    }

    /// Waits until all members hold every write. Returns the counter of the next one.
    async fn until_quiet(&self, chunk: &Chunk) -> Result<u64, Skipped> {
        for _ in 0..QUIET_LOOKS {
            match chunk.quiet() {
                Some((next, _)) => return Ok(next),
                None if chunk.is_served() && chunk.is_healthy() => self.volume.pause(QUIET_PAUSE).await,
                None => break,
            }
        }
        Err(Skipped::Busy)
    }

    /// Copies late writes in rounds. Each is shorter than the last, unless the guest is faster than the copy.
    /// Returns how many more late entries are allowed.
    async fn converge(&self, job: &mut Job<'_>) -> Result<usize, Skipped> {
        let mut budget = MAX_LATE_ENTRIES;
        for _ in 0..MAX_ROUNDS {
            let entries = self.late_entries(job).await?;
            let count = entries.len();
            budget = budget.checked_sub(count).ok_or(Skipped::Busy)?;
            self.copy(job, entries, true).await?;
            if count <= FEW_ENTRIES {
                break;
            }
        }
        Ok(budget)
    }

    /// What was written since the last listing. The caller must copy it.
    async fn late_entries(&self, job: &mut Job<'_>) -> Result<Vec<BlockEntry>, Skipped> {
        let next = self.until_quiet(job.chunk).await?;
        let since = Seq::new(self.volume.epoch(), std::mem::replace(&mut job.covered, next) - 1);
        if next == since.counter() + 1 || crate::mutant!("a pack omits late writes") {
            return Ok(vec![]);
        }
        crate::reached!("late writes appended to a pack");
        self.agreed_entries(job.chunk, since, next, |all| all).await
    }

    /// Reads go on. Writes wait for the commit, so they are not held back before the meta server has responded.
    async fn hold_writes(&self, chunk: &Chunk) -> Option<Held> {
        self.peers.change(&[], "a pack waits for the meta server", |_| Ok::<_, Invalid>(())).await?;
        let lock = chunk.locks.acquire(0..BLOCKS_PER_CHUNK, Mode::Shared).held();
        timeout(&self.volume.rt, MAX_LOCK_WAIT, lock).await.filter(|held| !held.has_passed_merges())
    }

    /// Writes the rest of the pack, and seals its fragments.
    async fn finish(&self, mut job: Job<'_>, budget: usize) -> Result<Built, Skipped> {
        let entries = self.late_entries(&mut job).await?;
        if entries.len() > budget {
            return Err(Skipped::Busy);
        }
        let is_paced = entries.len() > MAX_UNPACED_ENTRIES;
        self.copy(&mut job, entries, is_paced).await?;
        let Job { fragments, writer, covered, versions, .. } = job;
        let (data_blocks, version) = (writer.data_blocks(), self.volume.versions.head());
        let (header, stripes) = writer.finish();
        let written = join_all(stripes.into_iter().map(|stripe| self.write_stripe(fragments, stripe))).await;
        written.into_iter().collect::<Result<(), _>>()?;
        let seal = async |fragment| {
            self.peers.date_fragment(fragment, version).await?;
            self.peers.seal_fragment(fragment).await
        };
        let sealed = join_all(fragments.iter().filter(|_| !crate::mutant!("a pack is not sealed")).map(seal)).await;
        sealed.into_iter().collect::<Result<(), _>>()?;
        Ok(Built { covered, version, versions, data_blocks, fragment_blocks: header.fragment_blocks() })
    }
}
