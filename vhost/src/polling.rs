//! Whether a queue looks for requests by itself or waits for a kick.

use std::cell::Cell;
use std::time::Duration;

use levee_reactor::{Habit, clock, is_awake};

use crate::limits::ON_ITS_WAY;

/// Looks for requests for some time after each request and each answer, if they came as soon as that lately. A guest
/// that waits for each answer sends nothing meanwhile, so what is expected beside requests in flight is learned apart.
pub(crate) struct Polling {
    time: Duration,
    busy_at: Cell<Duration>,
    in_flight: Habit,
    alone: Habit,
}

impl Polling {
    pub fn new(time: Duration) -> Polling {
        Polling { time, busy_at: Cell::new(clock::recently()), in_flight: Habit::default(), alone: Habit::default() }
    }

    fn habit(&self, in_flight: bool) -> &Habit {
        if in_flight { &self.in_flight } else { &self.alone }
    }

    fn is_within(&self, time: Duration) -> bool {
        clock::recently().saturating_sub(self.busy_at.get()) < time
    }

    /// Requests came; `in_flight`: others were.
    pub fn came(&self, in_flight: bool) {
        if self.is_within(self.time) {
            self.habit(in_flight).learn(true);
        }
        self.answered();
    }

    /// The guest was told of something, or has told.
    pub fn answered(&self) {
        self.busy_at.set(clock::recently());
    }

    /// Whether to go on looking.
    pub fn goes_on(&self, in_flight: bool) -> bool {
        if is_awake() || self.is_within(self.time.min(ON_ITS_WAY)) {
            return true;
        }
        let habit = self.habit(in_flight);
        let (pays, soon) = (habit.pays(), self.is_within(self.time));
        if pays && !soon {
            habit.learn(false);
        }
        pays && soon
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_never_comes_is_not_looked_for() {
        let polling = Polling::new(Duration::ZERO);
        assert!(!polling.goes_on(false) && !polling.alone.pays(), "it was looked for in vain");
        assert!(polling.in_flight.pays());
        let polling = Polling::new(Duration::from_secs(3600));
        polling.in_flight.learn(false);
        let is_expected = |in_flight| {
            polling.busy_at.set(clock::recently() - ON_ITS_WAY);
            polling.goes_on(in_flight)
        };
        assert!(is_expected(false) && !is_expected(true));
        polling.came(true);
        assert!(is_expected(true));
    }
}
