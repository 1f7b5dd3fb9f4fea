//! Packing cold chunks, merging packs with their successors, and keeping fragments whole and in the right place.
//!
//! One task does all of it, one job at a time, since the meta server keeps one reservation for a volume. Repairs come
//! before packing. Rules and reasons: `docs/internals/packs.md`.

mod build;
mod choose;
mod copy;
mod heat;
mod lost_index;
mod rebuild;
mod skipped;
mod spans;
mod swap;
mod watch;

use crate::gateway::chunk::Mark;
use crate::gateway::cluster::Cluster;
use crate::gateway::io::Reader;
use crate::gateway::packs::Packs;
use crate::gateway::peers::Peers;
use crate::gateway::volume::{Invalid, Volume};
use crate::ports::Runtime;
use crate::sync::timeout;
use levee_proto::api::{ChangedPack, ColdOrders, PackInfo, PackStep};
use skipped::Skipped;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use watch::{Watches, cold_after};

/// The shortest time between two rounds, and the longest while some job waits for its retry.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// After the meta server has found no room, no reservation of that kind is requested for so long.
const REFUSED_PAUSE: Duration = Duration::from_secs(2);

/// Between jobs, packs are checked for new damage at most so often.
const SCAN_PAUSE: Duration = Duration::from_secs(1);
/// A sleep that lets other tasks run, and the chunks that are looked at between two of them.
const YIELD: Duration = Duration::from_micros(1);
const CHUNKS_PER_TURN: usize = 256;
/// How long the rebuild of a lost fragment waits for an earlier gateway's reservation to be dropped.
const LEFTOVER_WAIT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    None,
    Running,
    /// With the number of the versions that asked for it.
    Ended(u64),
}

pub struct Packing<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    packs: Rc<Packs<R, C>>,
    reader: Rc<Reader<R, C>>,
    watches: RefCell<Watches>,
    /// The index of the chunk for which an earlier gateway has left a reservation.
    leftover: Cell<Option<u32>>,
    started_at: Duration,
    /// When packs were last checked for damage.
    scanned_at: Cell<Duration>,
    /// Until when no fragment is moved, and no pack is begun.
    moves_refused: Cell<Duration>,
    packs_refused: Cell<Duration>,
}

impl<R: Runtime, C: Cluster> Packing<R, C> {
    pub fn new(
        volume: Rc<Volume<R>>,
        peers: Rc<Peers<R, C>>,
        packs: Rc<Packs<R, C>>,
        reader: Rc<Reader<R, C>>,
    ) -> Self {
        let leftover = Cell::new(volume.opened.versions.cold.as_ref().and_then(|cold| cold.reserved));
        let (watches, scanned_at, moves_refused, packs_refused) = Default::default();
        let started_at = volume.rt.now();
        Packing {
            volume,
            peers,
            packs,
            reader,
            watches,
            leftover,
            started_at,
            scanned_at,
            moves_refused,
            packs_refused,
        }
    }

    /// Runs for as long as the gateway does.
    pub async fn run(&self) {
        let (volume, mut pass) = (&self.volume, Pass::None);
        let mut last_orders = None;
        while !volume.is_stopped() {
            let (changed, told) = (volume.changed.listen(), volume.versions.told());
            let Some(orders) = told.cold.as_deref() else {
                changed.await;
                continue;
            };
            let is_pass = orders.pass && pass != Pass::Ended(told.number);
            match (is_pass, pass) {
                (true, Pass::None | Pass::Ended(_)) => pass = self.begin_pass(),
                (false, Pass::Running) => pass = Pass::None,
                _ => {}
            }
            let these = Some((told.number, told.prune, orders.policy, orders.class, orders.pass));
            if std::mem::replace(&mut last_orders, these) != these {
                self.watches.borrow_mut().touch(volume.census().marked(Mark::Allocated));
            }
            let is_complete = self.round(orders, is_pass).await;
            let (problem, is_retrying) = self.watches.borrow_mut().problems();
            volume.counters.pack_problem.replace(problem.clone());
            if is_pass && is_complete {
                // The next round forgets the problems of chunks that are not cold, so the meta server records it.
                let number = told.number;
                let failed = problem.map(|problem| PackStep::FailPass { number, problem });
                self.request(failed.unwrap_or(PackStep::EndPass { number })).await;
                pass = Pass::Ended(number);
            }
            volume.pause(MIN_PAUSE).await;
            let idle = cold_after(orders).min(volume.options.heat_window);
            if !volume.is_stopped() {
                timeout(&volume.rt, if is_retrying || !is_complete { RETRY_PAUSE } else { idle }, changed).await;
            }
        }
    }

    /// A pass tries everything at once, even right after a refusal.
    fn begin_pass(&self) -> Pass {
        self.watches.borrow_mut().forget_attempts();
        self.packs_refused.take();
        self.moves_refused.take();
        Pass::Running
    }

    /// Looks at the chunks that have changed or are due. Returns whether a pass has nothing left to try.
    async fn round(&self, orders: &ColdOrders, is_pass: bool) -> bool {
        self.drop_leftover().await;
        self.sample_heat(orders).await;
        self.repair_all(orders).await;
        self.watches.borrow_mut().collect_due(self.volume.rt.now());
        let (mut left, mut is_complete) = (std::mem::take(&mut self.watches.borrow_mut().to_tend), true);
        for count in 0.. {
            self.yield_after(count).await;
            // Another round begins with the new orders.
            if self.volume.is_stopped() || !self.are_current(orders) {
                is_complete = false;
                break;
            }
            let may_pack = self.volume.rt.now() >= self.packs_refused.get();
            let Some(index) = may_pack.then(|| left.pop_first()).flatten() else { break };
            let Some(chunk) = self.volume.chunks.visit(index) else {
                self.watches.borrow_mut().forget(index);
                continue;
            };
            let (has_worked, is_settled) = self.tend(&chunk, orders, is_pass).await;
            self.watches.borrow_mut().schedule(index, self.volume.rt.now(), cold_after(orders));
            if !is_settled {
                is_complete = false;
                self.watches.borrow_mut().to_tend.insert(index);
            }
            if has_worked && self.is_scan_due() {
                self.sample_heat(orders).await;
                self.repair_all(orders).await;
            }
        }
        self.watches.borrow_mut().to_tend.add_all(&left);
        is_complete
    }

    fn collect_changes(&self) {
        self.volume.update_census();
        self.watches.borrow_mut().touch(&self.volume.chunks.take_touched());
    }

    fn is_scan_due(&self) -> bool {
        self.volume.rt.recently() >= self.scanned_at.get() + SCAN_PAUSE
    }

    async fn yield_after(&self, chunks: usize) {
        if (chunks + 1).is_multiple_of(CHUNKS_PER_TURN) {
            self.volume.rt.sleep(YIELD).await;
        }
    }

    fn are_current(&self, orders: &ColdOrders) -> bool {
        let told = self.volume.versions.told();
        told.cold
            .as_ref()
            .is_some_and(|now| (now.policy, now.class, now.pass) == (orders.policy, orders.class, orders.pass))
    }

    /// Waits until the chunk is served: only then is it certain that the meta servers have not lost its commit.
    async fn drop_leftover(&self) {
        if self.leftover.get().is_some_and(|index| self.volume.chunks.get(index).is_none_or(|chunk| chunk.is_served()))
        {
            crate::reached!("reservation of an earlier gateway dropped");
            self.request(PackStep::Abort).await;
            self.leftover.set(None);
        }
    }

    /// Its chunk may wait for a salvage. The next move replaces the reservation, and keeps its fragments.
    fn abandon_leftover(&self) {
        if self.volume.rt.now() >= self.started_at + LEFTOVER_WAIT {
            self.leftover.set(None);
        }
    }

    async fn request(&self, step: PackStep) -> Option<ChangedPack> {
        self.peers.change_pack(step, |_| Ok::<_, Invalid>(())).await
    }

    /// Runs a job on reserved fragments, and drops the reservation if it fails. `is_expected` checks the fragments.
    async fn with_reservation(
        &self,
        step: PackStep,
        is_expected: impl Fn(&PackInfo) -> bool,
        job: impl AsyncFnOnce(&PackInfo) -> Result<(), Skipped>,
    ) -> Result<(), Skipped> {
        if self.leftover.get().is_some() {
            return Err(Skipped::Busy);
        }
        let check = |changed: &ChangedPack| {
            let is_valid = changed.reserved.as_ref().is_none_or(|pack| pack.is_valid() && is_expected(pack));
            Invalid::unless(is_valid, "other fragments were requested")
        };
        let changed = self.peers.change_pack(step, check).await.ok_or(Skipped::Busy)?;
        let reserved = changed.reserved.ok_or_else(|| Skipped::Refused(changed.refused.unwrap_or_default()))?;
        self.volume.chunks.reserved.replace(reserved.fragments.iter().map(|fragment| fragment.disk).collect());
        let outcome = job(&reserved).await;
        self.volume.chunks.reserved.take();
        // Sessions with disks that hold nothing any more end.
        self.peers.sessions().iter().for_each(|session| session.changed.notify());
        if outcome.is_err() {
            self.request(PackStep::Abort).await;
        }
        outcome
    }
}
