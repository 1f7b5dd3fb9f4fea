//! Rewriting damaged fragments in place, and moving fragments to other disks.
//!
//! A fragment is copied from its own disk if possible, and otherwise decoded from the others. Its content is always the
//! same, so readers may use it meanwhile.

use super::{Packing, REFUSED_PAUSE, Skipped};
use crate::gateway::chunk::{Chunk, Pack, Positions};
use crate::gateway::cluster::Cluster;
use crate::gateway::packs::Unreadable;
use crate::gateway::volume::{Invalid, count};
use crate::pack::CELL_BLOCKS;
use crate::ports::Runtime;
use levee_proto::BLOCK_SIZE;
use levee_proto::api::{ChangedPack, ColdOrders, DiskClass, FragmentInfo, PackInfo, PackStep};
use std::rc::Rc;
use tracing::{debug, info};

/// What a fragment needs; the most urgent comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Rewrite,
    /// It is missing, or its disk is dead.
    Replace,
    /// Its disk is being drained, or a rebalance has named it.
    Leave,
    ChangeClass,
}

/// How much of a fragment was written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Filled {
    Completely,
    /// Blocks were left out that the old fragment has failed to return.
    WithHoles,
    /// Blocks were left out while the old fragment's disk was dead. It may still have them.
    WithoutOld,
}

impl<R: Runtime, C: Cluster> Packing<R, C> {
    /// Drains and changes of class yield to new damage.
    pub(super) async fn repair_all(&self, orders: &ColdOrders) {
        for (need, chunk) in self.due_repairs(orders, true).await {
            if need > Need::Replace && self.is_scan_due() {
                let urgent = self.due_repairs(orders, false).await;
                for (_, chunk) in urgent.iter().filter(|(need, _)| *need <= Need::Replace) {
                    self.repair(chunk, orders).await;
                }
            }
            if need == Need::Rewrite || self.volume.rt.recently() >= self.moves_refused.get() {
                self.repair(&chunk, orders).await;
            }
        }
    }

    /// Packs with the fewest sound fragments come first. Without `with_moves`, it leaves out those that are known to
    /// need nothing urgent.
    async fn due_repairs(&self, orders: &ColdOrders, with_moves: bool) -> Vec<(Need, Rc<Chunk>)> {
        self.collect_changes();
        let mut suspects = std::mem::take(&mut self.watches.borrow_mut().to_check);
        suspects.add_all(&self.watches.borrow().urgent);
        if with_moves {
            suspects.add_all(&self.watches.borrow().movable);
        }
        self.audit(&suspects, orders);
        let mut due = vec![];
        for (count, index) in suspects.iter().enumerate() {
            self.yield_after(count).await;
            let chunk = self.volume.chunks.visit(index);
            let need = chunk.as_ref().and_then(|chunk| self.first_need(chunk, orders));
            let watches = &mut *self.watches.borrow_mut();
            watches.urgent.set(index, need.is_some_and(|need| need <= Need::Replace));
            watches.movable.set(index, need.is_some_and(|need| need > Need::Replace));
            let Some((pack, chunk)) = chunk.and_then(|chunk| Some((chunk.pack.clone()?, chunk))) else { continue };
            let repair = &mut watches.of(index).repair;
            match need {
                Some(need) if repair.retry_at <= self.volume.rt.now() || pack.is_retry_due.get() => {
                    due.push(((need > Need::Replace, pack.sound_fragments(), repair.retry_at), need, chunk));
                }
                Some(_) => {}
                None => *repair = Default::default(),
            }
        }
        self.scanned_at.set(self.volume.rt.now());
        due.sort_by_key(|(urgency, need, _)| (*urgency, *need));
        due.into_iter().map(|(_, need, chunk)| (need, chunk)).collect()
    }

    /// Simulations compare the sets with a scan.
    fn audit(&self, suspects: &Positions, orders: &ColdOrders) {
        if self.volume.chunks.is_audited() {
            let mut missed = Positions::default();
            let needy = self.volume.chunks.all().into_iter().filter(|chunk| self.first_need(chunk, orders).is_some());
            needy.for_each(|chunk| missed.insert(chunk.index));
            suspects.iter().chain(self.watches.borrow().movable.iter()).for_each(|index| missed.remove(index));
            assert!(missed.is_empty(), "a pack needs a repair, and it was not noted");
        }
    }

    fn first_need(&self, chunk: &Chunk, orders: &ColdOrders) -> Option<Need> {
        Some(self.needs(chunk.pack.as_ref()?, self.class_of(chunk, orders)).first()?.0)
    }

    fn needs(&self, pack: &Pack, class: Option<DiskClass>) -> Vec<(Need, u8)> {
        let leaving = self.volume.leaving.borrow();
        let needs = (0..pack.code.width()).flat_map(|number| {
            let fragment = pack.fragment(number);
            let has = |is_so: &dyn Fn(FragmentInfo) -> bool| fragment.is_some_and(is_so);
            let moves = match () {
                () if !has(&|one| !leaving.is_dead(&one.place())) => Some(Need::Replace),
                () if has(&|one| leaving.contains(&one.place())) => Some(Need::Leave),
                () => has(&|one| class.is_some_and(|class| class != one.class)).then_some(Need::ChangeClass),
            };
            let rewrite = has(&|_| pack.is_bad(number) && !pack.is_away(number)).then_some(Need::Rewrite);
            rewrite.into_iter().chain(moves).map(move |need| (need, number))
        });
        let mut needs: Vec<_> = needs.collect();
        needs.sort_unstable();
        needs
    }

    /// One fragment that cannot be helped does not keep the others waiting.
    async fn repair(&self, chunk: &Rc<Chunk>, orders: &ColdOrders) {
        let Some(pack) = chunk.pack.as_ref().filter(|_| !self.volume.is_stopped() && self.are_current(orders)) else {
            return;
        };
        let (rt, class, mut outcomes) = (&self.volume.rt, self.class_of(chunk, orders), vec![]);
        if pack.is_retry_due.take() {
            pack.has_holes.set(false);
        }
        let may_move = rt.now() >= self.moves_refused.get();
        for (need, number) in self.needs(pack, class) {
            let outcome = match pack.fragment(number).filter(|_| need == Need::Rewrite) {
                Some(fragment) => self.rewrite(chunk, pack, &fragment).await,
                None if need == Need::Replace && may_move => {
                    self.abandon_leftover();
                    self.relocate(chunk, pack, number, class).await
                }
                None if may_move => match self.relocate(chunk, pack, number, class).await {
                    // The SSDs have no room for an often-read pack, which can do without them.
                    Err(Skipped::Refused(_)) if class != orders.class && need == Need::Leave => {
                        self.relocate(chunk, pack, number, orders.class).await
                    }
                    Err(Skipped::Refused(_)) if class != orders.class => Err(Skipped::Busy),
                    outcome => outcome,
                },
                None => continue,
            };
            if let Err(why) = &outcome {
                pack.has_holes.set(pack.has_holes.get() || matches!(why, Skipped::Failed(_)));
                debug!(volume = %self.volume.name(), pack = %pack.id, "fragment {number}, {need:?}: {why:?}");
            }
            if need != Need::Rewrite && matches!(outcome, Err(Skipped::Refused(_))) {
                self.moves_refused.set(rt.now() + REFUSED_PAUSE);
            }
            outcomes.push(outcome);
        }
        if !outcomes.is_empty() {
            self.watches.borrow_mut().failing.insert(chunk.index);
            self.watches.borrow_mut().of(chunk.index).repair.note(&outcomes.into_iter().collect(), rt.now());
            self.volume.changed.notify();
        }
    }

    async fn rewrite(&self, chunk: &Chunk, pack: &Pack, fragment: &FragmentInfo) -> Result<(), Skipped> {
        let is_complete = self.fill(chunk, pack, fragment).await? == Filled::Completely;
        is_complete.then_some(()).ok_or(Unreadable::Lost)?;
        crate::reached!("fragment rewritten");
        info!(volume = %self.volume.name(), pack = %pack.id, "fragment {} was rewritten", fragment.number);
        pack.mark_rewritten(fragment.number);
        Ok(())
    }

    async fn relocate(&self, chunk: &Chunk, pack: &Pack, number: u8, class: Option<DiskClass>) -> Result<(), Skipped> {
        let reachable = pack.info().fragments.iter().filter(|fragment| !pack.is_away(fragment.number)).count();
        if reachable < usize::from(pack.code.data) {
            return Err(Skipped::Busy);
        }
        let begin = PackStep::BeginMove { index: chunk.index, pack: pack.id, fragment: number, class };
        let is_expected =
            |new: &PackInfo| new.id == pack.id && new.fragments.len() == 1 && new.fragment(number).is_some();
        let job = async |new: &PackInfo| {
            let filled = self.fill(chunk, pack, &new.fragments[0]).await?;
            self.commit_move(chunk, pack, &new.fragments[0], filled).await
        };
        self.with_reservation(begin, is_expected, job).await
    }

    async fn commit_move(&self, chunk: &Chunk, pack: &Pack, new: &FragmentInfo, filled: Filled) -> Result<(), Skipped> {
        let found = |changed: &ChangedPack| changed.chunk.as_ref()?.pack.clone().filter(|info| info.id == pack.id);
        let check = |changed: &ChangedPack| {
            Invalid::unless(
                found(changed).is_some_and(|info| info.is_valid() && info.code == pack.code),
                "it lacks the pack",
            )
        };
        pack.is_moving.set(true);
        let keeps_old = filled == Filled::WithoutOld && !crate::mutant!("a fragment that returns in time is deleted");
        let step = PackStep::CommitMove { index: chunk.index, replica: new.replica, keeps_old };
        let changed = self.peers.change_pack(step, check).await.ok_or(Skipped::Busy)?;
        changed.chunk.iter().for_each(|info| chunk.note_retired(info, true));
        let info = found(&changed);
        pack.is_moving.set(false);
        pack.moved(&*info.filter(|info| info.fragments.contains(new)).ok_or(Skipped::Busy)?, new.number);
        crate::reached!("fragment moved");
        if self.peers.fenced(new.disk).is_none() {
            pack.lose_disk(new.disk);
        }
        if filled != Filled::Completely {
            pack.mark_bad(new);
        }
        Ok(())
    }

    /// Writes and seals all of a fragment. Lost blocks are left out.
    async fn fill(&self, chunk: &Chunk, pack: &Pack, to: &FragmentInfo) -> Result<Filled, Skipped> {
        let end = self.packs.index(self.packs.own(pack)).await?.header.fragment_blocks();
        let open = self.peers.open_fragment(chunk.index, (pack.id, pack.code), to).await?;
        let (mut from, mut filled) = (0, Filled::Completely);
        let is_old_gone = || self.packs.is_gone(self.packs.own(pack), to.number);
        while from < end {
            let paced = self.volume.pace.begin().await;
            let blocks = from..(from + paced.blocks.min(CELL_BLOCKS)).min(end);
            from = blocks.end;
            let bytes = (blocks.len() * BLOCK_SIZE) as u64;
            let was_old_gone = is_old_gone();
            let runs = self.packs.restore(pack, to.number, blocks).await?;
            if runs.iter().map(|(_, data)| data.len() as u64).sum::<u64>() < bytes {
                filled = filled.max(if was_old_gone || is_old_gone() { Filled::WithoutOld } else { Filled::WithHoles });
            }
            for (block, data) in runs {
                self.peers.write_fragment(&open, block, data).await?;
            }
            count(&self.volume.counters.copied_bytes, bytes);
            // A fragment that is not copied is decoded, and checked against all others.
            paced.end(bytes * if pack.is_sound(to.number) { 1 } else { u64::from(pack.code.width()) }).await;
        }
        self.peers.date_fragment(&open, pack.version).await?;
        self.peers.adopt_fragment(&open).await?;
        self.peers.seal_fragment(&open).await?;
        Ok(filled)
    }
}
