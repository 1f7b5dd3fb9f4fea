//! Flow control of one connection, counted in messages.
//!
//! Each end grants the other a window. An empty message returns half of it, and itself takes a credit. Data never takes
//! the last credit, so the two ends cannot both wait for the other's return.

/// With fewer credits, each return would call for another one.
pub(super) const LEAST_WINDOW: u16 = 4;

#[derive(Default)]
pub(super) struct Credits {
    /// Granted to the peer.
    own_window: usize,
    /// Granted by the peer; 0 until connected.
    their_window: usize,
    /// Messages that may be sent.
    available: usize,
    /// Messages that have arrived, and were not returned.
    received: usize,
    /// Those of them that were read.
    consumed: usize,
}

impl Credits {
    pub fn new(own_window: u16) -> Credits {
        Credits { own_window: own_window.into(), ..Credits::default() }
    }

    pub fn connect(&mut self, their_window: u16) {
        (self.their_window, self.available) = (their_window.into(), their_window.into());
    }

    /// A message has arrived; false if the peer had no credit for it.
    pub fn receive(&mut self, is_empty: bool) -> bool {
        if is_empty {
            self.available = self.their_window.min(self.available + self.their_window / 2);
        }
        self.received += 1;
        self.received <= self.own_window
    }

    /// A message was read, and its buffer is available again.
    pub fn consume(&mut self) {
        self.consumed += 1;
    }

    pub fn may_send_data(&self) -> bool {
        self.available > 1
    }

    pub fn send_data(&mut self) {
        assert!(self.may_send_data());
        self.available -= 1;
    }

    pub fn is_return_due(&self) -> bool {
        self.consumed >= self.own_window / 2 && self.available > 0
    }

    pub fn send_return(&mut self) {
        self.available -= 1;
        self.consumed -= self.own_window / 2;
        self.received -= self.own_window / 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::VecDeque;

    /// Both ends, and the messages on their way to each: true for an empty one.
    struct Link([Credits; 2], [VecDeque<bool>; 2]);

    impl Link {
        /// Sends data, delivers a message, or returns credits, if that is possible.
        fn step(&mut self, end: usize, action: u8) -> bool {
            let credits = &mut self.0[end];
            match action {
                0 if credits.may_send_data() => credits.send_data(),
                1 if credits.is_return_due() => credits.send_return(),
                2 if !self.1[end].is_empty() => {
                    assert!(credits.receive(self.1[end].pop_front().unwrap()));
                    credits.consume();
                    return true;
                }
                _ => return false,
            }
            self.1[1 - end].push_back(action == 1);
            true
        }
    }

    proptest! {
        #[test]
        fn both_ends_can_send_again_once_the_link_is_quiet(
            windows in prop::array::uniform2(LEAST_WINDOW..=16),
            steps in prop::collection::vec((0..2usize, 0..3u8), 0..400),
        ) {
            let mut link = Link(windows.map(Credits::new), Default::default());
            (0..2).for_each(|end| link.0[end].connect(windows[1 - end]));
            steps.into_iter().for_each(|(end, action)| _ = link.step(end, action));
            let is_quiet = |link: &mut Link| ![(0, 1), (0, 2), (1, 1), (1, 2)].iter().any(|(e, a)| link.step(*e, *a));
            prop_assert!((0..200).any(|_| is_quiet(&mut link)));
            prop_assert!(link.0.iter().all(Credits::may_send_data));
        }
    }

    #[test]
    fn a_peer_that_exceeds_its_window_is_noticed() {
        let mut credits = Credits::new(4);
        assert_eq!([(); 5].map(|()| credits.receive(false)), [true, true, true, true, false]);
    }
}
