//! Two kinds of marks in the code, for the simulator: [`reached!`](crate::reached) counts that a rare branch was taken,
//! and [`mutant!`](crate::mutant) is a deliberate bug that can be switched on.
//!
//! Neither exists in what ships. Both are compiled in by the feature `mutants`, which the builds for tests and for the
//! simulator enable; anywhere else nothing is counted, and each mutant is the constant `false`. Both belong to the
//! thread: simulations on several threads do not meet.
#![forbid(unsafe_code)]

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Deref;

/// Whether this build has deliberate bugs to switch on.
pub const MUTABLE: bool = cfg!(feature = "mutants");

thread_local! {
    static SIMULATED: Cell<bool> = const { Cell::new(false) };
    /// By the address of the name, which is cheaper to compare than its text.
    static COUNTS: RefCell<BTreeMap<*const str, (&'static str, u64)>> = const { RefCell::new(BTreeMap::new()) };
    static STEPS: Cell<u64> = const { Cell::new(0) };
    static MUTANT: Cell<Option<&'static str>> = const { Cell::new(None) };
    /// For tests, which do not switch them on themselves.
    static NAMED: Option<String> = std::env::var("LEVEE_MUTANT").ok();
}

/// Counts that this place was reached.
#[macro_export]
macro_rules! reached {
    ($name:literal) => {
        if $crate::is_simulated() {
            $crate::hit($name);
        }
    };
}

/// Whether the deliberate bug of this name is switched on.
#[macro_export]
macro_rules! mutant {
    ($name:literal) => {
        ($crate::MUTABLE && $crate::is_mutant($name))
    };
}

/// Marks this thread as one that runs simulations.
pub fn set_simulated() {
    SIMULATED.set(true);
}

/// Whether this thread runs simulations. Real daemons share the tests' build, and must behave like those that ship.
#[inline]
pub fn is_simulated() -> bool {
    MUTABLE && SIMULATED.get()
}

/// See [`reached!`](crate::reached).
pub fn hit(name: &'static str) {
    COUNTS.with_borrow_mut(|counts| counts.entry(name).or_insert((name, 0)).1 += 1);
}

/// How often each place was reached on this thread since the last call.
pub fn take_counts() -> BTreeMap<&'static str, u64> {
    let mut by_name = BTreeMap::new();
    COUNTS.take().into_values().for_each(|(name, count)| *by_name.entry(name).or_default() += count);
    by_name
}

/// Counts work on a table that grows with a volume or a disk. Tests compare the counts at two sizes.
#[inline]
pub fn add_steps(count: usize) {
    if MUTABLE {
        STEPS.set(STEPS.get() + count as u64);
    }
}

/// The work that was counted on this thread.
pub fn steps() -> u64 {
    STEPS.get()
}

/// A value of which each use counts as a [step](add_steps).
#[derive(Default)]
pub struct Counted<T>(pub T);

impl<T> Deref for Counted<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        add_steps(1);
        &self.0
    }
}

/// Switches one deliberate bug on, on this thread, and the others off.
pub fn set_mutant(name: Option<&'static str>) {
    MUTANT.set(name);
}

/// See [`mutant!`](crate::mutant).
pub fn is_mutant(name: &str) -> bool {
    match MUTANT.get() {
        Some(on) => on == name,
        None => NAMED.with(|named| named.as_deref() == Some(name)),
    }
}
