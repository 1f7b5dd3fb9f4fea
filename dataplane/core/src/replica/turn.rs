//! Lets one scan of a disk read at a time.

use crate::sync::Event;
use std::cell::Cell;

/// Whose slice is being read.
#[derive(Default)]
pub(super) struct Turn {
    taken: Cell<bool>,
    free: Event,
}

pub(super) struct Taken<'a>(&'a Turn);

impl Turn {
    pub async fn take(&self) -> Taken<'_> {
        loop {
            let free = self.free.listen();
            if !self.taken.replace(true) {
                return Taken(self);
            }
            free.await;
        }
    }
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        self.0.taken.set(false);
        self.0.free.notify();
    }
}
