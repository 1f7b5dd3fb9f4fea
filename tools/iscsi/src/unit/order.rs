//! Decides when commands may run. Each waits for the earlier ones that it conflicts with, so none starves.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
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
}

/// A command's place in the order.
pub struct Permit<'a> {
    order: &'a Order,
    number: u64,
}

impl Order {
    pub async fn acquire(&self, lock: Lock) -> Permit<'_> {
        let permit = self.enter(lock.clone());
        while self.is_blocked(permit.number, &lock) {
            self.released.notified().await;
        }
        permit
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
        let mut queue = self.order.queue.borrow_mut();
        if !queue.exclusive.is_empty() {
            self.order.released.notify_waiters();
        }
        if queue.shared.remove(&self.number).is_none() {
            queue.exclusive.remove(&self.number);
        }
    }
}
