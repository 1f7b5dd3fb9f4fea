//! Decides how long an executor without work polls for completions before it sleeps.

use crate::turn::Habit;
use std::time::Duration;

/// For a disk read.
const READ_SPIN: Duration = Duration::from_micros(100);
/// For an [`ExpectedResponse`](crate::ExpectedResponse).
const RESPONSE_SPIN: Duration = Duration::from_micros(150);
/// For anything.
const SPIN: Duration = Duration::from_micros(20);

/// What the executor is waiting for.
#[derive(Clone, Copy)]
pub(crate) struct Awaited {
    pub read: bool,
    pub response: bool,
}

/// Polls for each kind of event only while such events arrive within its limit.
#[derive(Default)]
pub(crate) struct Spin {
    reads: Habit,
    responses: Habit,
    all: Habit,
}

impl Spin {
    /// Something has completed after `took`.
    pub fn learn(&self, awaited: Awaited, took: Duration) {
        self.kinds(awaited).for_each(|(habit, limit)| habit.learn(took < limit));
    }

    pub fn goes_on(&self, awaited: Awaited, idle_for: Duration) -> bool {
        self.kinds(awaited).any(|(habit, limit)| habit.pays() && idle_for < limit)
    }

    fn kinds(&self, Awaited { read, response }: Awaited) -> impl Iterator<Item = (&Habit, Duration)> {
        let reads = read.then_some((&self.reads, READ_SPIN));
        let responses = response.then_some((&self.responses, RESPONSE_SPIN));
        reads.into_iter().chain(responses).chain([(&self.all, SPIN)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESPONSE: Awaited = Awaited { read: false, response: true };

    #[test]
    fn polling_ends_at_the_limit_of_what_is_awaited() {
        let spin = Spin::default();
        assert!(spin.goes_on(RESPONSE, READ_SPIN) && !spin.goes_on(RESPONSE, RESPONSE_SPIN));
        assert!(!spin.goes_on(Awaited { read: false, response: false }, SPIN));
    }

    #[test]
    fn slow_responses_are_not_polled_for_until_they_are_fast_again() {
        let spin = Spin::default();
        (0..100).for_each(|_| spin.learn(RESPONSE, RESPONSE_SPIN));
        assert!(!spin.goes_on(RESPONSE, SPIN) && spin.goes_on(Awaited { read: true, response: false }, SPIN));
        (0..10).for_each(|_| spin.learn(RESPONSE, READ_SPIN));
        assert!(spin.goes_on(RESPONSE, SPIN));
    }
}
