//! Decides which queue may take requests from its ring.
//!
//! In each turn of the executor, all queues together take about [`TURN_BYTES`]. The others wait for a later turn,
//! volume by volume, so that many queues or long descriptor chains get a volume no larger share. Nobody sleeps: turns
//! are short if the executor has nothing else to do.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use levee_reactor::Signal;

use crate::limits::TURN_BYTES;

/// The waiting queues of one volume.
pub(crate) type Line = RefCell<VecDeque<Rc<Signal>>>;

/// One for each executor.
#[derive(Default)]
pub(crate) struct Intake {
    /// In this turn, bytes.
    taken: Cell<u64>,
    /// The lines that are not empty, in the order of their turns.
    lines: RefCell<VecDeque<Rc<Line>>>,
}

impl Intake {
    pub fn charge(&self, bytes: u64) {
        self.taken.set(self.taken.get() + bytes);
    }

    pub fn is_open(&self) -> bool {
        self.taken.get() < TURN_BYTES && self.lines.borrow().is_empty()
    }

    /// Whether [`Intake::begin_turn`] has to be called soon.
    pub fn needs_turn(&self) -> bool {
        self.taken.get() >= TURN_BYTES / 4 || !self.lines.borrow().is_empty()
    }

    /// `admitted` is set when the queue may take a batch.
    pub fn enqueue(&self, line: &Rc<Line>, admitted: Rc<Signal>) {
        line.borrow_mut().push_back(admitted);
        if line.borrow().len() == 1 {
            self.lines.borrow_mut().push_back(line.clone());
        }
    }

    /// Admits one queue, since its batch may fill the turn.
    pub fn begin_turn(&self) {
        self.taken.set(0);
        let mut lines = self.lines.borrow_mut();
        let Some(line) = lines.pop_front() else { return };
        line.borrow_mut().pop_front().inspect(|admitted| admitted.set());
        if !line.borrow().is_empty() {
            lines.push_back(line);
        }
    }
}
