//! Checks that the snapshots of a group are of one moment: if they lack an acknowledged write, they have no write that
//! began after the acknowledgement.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// What is known about the writes to one volume of the group.
#[derive(Default)]
struct Writes {
    /// When the first write that the snapshot lacks was acknowledged.
    first_lacking: Cell<Option<Duration>>,
    /// When the last write that it has began.
    last_included: Cell<Duration>,
    has_left: Cell<bool>,
}

/// One snapshot of a group.
pub struct Member {
    group: Rc<[Writes]>,
    index: usize,
}

impl Member {
    /// The members of a new group.
    pub fn group(size: usize) -> impl Iterator<Item = Member> {
        let group: Rc<[Writes]> = (0..size).map(|_| Writes::default()).collect();
        (0..size).map(move |index| Member { group: group.clone(), index })
    }

    pub fn lacks_write_answered_at(&self, time: Duration) {
        let first = &self.group[self.index].first_lacking;
        first.set(first.get().or(Some(time)));
    }

    pub fn has_write_begun_at(&self, time: Duration) {
        let last = &self.group[self.index].last_included;
        last.set(last.get().max(time));
    }

    /// The snapshot is deleted while it is pending. The others go on without it, so its volume's writes do not count.
    pub fn leave(&self) {
        self.group[self.index].has_left.set(true);
    }

    pub fn check_group(&self) -> Result<(), String> {
        let members = || self.group.iter().filter(|writes| !writes.has_left.get());
        let lacking = members().filter_map(|writes| writes.first_lacking.get()).min();
        let included = members().map(|writes| writes.last_included.get()).max();
        match lacking.zip(included) {
            Some((lacking, included)) if lacking < included => {
                Err(format!("the group lacks a write acknowledged at {lacking:?}, but has one begun at {included:?}"))
            }
            _ => Ok(()),
        }
    }
}
