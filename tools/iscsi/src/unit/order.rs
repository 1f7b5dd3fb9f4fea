//! Decides when commands may run. Each waits for the earlier ones that it conflicts with, so none starves.

use crate::clock::sleep;
use crate::limits::{MAX_SET_ASIDE, MAX_TRANSFER, SET_ASIDE_AFTER};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use tokio::sync::Notify;

/// What a command needs for itself while it runs. Ranges are bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lock {
    Shared(Range<u64>),
    Exclusive(Range<u64>),
    /// No other command runs.
    Unit,
}

impl Lock {
    pub const NO_BLOCKS: Lock = Lock::Shared(0..0);

    fn conflicts_with(&self, other: &Lock) -> bool {
        use Lock::*;
        match (self, other) {
            (Unit, _) | (_, Unit) => true,
            (Shared(_), Shared(_)) => false,
            (Shared(a) | Exclusive(a), Shared(b) | Exclusive(b)) => a.start.max(b.start) < a.end.min(b.end),
        }
    }

    fn overlaps(&self, other: &Range<u64>) -> bool {
        matches!(self, Lock::Shared(own) | Lock::Exclusive(own) if own.start.max(other.start) < own.end.min(other.end))
    }

    fn is_shared(&self) -> bool {
        matches!(self, Lock::Shared(_))
    }
}

#[derive(Default)]
struct Queue {
    /// By their numbers in the order of arrival. Most commands only have to look at the second.
    shared: BTreeMap<u64, Lock>,
    exclusive: BTreeMap<u64, Lock>,
    arrivals: u64,
}

#[derive(Default)]
pub struct Order {
    queue: RefCell<Queue>,
    released: Notify,
    /// The ranges of the writes that are set aside.
    aside: RefCell<Vec<Range<u64>>>,
    landed: Notify,
    /// A lock of the whole unit has waited for long.
    overdue: Notify,
}

/// Keeps new commands off the blocks of a write that has lost its permit.
pub struct SetAside(Rc<Order>, Range<u64>);

impl Drop for SetAside {
    fn drop(&mut self) {
        let mut aside = self.0.aside.borrow_mut();
        let at = aside.iter().position(|range| *range == self.1).expect("it was added");
        aside.swap_remove(at);
        self.0.landed.notify_waiters();
    }
}

/// A command's place in the order.
pub struct Permit<'a> {
    order: &'a Order,
    pub number: u64,
}

impl Order {
    /// A command that waits for a write that is set aside leaves the queue meanwhile, so that it holds up no other.
    pub async fn acquire(&self, lock: Lock, writes: bool) -> Permit<'_> {
        loop {
            while self.awaits_landing(&lock, writes) {
                self.landed.notified().await;
            }
            let permit = self.wait_in_queue(&lock).await;
            if !self.awaits_landing(&lock, writes) {
                return permit;
            }
        }
    }

    async fn wait_in_queue(&self, lock: &Lock) -> Permit<'_> {
        let permit = self.enter(lock.clone());
        let turn = async {
            while self.is_blocked(permit.number, lock) {
                self.released.notified().await;
            }
        };
        let press = async {
            loop {
                sleep(SET_ASIDE_AFTER).await;
                self.overdue.notify_waiters();
            }
        };
        tokio::select! {
            biased;
            () = turn => {}
            () = press, if *lock == Lock::Unit => {}
        }
        permit
    }

    fn awaits_landing(&self, lock: &Lock, writes: bool) -> bool {
        let aside = self.aside.borrow();
        // Zeros take no memory, however long their range is.
        let bytes = || aside.iter().map(|range| (range.end - range.start).min(MAX_TRANSFER as u64)).sum::<u64>();
        writes && bytes() >= MAX_SET_ASIDE
            || aside.iter().any(|range| lock.overlaps(range)) && !mutant!("commands pass a write that is set aside")
    }

    pub fn set_aside(self: &Rc<Self>, range: Range<u64>) -> SetAside {
        self.aside.borrow_mut().push(range.clone());
        SetAside(self.clone(), range)
    }

    /// Completes when the command with this permit has held up a lock of the whole unit for long.
    pub async fn overdue(&self, number: u64) {
        loop {
            self.overdue.notified().await;
            let queue = self.queue.borrow();
            if queue.shared.get(&number).or(queue.exclusive.get(&number)).is_some_and(|lock| *lock != Lock::Unit) {
                return;
            }
        }
    }

    /// Ends a permit, if it has not ended yet.
    pub fn release(&self, number: u64) {
        let mut queue = self.queue.borrow_mut();
        if !queue.exclusive.is_empty() {
            self.released.notify_waiters();
        }
        if queue.shared.remove(&number).is_none() {
            queue.exclusive.remove(&number);
        }
    }

    fn enter(&self, lock: Lock) -> Permit<'_> {
        let queue = &mut *self.queue.borrow_mut();
        queue.arrivals += 1;
        let locks = if lock.is_shared() { &mut queue.shared } else { &mut queue.exclusive };
        locks.insert(queue.arrivals, lock);
        Permit { order: self, number: queue.arrivals }
    }

    fn is_blocked(&self, number: u64, lock: &Lock) -> bool {
        let queue = self.queue.borrow();
        let blocks = |locks: &BTreeMap<u64, Lock>| locks.range(..number).any(|(_, other)| lock.conflicts_with(other));
        blocks(&queue.exclusive) || !lock.is_shared() && blocks(&queue.shared)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.order.release(self.number);
    }
}
