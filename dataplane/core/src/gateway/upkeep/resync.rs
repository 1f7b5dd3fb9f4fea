//! Bringing members up to date that missed something, while they take new writes.
//!
//! The chunks of a disk whose members are behind are worked through, some at a time. What a member misses is known
//! (writes of this epoch while the node was away) or found by comparing entries with another
//! member; then blocks are copied, each from any member that holds it, and the member adopts the epoch if
//! it has not. Copies never undo a newer write: the replica merges entries of this epoch by seq, and
//! replaces older ones.

use super::compare::{Settled, merge};
use crate::gateway::chunk::{Chunk, DiskMark, Slot, Slots, Step, Swap, ToCopy};
use crate::gateway::cluster::Cluster;
use crate::gateway::io::{Reader, Retried, Writer};
use crate::gateway::peers::{Blocks, Peers, Session, Waits};
use crate::gateway::takeover::differences;
use crate::gateway::volume::{SLICE, Volume, count};
use crate::ports::Runtime;
use crate::sync::{join_all, timeout, yield_now};
use levee_buffer::{Buffer, Bytes};
use levee_proto::wire::Scope;
use levee_proto::{Seq, Version};
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tracing::debug;

/// Runs of blocks copied at a time.
const COPY_RUNS: usize = 32;
/// Chunks of one disk that are brought up to date at a time.
const AT_A_TIME: usize = 8;
/// Before trying again what could not be done.
const RETRY: Duration = Duration::from_millis(100);
/// Lost entries that are dealt with in one step.
const LOST_AT_A_TIME: usize = 32;

pub struct Resync<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
    pub reader: Rc<Reader<R, C>>,
    pub writer: Rc<Writer<R, C>>,
}

/// A member that is brought up to date, and the session in which it is.
struct Behind<'a> {
    chunk: &'a Rc<Chunk>,
    slot: Slot,
    session: &'a Rc<Session>,
    generation: u64,
}

impl Behind<'_> {
    /// What was found out in an older session is void.
    fn is_live(&self) -> bool {
        self.session.is_live(self.generation)
    }
}

impl<R: Runtime, C: Cluster> Resync<R, C> {
    /// Works through the next slice of the disk's members that are behind; whether there were any.
    pub async fn run(&self, session: &Rc<Session>, generation: u64, cursor: &mut u32) -> bool {
        let behind = self.volume.next_slice(|census| census.on(session.disk, DiskMark::Behind), cursor);
        if behind.is_empty() {
            return false;
        }
        if behind.len() == SLICE {
            yield_now().await;
        }
        self.adopt_together(&behind, session, generation).await;
        let (queue, done) = (RefCell::new(behind.into_iter()), Cell::new(0));
        let worker = || async {
            while let Some(chunk) = { queue.borrow_mut().next() } {
                done.set(done.get() + self.run_chunk(&chunk, session, generation).await);
            }
        };
        join_all((0..AT_A_TIME).map(|_| worker())).await;
        if done.get() == 0 && session.is_live(generation) {
            timeout(&self.volume.rt, RETRY, session.changed.listen()).await;
        }
        true
    }

    /// Has the members that miss nothing else adopt the epoch, with one request to each core. After a disk has missed
    /// the takeover, that is nearly all of them.
    async fn adopt_together(&self, chunks: &[Rc<Chunk>], session: &Rc<Session>, generation: u64) {
        let mut members = Vec::new();
        for chunk in chunks.iter().filter(|chunk| session.is_live(generation) && chunk.is_served()) {
            let Some(slot) = chunk.member_on(session.disk).filter(|_| chunk.swap() == Swap::None) else { continue };
            self.recognize(chunk, slot);
            if chunk.next_step(slot) == Some(Step::Adopt) && chunk.begin_step(slot) {
                members.push((&**chunk, slot));
            }
        }
        let adopted = self.peers.adopt_all(members.iter().copied(), || Waits::Nobody).await;
        for (chunk, slot) in members {
            if adopted.contains(&(chunk.id, slot)) && session.is_live(generation) {
                chunk.adopted_alone(slot);
            }
            chunk.end_step(slot);
        }
    }

    /// A member that has missed the takeover needs no comparison if it holds what the others agreed on.
    fn recognize(&self, chunk: &Chunk, slot: Slot) {
        if chunk.next_step(slot) != Some(Step::Compare) || chunk.is_damaged(slot) {
            return;
        }
        let held = self.peers.summary(chunk, slot).filter(|summary| !summary.damaged).map(|s| (s.adopted, s.digest));
        let is_equal = held == chunk.agreed.get() || crate::mutant!("a late copy is not compared");
        if held.is_some() && is_equal && chunk.begin_step(slot) {
            crate::reached!("late copy recognized");
            chunk.compared(slot, Default::default(), &[], &[]);
            chunk.end_step(slot);
        }
    }

    /// Takes as many steps as it can for the disk's member of one chunk; how many.
    pub async fn run_chunk(&self, chunk: &Rc<Chunk>, session: &Rc<Session>, generation: u64) -> usize {
        let mut steps = 0;
        while session.is_live(generation) && self.advance(chunk, session, generation).await {
            steps += 1;
        }
        steps
    }

    /// Takes one step, unless one is under way; whether it succeeded.
    async fn advance(&self, chunk: &Rc<Chunk>, session: &Rc<Session>, generation: u64) -> bool {
        // The replicas of a chunk that is being replaced may have been deleted, and must not be created again.
        let Some(slot) = chunk.member_on(session.disk).filter(|_| chunk.swap() == Swap::None) else { return false };
        let Some(step) = chunk.next_step(slot).filter(|_| chunk.begin_step(slot)) else { return false };
        let member = Behind { chunk, slot, session, generation };
        let done = match step {
            Step::Create => self.create(&member).await,
            // Lists of thousands of entries: few at a time while guests work, unless they wait for this very chunk.
            Step::Compare if chunk.is_served() => {
                let paced = self.volume.pace.begin().await;
                let compared = self.compare(&member).await;
                paced.end(0).await;
                compared
            }
            Step::Compare => self.compare(&member).await,
            Step::Copy => self.copy(&member).await,
            Step::Check => self.check(&member).await,
            Step::Adopt => {
                let adopted = self.peers.adopt_one(session, chunk, chunk.place(slot)).await.is_ok();
                adopted && member.is_live() && chunk.adopted_alone(slot)
            }
            Step::Finish => self.finish(&member),
        };
        chunk.end_step(slot);
        done
    }

    async fn create(&self, of: &Behind<'_>) -> bool {
        let is_born_adopted = !of.chunk.is_unknown(of.slot);
        let created = self.peers.create(of.chunk, of.slot, is_born_adopted).await;
        if created != Ok(of.generation) || !of.is_live() {
            return false;
        }
        self.writer.created(of.chunk, of.slot, !is_born_adopted && of.session.forgetful.get());
        true
    }

    fn finish(&self, of: &Behind<'_>) -> bool {
        let is_finished = of.chunk.finish(of.slot);
        self.reader.heal_bad(of.chunk);
        of.chunk.serve_if_adopted();
        debug!(chunk = %of.chunk.id, node = %of.session.node, "up to date");
        self.volume.changed.notify();
        is_finished
    }

    /// Finds out what the member misses, by comparing it with one that need not be complete itself: of an entry that
    /// this one may not hold, the member holds the newest state only if it has a write of this epoch and was not
    /// away since.
    async fn compare(&self, of: &Behind<'_>) -> bool {
        let (chunk, slot) = (of.chunk, of.slot);
        let Some(source) = chunk.to_compare_with(slot) else { return false };
        let mut doubtful = chunk.doubtful(source);
        // What both have committed is the same on both, unless one has lost some.
        let commit_of = |slot| self.peers.commit_of(chunk, slot);
        let above = if chunk.is_damaged(slot) { Seq::ZERO } else { commit_of(slot).min(commit_of(source)) };
        let Ok(theirs) = self.peers.list(chunk, slot, above).await else { return false };
        let Ok(ours) = self.peers.list(chunk, source, above).await else { return false };
        doubtful.extend(&chunk.doubtful(source));
        let (epoch, settled) = (self.volume.epoch(), Settled::of(chunk, self.volume.epoch()));
        let different = differences(&theirs, &ours, &self.volume.versions.keep(), |e| settled.includes(e));
        let newest: Vec<_> = theirs.iter().filter(|e| e.seq.epoch() == epoch).map(|e| (e.block, e.version)).collect();
        of.is_live() && chunk.compared(slot, doubtful, &different, &newest) && chunk.set_unchecked(slot, above)
    }

    /// The member or its source may lack entries below their commit points. If their digests still differ, for this
    /// reason or because guests write, those entries are compared too.
    async fn check(&self, of: &Behind<'_>) -> bool {
        let (chunk, slot) = (of.chunk, of.slot);
        // It may be the only source itself.
        let Some(source) = chunk.to_compare_with(slot) else { return chunk.set_unchecked(slot, Seq::ZERO) };
        let Ok(theirs) = self.peers.digest(chunk, slot).await else { return false };
        let Ok(ours) = self.peers.digest(chunk, source).await else { return false };
        if theirs != ours && !crate::mutant!("a late copy adopts a different digest") {
            let paced = if chunk.is_served() { Some(self.volume.pace.begin().await) } else { None };
            let (committed, members) = (chunk.unchecked(slot), [source, slot]);
            let merged = merge(&self.volume, &self.peers, chunk, &members, committed).await;
            if let Some(paced) = paced {
                paced.end(0).await;
            }
            if merged.is_none() {
                return false;
            }
        }
        of.is_live() && chunk.set_unchecked(slot, Seq::ZERO)
    }

    /// Copies entries of one version from another member. What cannot be copied stays noted as missing.
    async fn copy(&self, of: &Behind<'_>) -> bool {
        let (chunk, slot, counters) = (of.chunk, of.slot, &self.volume.counters);
        let paced = self.volume.pace.begin().await;
        // Several survivors are read from at the same time: each chunk, and each step, begins with another.
        let turn = chunk.id.0 as usize + counters.copied_bytes.get() as usize / (1 << 20);
        let Some(ToCopy { source, version, runs }) = chunk.to_copy(slot, paced.blocks, COPY_RUNS, turn) else {
            return self.accept_losses(of).await;
        };
        if !of.is_live() {
            return false;
        }
        chunk.begin_sending(slot, &runs, version);
        let reads = join_all(runs.iter().map(|run| self.read(chunk, source, run.clone(), version))).await;
        let (entries, data): (Vec<_>, Vec<_>) = reads.into_iter().flatten().unzip();
        let entries: Vec<_> = entries.iter().flat_map(|run| run.iter().copied()).collect();
        let mut blocks: Vec<u32> = entries.iter().map(|e| e.block).collect();
        let bytes = data.iter().map(|d| d.len() as u64).sum();
        let is_copied = !entries.is_empty()
            && self.peers.repair(chunk, slot, Scope::Named, entries, one_buffer(data)).await.is_ok();
        if is_copied {
            count(&counters.copied_bytes, bytes);
        } else {
            blocks.clear();
        }
        // If the session ended, what was being sent has been noted as missing again, and is none of ours.
        let is_noted = of.is_live() && chunk.end_sending(slot, &blocks, version);
        if is_noted && is_copied {
            chunk.healed(slot, &blocks, version);
        }
        paced.end(bytes).await;
        is_noted && is_copied
    }

    /// Reads one version of a run from a member, or of it what can be read.
    async fn read(&self, chunk: &Rc<Chunk>, source: Slot, run: Range<u32>, version: Version) -> Vec<Blocks> {
        let as_evidence = !chunk.has_adopted(source);
        if let Ok(all) = self.reader.read_version(chunk, source, run.clone(), version, as_evidence).await {
            return vec![all];
        }
        let mut pieces = vec![];
        for block in run.filter(|_| chunk.look(source, |m| m.is_known())) {
            pieces.extend(self.reader.read_version(chunk, source, block..block + 1, version, as_evidence).await);
        }
        pieces
    }

    /// Nobody can give a member what it misses. What is lost is noted at the member as well: it then has all that there
    /// is, and the chunk its redundancy for all the rest. Whether anything came of it.
    async fn accept_losses(&self, of: &Behind<'_>) -> bool {
        let (chunk, slot) = (of.chunk, of.slot);
        let dead = self.replaceable(chunk);
        let lost = chunk.lost_to(slot, dead, LOST_AT_A_TIME);
        let (copies, leaving) = (self.volume.copies(), &self.volume.leaving);
        let is_surplus = || chunk.can_do_without(slot, copies, &leaving.borrow(), &self.peers.full_disks());
        let never_got = |(block, version): &(u32, Version)| !chunk.bad_holders(*block, *version).contains(&slot);
        // A later gateway would take it for a complete copy, and delete one that may become readable again.
        if lost.iter().any(never_got) && is_surplus() && !crate::mutant!("a surplus copy accepts a loss") {
            return false;
        }
        for (block, version) in &lost {
            match self.reader.retry_without(chunk, *block, *version, dead).await {
                Retried::NotLost => return true,
                Retried::NoResponse => return false,
                Retried::Lost => {}
            }
            if chunk.bad_holders(*block, *version).contains(&slot) {
                chunk.accept_loss(slot, *block, *version);
            } else if !self.hand_on_loss(of, *block, *version).await {
                return false;
            }
        }
        // The only reachable source may become readable again.
        if lost.is_empty() {
            self.reader.retry_unreadable(chunk);
        }
        !lost.is_empty()
    }

    /// The unreachable members on dead disks. They can be replaced only when the others are up to date, so these must
    /// not wait for them. That loses nothing if the meta servers keep replaced copies.
    fn replaceable(&self, chunk: &Chunk) -> Slots {
        if !self.volume.suspects.are_recorded() || crate::mutant!("a dead source holds up its own replacement") {
            return Slots::NONE;
        }
        let leaving = self.volume.leaving.borrow();
        let slots = chunk.members().into_iter().map(|(slot, _)| slot);
        slots.filter(|slot| chunk.look(*slot, |m| !m.is_live() && leaving.is_dead(&m.place))).collect()
    }

    /// Has the member note an entry whose data is on no copy any more.
    async fn hand_on_loss(&self, of: &Behind<'_>, block: u32, version: Version) -> bool {
        let (chunk, slot) = (of.chunk, of.slot);
        let is_reachable = |holder: &Slot| chunk.look(*holder, |m| m.is_live());
        let Some(holder) = chunk.bad_holders(block, version).into_iter().find(is_reachable) else { return false };
        let Ok(entries) = self.peers.list_block(chunk, holder, block).await else { return false };
        let Some(entry) = entries.into_iter().find(|e| e.version == version) else { return false };
        let noted = self.peers.repair(chunk, slot, Scope::Gone, vec![entry], Bytes::new()).await;
        let is_done = noted.is_ok() && of.is_live();
        if is_done {
            chunk.accept_loss(slot, block, version);
        }
        is_done
    }
}

/// The pieces, one after the other; mostly there is but one.
fn one_buffer(mut pieces: Vec<Bytes>) -> Bytes {
    if pieces.len() == 1 { pieces.remove(0) } else { Buffer::concat(&pieces).into() }
}
