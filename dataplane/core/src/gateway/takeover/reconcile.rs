//! Bringing the members of a chunk in doubt to one state.

use super::Takeover;
use super::decide::{Change, Evidence, Void, decide, hopeless};
use super::quorum::{Taken, has_elder};
use crate::gateway::chunk::{Chunk, Slot, Slots};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::PeerError;
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_buffer::Bytes;
use levee_proto::wire::{BlockKind, MAX_BLOCKS, Scope};
use levee_proto::{Epoch, Seq, Version};
use std::collections::BTreeMap;
use std::rc::Rc;
use tracing::warn;

/// A member that differs in no more blocks is reconciled before the chunk is served, beyond those that
/// have to be; others are brought up to date in the background.
const FEW_BLOCKS: usize = 64;

/// Entries that cannot be read, and by whom.
type Unreadable = BTreeMap<(u32, Version), Slots>;
/// What each member has to change.
type Plan = Vec<(Slot, Vec<Change>)>;

impl<R: Runtime, C: Cluster> Takeover<R, C> {
    /// Brings the answering members of a chunk to one state; returns those that durably hold it, if they are enough.
    pub(super) async fn reconcile(&self, chunk: &Rc<Chunk>) -> Option<Vec<Taken>> {
        let answered = self.answered(chunk);
        let witnesses: Vec<Taken> =
            answered.iter().filter(|(slot, _)| self.is_witness(chunk, *slot)).copied().collect();
        if !self.has_quorum(chunk) {
            return self.salvage(chunk).await;
        }
        let are_enough = |members: &[Taken]| self.are_enough_holders(chunk, members);
        // Fewer than a quorum are asked again: if they have vanished since the fence, no source would be left.
        if !self.lists_everything() && self.are_redundant(chunk, &witnesses) && self.are_equal(chunk, &witnesses) {
            self.note_agreement(chunk, witnesses[0].0);
            return Some(witnesses);
        }
        crate::reached!("takeover compared entries");
        // What is unreadable and not void by this plan has been acknowledged, perhaps.
        let unreadable = chunk.unreadable.borrow().clone();
        let (evidence, mut plan) = self.plan(chunk, &answered, &unreadable).await;
        let decisive = || evidence.iter().filter(|e| e.witness);
        if !chunk.can_decide(decisive().map(|e| e.member).collect())
            || !has_elder(chunk.config(), decisive().map(|e| e.adopted))
        {
            return None;
        }
        // A member that has come back since the listing may be able to read what the others cannot.
        let is_complete = self.are_all_but_given_up(chunk, evidence.iter().map(|e| e.member).collect());
        let unreadable = if is_complete { unreadable } else { Unreadable::new() };
        // The newcomer of a move accepts a loss only if the chunk cannot be served otherwise: it would replace a copy
        // that may become readable again.
        let spares = !unreadable.is_empty() && !crate::mutant!("a takeover gives a block up for a move");
        let spared = chunk.surplus(self.volume.copies()).filter(|_| spares);
        plan.sort_by_key(|(member, changes)| (spared == Some(*member), changes.len()));
        let mut holders = vec![];
        for (member, changes) in &plan {
            if are_enough(&holders) && (changes.len() > FEW_BLOCKS || spared == Some(*member)) {
                break;
            }
            if self.apply(chunk, *member, changes, &unreadable).await {
                holders.extend(answered.iter().find(|(slot, _)| slot == member));
            }
        }
        if !are_enough(&holders) {
            self.make_room(chunk, &answered).await;
            return None;
        }
        self.check_digests(chunk, holders, &witnesses).await
    }

    /// A member may lack entries below its commit point, which were not listed. Returns the holders, unless their
    /// digests differ and a full listing has not explained that yet.
    async fn check_digests(&self, chunk: &Rc<Chunk>, holders: Vec<Taken>, witnesses: &[Taken]) -> Option<Vec<Taken>> {
        if holders == witnesses && self.are_equal(chunk, &holders) {
            self.note_agreement(chunk, holders[0].0);
            return Some(holders);
        }
        let is_explained = chunk.differs_below_commit.get() || crate::mutant!("a takeover adopts different digests");
        if is_explained || holders.len() < 2 {
            return Some(holders);
        }
        let digests = join_all(holders.iter().map(|(slot, _)| self.peers.digest(chunk, *slot))).await;
        let digests = digests.into_iter().collect::<Result<Vec<_>, _>>().ok()?;
        if digests.iter().all(|digest| *digest == digests[0]) {
            return Some(holders);
        }
        crate::reached!("digests differed after a takeover's repairs");
        chunk.differs_below_commit.set(true);
        Box::pin(self.reconcile(chunk)).await
    }

    fn note_agreement(&self, chunk: &Chunk, holder: Slot) {
        chunk.agreed.set(self.peers.summary(chunk, holder).map(|s| (s.adopted, s.digest)));
    }

    /// A lost page is found only when it is read, and a salvage must find it while the consent lasts.
    fn lists_everything(&self) -> bool {
        self.is_salvaging() && !crate::mutant!("salvage reads no stored pages")
    }

    /// Whether all answers are the same, replicas exist, and no entry of theirs can be void.
    fn are_equal(&self, chunk: &Chunk, witnesses: &[Taken]) -> bool {
        let summary = |slot: Slot| self.peers.summary(chunk, slot).map(|s| (s.adopted, s.digest));
        let first = summary(witnesses[0].0);
        !chunk.touched.get() && first.is_some() && witnesses.iter().all(|(slot, _)| summary(*slot) == first)
    }

    /// What the members hold above what all of them are known to have in common, and what each has to change.
    async fn plan(&self, chunk: &Rc<Chunk>, answered: &[Taken], unreadable: &Unreadable) -> (Vec<Evidence>, Plan) {
        let keep = self.volume.versions.keep();
        if !unreadable.is_empty() || self.lists_everything() || chunk.differs_below_commit.get() {
            let evidence = self.evidence(chunk, answered, Seq::ZERO).await;
            let void = hopeless(&evidence, unreadable, |lacking| chunk.can_decide(lacking), chunk.config());
            let plan = decide(&evidence, &void, &keep);
            return (evidence, plan);
        }
        let common = answered.iter().map(|(slot, _)| self.peers.commit_of(chunk, *slot)).min().unwrap_or(Seq::ZERO);
        let evidence = self.evidence(chunk, answered, common).await;
        let plan = decide(&evidence, &Void::new(), &keep);
        let is_void = |c: &Change| c.entry.kind == BlockKind::Absent;
        if common == Seq::ZERO || !plan.iter().any(|(_, changes)| changes.iter().any(is_void)) {
            return (evidence, plan);
        }
        crate::reached!("takeover listed below the commit point");
        // What was there before a void entry lies below: all have to be asked for everything.
        let evidence = self.evidence(chunk, answered, Seq::ZERO).await;
        let plan = decide(&evidence, &Void::new(), &keep);
        (evidence, plan)
    }

    /// Lists what the members hold above a seq. Replicas that do not exist are created first, and hold nothing. A
    /// member that cannot say what it holds, or that cannot be created, is left out.
    pub(super) async fn evidence(&self, chunk: &Rc<Chunk>, answered: &[Taken], above: Seq) -> Vec<Evidence> {
        let asks = answered.iter().map(|(slot, _)| async move {
            let summary = self.peers.summary(chunk, *slot);
            if summary.is_none() {
                self.peers.create(chunk, *slot, false).await.ok()?;
            }
            let witness = self.is_witness(chunk, *slot);
            let entries = self.peers.list(chunk, *slot, above).await.ok()?;
            Some(Evidence { member: *slot, witness, adopted: summary.map_or(Epoch(0), |s| s.adopted), entries })
        });
        join_all(asks).await.into_iter().flatten().collect()
    }

    /// Makes changes at a member; whether all are durable there.
    pub(super) async fn apply(
        &self,
        chunk: &Rc<Chunk>,
        member: Slot,
        changes: &[Change],
        unreadable: &Unreadable,
    ) -> bool {
        for part in changes.chunks(MAX_BLOCKS as usize) {
            chunk.touched.set(true);
            if !self.apply_part(chunk, member, &part.iter().collect::<Vec<_>>(), unreadable).await {
                return false;
            }
        }
        true
    }

    async fn apply_part(&self, chunk: &Rc<Chunk>, member: Slot, part: &[&Change], unreadable: &Unreadable) -> bool {
        if let Some(data) = self.gather(chunk, part).await {
            return self.repair(chunk, member, Scope::Named, part, data).await;
        }
        let is_still_gone = |c: &&Change| is_gone(c, unreadable) && is_gone(c, &chunk.unreadable.borrow());
        let (gone, there): (Vec<&Change>, Vec<&Change>) = part.iter().copied().partition(is_still_gone);
        if gone.is_empty() {
            return false;
        }
        let Some(data) = self.gather(chunk, &there).await else { return false };
        self.repair(chunk, member, Scope::Named, &there, data).await
            && self.repair(chunk, member, Scope::Gone, &gone, Bytes::new()).await
    }

    async fn repair(&self, chunk: &Chunk, member: Slot, scope: Scope, changes: &[&Change], data: Bytes) -> bool {
        let entries = changes.iter().map(|c| c.entry).collect();
        self.peers.repair(chunk, member, scope, entries, data).await.is_ok()
    }

    /// Fetches the data of changes from members that hold it.
    async fn gather(&self, chunk: &Rc<Chunk>, changes: &[&Change]) -> Option<Bytes> {
        let with_data: Vec<&Change> = changes.iter().filter(|c| c.entry.kind == BlockKind::Data).copied().collect();
        let continues = |a: &&Change, b: &&Change| {
            let (x, y) = (&a.entry, &b.entry);
            x.block + 1 == y.block && x.version == y.version && a.sources == b.sources
        };
        let runs: Vec<&[&Change]> = with_data.chunk_by(continues).collect();
        let fetched = join_all(runs.iter().map(|run| self.fetch(chunk, run))).await;
        Some(fetched.into_iter().collect::<Option<Vec<_>>>()?.concat().into())
    }

    /// Fetches one version of consecutive blocks from one of their holders, or each from any. Damaged ones come last.
    async fn fetch(&self, chunk: &Rc<Chunk>, run: &[&Change]) -> Option<Bytes> {
        let blocks = run.first()?.entry.block..run.last()?.entry.block + 1;
        let members = chunk.members().into_iter().map(|(slot, _)| slot);
        let mut sources: Vec<Slot> = members.filter(|slot| run[0].sources.contains(*slot)).collect();
        sources.sort_by_key(|slot| !self.is_witness(chunk, *slot));
        for source in sources {
            let read = self.reader.read_version(chunk, source, blocks.clone(), run[0].entry.version, true);
            let (entries, data) = match read.await {
                Ok(read) => read,
                Err(PeerError::Lost) if !crate::mutant!("a takeover gives a block up unconfirmed") => {
                    forget_failures(chunk, source, run);
                    continue;
                }
                Err(_) => continue,
            };
            if entries.iter().eq(run.iter().map(|c| &c.entry)) {
                // Nobody has to be waited for any more on account of these.
                entries.iter().for_each(|e| _ = chunk.unreadable.borrow_mut().remove(&(e.block, e.version)));
                return Some(data);
            }
            warn!(chunk = %chunk.id, ?blocks, "a fenced replica changed its mind");
        }
        if run.len() == 1 {
            return None;
        }
        let mut all = Vec::with_capacity(run.len());
        for one in run.chunks(1) {
            all.push(Box::pin(self.fetch(chunk, one)).await?);
        }
        Some(all.concat().into())
    }
}

/// A source did not respond, so its earlier failures are unconfirmed: it has to fail again before an entry is given up.
fn forget_failures(chunk: &Chunk, source: Slot, run: &[&Change]) {
    let mut unreadable = chunk.unreadable.borrow_mut();
    for change in run {
        let key = (change.entry.block, change.entry.version);
        unreadable.entry(key).and_modify(|failed| *failed = failed.without(source));
    }
}

/// Whether none of an entry's holders could read it, as was known when it was found not to be void. The chunk goes on
/// without it, so `unreadable` has to be empty unless all members were listed.
fn is_gone(change: &Change, unreadable: &Unreadable) -> bool {
    let failed = unreadable.get(&(change.entry.block, change.entry.version)).copied().unwrap_or_default();
    change.entry.kind == BlockKind::Data && !change.sources.is_empty() && failed.covers(change.sources)
}
