//! Work that only one task does at a time. A read can be cancelled wherever it waits, so the work ends with a guard.

use std::cell::Cell;

#[derive(Default)]
pub struct Exclusive(Cell<bool>);

pub struct Guard<'a>(&'a Exclusive);

impl Exclusive {
    /// `None`: another task is doing it.
    pub fn try_begin(&self) -> Option<Guard<'_>> {
        (!self.0.replace(true)).then(|| Guard(self))
    }
}

impl Drop for Guard<'_> {
    fn drop(&mut self) {
        self.0.0.set(false);
    }
}
