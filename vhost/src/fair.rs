//! Shares an executor out among the volumes that it serves.
//!
//! Requests are carried out in pieces of at most [`PIECE_LEN`]. A piece begins when its volume may have more in flight:
//! as long as no other volume is used, up to the volume's budget; otherwise up to its part of a window that is just
//! large enough to keep disks and links busy, so that a neighbour's request meets a short queue wherever it goes.
//! Volumes with pieces that wait get turns of [`QUANTUM`] bytes, round robin. What all volumes of the executor have in
//! flight is bounded too; a volume that has nothing in flight may always begin one piece.
//!
//! Writes wait when disks are full, reads when copies are away, for as long as it takes. Neither may keep the other, or
//! a discard, which makes room, from the disk: each has a lane of its own, in the order of submission.
//!
//! A piece also waits here for the volume's I/O limits ([`crate::throttle`]), so it has no buffer yet, and the disk
//! does not count it as stalled. Its lane is then *held* until the next tick, and costs other volumes nothing. Weights
//! work through what is in flight, to which a volume's part of busy disks and links is roughly proportional: see
//! [`crate::weight`].
//!
//! Taking requests from a ring costs the executor time without any piece: see [`crate::intake`].

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Duration;

use levee_buffer::PAGE;
use levee_proto::api::{DEFAULT_IO_WEIGHT, MEASURES, io_amounts};
use levee_reactor::{Signal, clock, spawn, spawn_local, turn};

use crate::intake::{Intake, Line};
use crate::limits::{
    COMPETES_FOR, COMPETING_DEPTH, CONTESTED_WINDOW, MAX_OVERDRAFT, PIECE_LEN, QUANTUM, RECENT, THROTTLE_TICK,
    TURN_BYTES, WEIGHTED_DEPTH,
};
use crate::throttle::{IoLimits, IoUsage, Throttle};
use crate::weight::Weight;

/// Kinds of requests that must not wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    Read,
    Write,
    /// Changes that carry no data. They take a part of the window, and no memory.
    Other,
}

const LANES: [Lane; 3] = [Lane::Read, Lane::Write, Lane::Other];

/// What a piece takes while the disk has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cost {
    pub lane: Lane,
    /// At most [`PIECE_LEN`].
    pub bytes: u64,
}

impl Cost {
    fn memory(self) -> u64 {
        self.data().next_multiple_of(PAGE as u64)
    }

    /// Bytes that are read or written.
    fn data(self) -> u64 {
        if self.lane == Lane::Other { 0 } else { self.bytes }
    }

    fn amounts(self, requests: u64) -> [u64; MEASURES] {
        io_amounts(self.lane != Lane::Read, requests, self.data())
    }

    /// What it takes of its lane: a few sectors hold a whole page.
    fn room(self) -> u64 {
        self.bytes.max(self.memory())
    }
}

/// A request whose pieces are begun one by one.
pub(crate) trait Work {
    /// What the next piece takes; `None` if there is none.
    fn cost(&self) -> Option<Cost>;
    /// Whether a piece has begun already. A request counts against limits only once.
    fn has_begun(&self) -> bool;
    /// Whether it was charged to the limits on the fast path, and is now repeated.
    fn is_paid(&self) -> bool {
        false
    }
    /// Begins the next piece.
    fn begin(self: Rc<Self>);
    /// Nobody will see what is begun now.
    fn is_left(&self) -> bool;
    /// No further piece will be begun.
    fn forget(&self);
}

/// Bytes in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    /// Of one volume, reads and writes apart.
    pub volume: u64,
    /// Of all volumes of the executor.
    pub all: u64,
}

#[derive(Clone, Copy, Default)]
struct Users {
    count: u64,
    /// The greatest weight of those that compete.
    weight: u64,
}

#[derive(Default)]
struct Core {
    shares: RefCell<Vec<Weak<Share>>>,
    in_flight: Cell<u64>,
    /// Volumes with pieces that wait in a lane that is not held, in the order of their turns.
    waiting: RefCell<VecDeque<Weak<Share>>>,
    /// Volumes with a lane that is held. While there are any, a task waits for the next tick.
    held: RefCell<Vec<Weak<Share>>>,
    /// The volumes that are used, and when they were counted.
    users: Cell<Option<(Duration, Users)>>,
    pumping: Cell<bool>,
    /// Bytes begun since the executor's other tasks had a turn.
    begun: Cell<u64>,
    intake: Intake,
    turn_ends: Signal,
    /// [`Core::end_turns`] runs.
    has_task: Cell<bool>,
}

thread_local! {
    static CORE: Rc<Core> = Rc::default();
}

/// How long a count of volumes that are used is good for.
const COUNTED: Duration = Duration::from_millis(1);

impl Core {
    fn users(&self, now: Duration) -> Users {
        if let Some((at, users)) = self.users.get()
            && now.saturating_sub(at) < COUNTED
        {
            return users;
        }
        let mut shares = self.shares.borrow_mut();
        shares.retain(|share| share.strong_count() > 0);
        // With the greatest weight: the most bytes that such a volume has begun.
        let (mut count, mut heaviest) = (0, (0, 0));
        for share in shares.iter().filter_map(Weak::upgrade).filter(|share| share.is_used(now)) {
            count += 1;
            if share.competed_at.get().is_some_and(|at| now.saturating_sub(at) < COMPETES_FOR) {
                heaviest = heaviest.max((share.weight.value.get(), share.weight.begun.get()));
            }
        }
        shares.iter().filter_map(Weak::upgrade).for_each(|share| share.weight.compare(heaviest.0, heaviest.1));
        let users = Users { count, weight: heaviest.0 };
        self.users.set(Some((now, users)));
        users
    }

    /// Begins what may begin. A piece may be done at once and come here again: what it set free is used by the loop
    /// that began it.
    fn pump(self: &Rc<Self>) {
        if self.pumping.replace(true) {
            return;
        }
        while !self.is_turn_over() && self.round() {}
        self.pumping.set(false);
        if self.begun.get() >= TURN_BYTES / 4 || self.intake.needs_turn() {
            self.turn_ends.set();
            if !self.has_task.replace(true) {
                spawn(self.clone().end_turns());
            }
        }
    }

    /// Begins a new turn after the executor's other tasks have had theirs.
    async fn end_turns(self: Rc<Self>) {
        loop {
            turn().await;
            self.turn_ends.clear();
            self.begun.set(0);
            self.intake.begin_turn();
            self.pump();
            self.turn_ends.wait().await;
        }
    }

    /// Gives each waiting volume a turn; whether any piece could begin.
    fn round(&self) -> bool {
        let (count, mut has_begun) = (self.waiting.borrow().len(), false);
        for _ in (0..count).take_while(|_| !self.is_turn_over()) {
            let next = self.waiting.borrow_mut().pop_front();
            let Some(share) = next.and_then(|share| share.upgrade()) else { continue };
            has_begun |= share.take_turn();
            share.is_listed.set(false);
            share.list();
        }
        has_begun
    }

    async fn tick(self: Rc<Self>) {
        levee_reactor::sleep(THROTTLE_TICK).await;
        self.held.take().iter().filter_map(Weak::upgrade).for_each(|share| share.end_hold());
        self.pump();
    }

    fn is_turn_over(&self) -> bool {
        self.begun.get() >= TURN_BYTES
    }
}

#[derive(Default)]
struct LaneState {
    /// Bytes and pieces in flight.
    bytes: Cell<u64>,
    pieces: Cell<u64>,
    waiting: RefCell<VecDeque<Rc<dyn Work>>>,
    is_held: Cell<bool>,
    /// How many of the waiting requests have been counted as delayed.
    delayed: Cell<usize>,
}

/// One volume's part of an executor.
pub(crate) struct Share {
    core: Rc<Core>,
    budget: Budget,
    lanes: [LaneState; LANES.len()],
    /// The lanes in the order of their last admission, so that none gets all of a common limit.
    lane_order: Cell<[Lane; LANES.len()]>,
    /// It is in [`Core::waiting`], or has its turn.
    is_listed: Cell<bool>,
    throttle: RefCell<Throttle>,
    held_since: Cell<Option<Duration>>,
    /// Queues that are being stopped.
    stopping: Cell<usize>,
    weight: Weight,
    competed_at: Cell<Option<Duration>>,
    used_at: Cell<Option<Duration>>,
    line: Rc<Line>,
}

impl Share {
    /// A part of the executor that this thread runs.
    pub fn new(budget: Budget) -> Rc<Share> {
        let core = CORE.with(Rc::clone);
        let share = Rc::new(Share {
            core: core.clone(),
            budget,
            lanes: Default::default(),
            lane_order: Cell::new(LANES),
            is_listed: Cell::default(),
            throttle: RefCell::default(),
            held_since: Cell::default(),
            stopping: Cell::default(),
            weight: Weight::default(),
            competed_at: Cell::default(),
            used_at: Cell::default(),
            line: Rc::default(),
        });
        core.shares.borrow_mut().push(Rc::downgrade(&share));
        share
    }

    /// Requests that wait follow the new limits from the next tick on.
    pub fn set_limits(&self, limits: &IoLimits) {
        self.weight.value.set(limits.weight.unwrap_or(DEFAULT_IO_WEIGHT).into());
        self.throttle.borrow_mut().set(limits, clock::now());
    }

    pub fn usage(&self) -> IoUsage {
        self.throttle.borrow().usage
    }

    /// Lets the volume overdraw its limits until a queue has drained, because the virtual machine stands still
    /// meanwhile.
    pub async fn overdraw_during(&self, drain: impl Future<Output = ()>) {
        self.stopping.set(self.stopping.get() + 1);
        drain.await;
        self.stopping.set(self.stopping.get() - 1);
    }

    /// Begins the pieces of `work`, now or when there is room for them.
    pub fn submit(self: &Rc<Self>, work: Rc<dyn Work>) {
        self.used_at.set(Some(clock::recently()));
        let Some(cost) = work.cost() else { return work.begin() };
        self.lanes[cost.lane as usize].waiting.borrow_mut().push_back(work);
        self.list();
        self.core.pump();
    }

    /// Whether a piece may begin without waiting for a turn. The caller then [pays](Share::pay) its cost.
    #[inline]
    pub fn can_begin(&self, cost: Cost) -> bool {
        // If nobody waits, a batch need not be cut where the turn ends.
        let most = if self.core.waiting.borrow().is_empty() { 2 * TURN_BYTES } else { TURN_BYTES };
        self.core.begun.get() < most
            && self.lanes[cost.lane as usize].waiting.borrow().is_empty()
            && (!self.throttle.borrow().is_limited() || self.has_credit(cost))
            && self.has_room_for(cost)
    }

    fn has_credit(&self, cost: Cost) -> bool {
        // Otherwise it could take all of a limit for which another lane waits.
        self.held_since.get().is_none()
            && self.throttle.borrow_mut().allows(cost.amounts(1), Duration::ZERO, clock::recently())
    }

    #[inline]
    pub fn pay(&self, cost: Cost) {
        if self.throttle.borrow().is_limited() {
            self.throttle.borrow_mut().charge(cost.amounts(1));
        }
        self.take(cost);
    }

    /// Gives back what a piece took.
    pub fn release(&self, cost: Cost) {
        self.give_back(cost);
        self.end_batch();
    }

    #[inline]
    pub fn give_back(&self, cost: Cost) {
        let lane = &self.lanes[cost.lane as usize];
        lane.bytes.set(lane.bytes.get() - cost.room());
        lane.pieces.set(lane.pieces.get() - 1);
        self.core.in_flight.set(self.core.in_flight.get() - cost.memory());
    }

    /// Must follow calls of [`Share::pay`] and [`Share::give_back`].
    pub fn end_batch(&self) {
        self.used_at.set(Some(clock::recently()));
        self.core.pump();
    }

    /// Lets go of the requests that wait in vain.
    pub fn forget_left(&self) {
        for lane in &self.lanes {
            let mut forgotten = Vec::new();
            lane.waiting.borrow_mut().retain(|work| {
                let left = work.is_left();
                if left {
                    forgotten.push(work.clone());
                }
                !left
            });
            lane.delayed.set(lane.delayed.get().saturating_sub(forgotten.len()));
            forgotten.iter().for_each(|work| work.forget());
        }
    }

    /// Charges a batch of requests to this turn of the executor.
    pub fn charge(&self, bytes: u64) {
        self.used_at.set(Some(clock::recently()));
        self.core.intake.charge(bytes);
    }

    /// Whether a queue may take a batch without waiting.
    pub fn is_open(&self) -> bool {
        self.core.intake.is_open()
    }

    /// Waits until a queue may take a batch. Each queue has its own signal.
    pub async fn until_admitted(&self, signal: &Rc<Signal>) {
        if !self.is_open() {
            self.core.intake.enqueue(&self.line, signal.clone());
            self.core.pump();
            signal.wait().await;
        }
    }

    fn is_used(&self, now: Duration) -> bool {
        self.used_at.get().is_some_and(|at| now.saturating_sub(at) < RECENT)
    }

    /// Asks for a turn, if there is something to begin.
    fn list(self: &Rc<Self>) {
        let is_ready = |lane: &LaneState| !lane.is_held.get() && !lane.waiting.borrow().is_empty();
        if self.lanes.iter().any(is_ready) && !self.is_listed.replace(true) {
            self.core.waiting.borrow_mut().push_back(Rc::downgrade(self));
        }
    }

    /// Begins pieces of each lane, up to a quantum; whether any could begin.
    fn take_turn(self: &Rc<Self>) -> bool {
        // Under a limit, lanes alternate piece by piece.
        let quantum = if self.throttle.borrow().is_limited() { 1 } else { QUANTUM };
        self.lane_order.get().into_iter().filter(|lane| self.take_turn_in(&self.lanes[*lane as usize], quantum)).count()
            > 0
    }

    fn take_turn_in(self: &Rc<Self>, lane: &LaneState, quantum: u64) -> bool {
        let mut begun = 0;
        while begun < quantum && !lane.is_held.get() && !self.core.is_turn_over() {
            let front = lane.waiting.borrow().front().cloned();
            let Some(work) = front else { break };
            let cost = if work.is_left() { None } else { work.cost() };
            match cost {
                Some(cost) if !self.has_room_for(cost) || !self.pay_or_hold(cost, &*work) => break,
                Some(cost) => {
                    self.take(cost);
                    begun += cost.bytes.max(1);
                    work.clone().begin();
                    if work.cost().is_some() {
                        continue;
                    }
                }
                None => work.forget(),
            }
            lane.waiting.borrow_mut().pop_front();
            lane.delayed.set(lane.delayed.get().saturating_sub(1));
        }
        begun > 0
    }

    /// Charges a piece to the volume's limits and returns true, or holds its lane until the next tick.
    fn pay_or_hold(self: &Rc<Self>, cost: Cost, work: &dyn Work) -> bool {
        if !self.throttle.borrow().is_limited() || work.is_paid() {
            return true;
        }
        let amounts = cost.amounts(u64::from(!work.has_begun()));
        let overdraft = if self.stopping.get() > 0 { MAX_OVERDRAFT } else { Duration::ZERO };
        let now = clock::recently();
        if self.throttle.borrow_mut().admit(amounts, overdraft, now) {
            let mut order = self.lane_order.get();
            order.sort_by_key(|lane| *lane == cost.lane);
            self.lane_order.set(order);
            return true;
        }
        self.lanes[cost.lane as usize].is_held.set(true);
        // It gets all that it may have, so nobody has to make way for it.
        self.competed_at.set(None);
        if self.held_since.get().is_none() {
            self.held_since.set(Some(now));
            self.core.held.borrow_mut().push(Rc::downgrade(self));
            if self.core.held.borrow().len() == 1 {
                spawn_local(self.core.clone().tick()).detach();
            }
        }
        false
    }

    fn end_hold(self: &Rc<Self>) {
        let usage = &mut self.throttle.borrow_mut().usage;
        usage.delayed_for += self.held_since.take().map_or(Duration::ZERO, |since| clock::now() - since);
        for lane in self.lanes.iter().filter(|lane| lane.is_held.take()) {
            let waiting = lane.waiting.borrow().len();
            usage.delayed_requests += waiting.saturating_sub(lane.delayed.replace(waiting)) as u64;
        }
        self.list();
    }

    #[inline]
    fn take(&self, cost: Cost) {
        let lane = &self.lanes[cost.lane as usize];
        lane.bytes.set(lane.bytes.get() + cost.room());
        lane.pieces.set(lane.pieces.get() + 1);
        self.weight.begun.set(self.weight.begun.get() + cost.room());
        if lane.pieces.get() >= COMPETING_DEPTH {
            self.competed_at.set(self.used_at.get());
        }
        self.core.in_flight.set(self.core.in_flight.get() + cost.memory());
        self.core.begun.set(self.core.begun.get() + cost.bytes);
    }

    fn has_room_for(&self, cost: Cost) -> bool {
        let lane = &self.lanes[cost.lane as usize];
        if lane.bytes.get() == 0 {
            return true;
        }
        let users = self.core.users(clock::recently());
        let mut most = self.budget.volume;
        if users.count > 1 {
            most = most.min(CONTESTED_WINDOW / users.count);
        }
        if self.weight.value.get() < users.weight {
            most = self.weight.part_of(most, users.weight);
            if lane.pieces.get() >= self.weight.part_of(WEIGHTED_DEPTH, users.weight) {
                return false;
            }
        }
        let fits = lane.bytes.get() + cost.room() <= most.max(PIECE_LEN);
        if !fits {
            self.competed_at.set(self.used_at.get());
        }
        fits && self.core.in_flight.get() + cost.memory() <= self.budget.all
    }
}

#[cfg(test)]
#[path = "fair_tests.rs"]
mod tests;
