//! The executor's queues: tasks that are ready, and timers.
//!
//! Wakers must be `Sync`, but locks and atomic reference counts cost more than a typical poll. The ready lists are
//! therefore thread-local, and a waker has an effect only on the thread of its executor.

use crate::TestRng;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Wake, Waker};

static NEXT_LIST: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The ready lists of this thread's executors with their numbers, the newest last.
    static LISTS: RefCell<Vec<(u64, Vec<Place>)>> = const { RefCell::new(Vec::new()) };
}

/// Names a task. Slots are used again, ids are not.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Place {
    pub slot: usize,
    pub id: u64,
}

/// Returns `None` if the executor is gone.
fn with_list<T>(number: u64, change: impl FnOnce(&mut Vec<Place>) -> T) -> Option<T> {
    LISTS.try_with(|lists| Some(change(&mut lists.borrow_mut().iter_mut().rfind(|list| list.0 == number)?.1))).ok()?
}

/// Woken tasks, each at most once.
pub struct ReadyList(u64);

impl ReadyList {
    pub fn new() -> ReadyList {
        let number = NEXT_LIST.fetch_add(1, Relaxed);
        LISTS.with_borrow_mut(|lists| lists.push((number, Vec::new())));
        ReadyList(number)
    }

    pub fn signal(&self, place: Place) -> Arc<Signal> {
        Arc::new(Signal { place, list: self.0, queued: AtomicBool::new(false) })
    }

    pub fn push(&self, place: Place) {
        with_list(self.0, |list| list.push(place));
    }

    pub fn take(&self, rng: &mut TestRng) -> Option<Place> {
        with_list(self.0, |list| (!list.is_empty()).then(|| list.swap_remove(rng.index(list.len()))))?
    }
}

impl Drop for ReadyList {
    fn drop(&mut self) {
        _ = LISTS.try_with(|lists| lists.borrow_mut().retain(|list| list.0 != self.0));
    }
}

/// Wakes a task.
pub struct Signal {
    pub place: Place,
    list: u64,
    queued: AtomicBool,
}

impl Signal {
    /// The task is about to be polled, so the next wake-up queues it again.
    pub fn reset(&self) {
        self.queued.store(false, Relaxed);
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.load(Relaxed) {
            self.queued.store(true, Relaxed);
            with_list(self.list, |list| list.push(self.place));
        }
    }
}

/// Sorted by deadline, then by id. Most are inserted near one of the ends, where that is cheaper than in a tree.
#[derive(Default)]
pub struct Timers(VecDeque<(u128, Waker)>);

fn key(at: u64, id: u64) -> u128 {
    u128::from(at) << 64 | u128::from(id)
}

impl Timers {
    fn find(&self, key: u128) -> Result<usize, usize> {
        match self.0.front() {
            Some((first, _)) if *first <= key => self.0.binary_search_by_key(&key, |timer| timer.0),
            _ => Err(0),
        }
    }

    pub fn set(&mut self, at: u64, id: u64, waker: &Waker) {
        match self.find(key(at, id)) {
            Ok(index) => self.0[index].1.clone_from(waker),
            Err(0) => self.0.push_front((key(at, id), waker.clone())),
            Err(index) => self.0.insert(index, (key(at, id), waker.clone())),
        }
    }

    pub fn cancel(&mut self, at: u64, id: u64) {
        if let Ok(index) = self.find(key(at, id)) {
            self.0.remove(index);
        }
    }

    /// Removes the earliest timer, and returns its deadline and waker.
    pub fn pop(&mut self) -> Option<(u64, Waker)> {
        self.0.pop_front().map(|(key, waker)| ((key >> 64) as u64, waker))
    }
}
