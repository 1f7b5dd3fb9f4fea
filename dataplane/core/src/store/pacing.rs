//! Pacing: how the log is shared between requests and the background work that frees space. No I/O.
//!
//! Below a margin of free space, each block that requests write creates a debt of background work, and requests wait
//! while the debt is at its limit. The debt per block grows steadily from nothing as the headroom shrinks, so the shard
//! settles where compaction frees as much as requests use, and the log does not run out of segments.
//!
//! Pacing never blocks for long: there is no debt while the background task is idle, and the debt is cancelled when
//! that task makes no progress, as on a bad sector.

use super::limits::*;
use std::time::Duration;

/// Debts are fixed-point numbers with this many units to a block.
const UNIT: u64 = 256;
const MAX_DEBT: u64 = PACING_DEBT_BLOCKS * UNIT;

/// Background work that is due for one block of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Price(u64);

impl Price {
    /// `headroom`: what requests may still write. `margin`: the headroom at which compaction starts.
    pub fn at(headroom: u64, margin: u64) -> Price {
        let price = PACING_HALFWAY_PRICE * UNIT * margin.saturating_sub(headroom) / headroom.max(1);
        Price(price.min(PACING_MAX_PRICE * UNIT))
    }
}

#[derive(Debug, Default)]
pub struct Pacer {
    /// The background task is working, so a debt will be repaid.
    is_active: bool,
    debt: u64,
    /// At which the debt was last raised.
    price: Price,
    /// When the debt is cancelled, unless there is progress before.
    deadline: Duration,
}

impl Pacer {
    pub fn set_active(&mut self, is_active: bool) {
        self.is_active = is_active;
        if !is_active {
            self.debt = 0;
        }
    }

    /// Whether requests have to wait for background work.
    pub fn is_blocking(&self) -> bool {
        self.debt >= MAX_DEBT
    }

    /// Until when they wait at most.
    pub fn blocks_until(&self) -> Option<Duration> {
        self.is_blocking().then_some(self.deadline)
    }

    /// Blocks that requests may write now; `None`: any number.
    pub fn allowance(&self, price: Price) -> Option<u64> {
        if self.is_blocking() {
            return Some(0);
        }
        (self.is_active && price.0 > 0).then(|| (MAX_DEBT - self.debt).div_ceil(price.0))
    }

    /// Requests write so many blocks.
    pub fn charge(&mut self, blocks: u64, price: Price, now: Duration) {
        if self.is_active && blocks > 0 {
            (self.debt, self.price) = (self.debt + blocks * price.0, price);
            self.deadline = now + Duration::from_millis(PACING_TIMEOUT_MS);
        }
    }

    /// Lowers the debt with the price. Otherwise one large write, just before a segment becomes free, would hold up
    /// all requests for space that is no longer scarce.
    pub fn reprice(&mut self, price: Price) {
        if price < self.price {
            (self.debt, self.price) = (self.debt * price.0 / self.price.0, price);
        }
    }

    /// The background task has processed so many blocks.
    pub fn repay(&mut self, blocks: u64, now: Duration) {
        self.debt = self.debt.saturating_sub(blocks * UNIT);
        self.deadline = now + Duration::from_millis(PACING_TIMEOUT_MS);
    }

    /// Cancels the debt if the background task has made no progress in time.
    pub fn expire(&mut self, now: Duration) {
        if self.is_blocking() && now >= self.deadline {
            self.debt = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_price_rises_steadily_from_nothing_to_its_limit() {
        let prices: Vec<u64> = (0..=2000).rev().map(|headroom| Price::at(headroom, 1000).0).collect();
        assert_eq!((prices[1000], prices[1500]), (0, PACING_HALFWAY_PRICE * UNIT));
        assert_eq!(prices[2000], PACING_MAX_PRICE * UNIT);
        assert!(prices.windows(2).all(|pair| (pair[0]..pair[0] + UNIT).contains(&pair[1])));
    }

    #[test]
    fn requests_wait_only_for_background_work_that_makes_progress() {
        let (price, timeout) = (Price::at(1, 2), Duration::from_millis(PACING_TIMEOUT_MS));
        let blocked = || {
            let mut pacer = Pacer::default();
            pacer.set_active(true);
            pacer.charge(PACING_DEBT_BLOCKS, price, Duration::ZERO);
            pacer
        };
        let mut pacer = blocked();
        pacer.repay(1, timeout / 2);
        pacer.expire(timeout);
        assert_eq!(pacer.allowance(price), Some(0));
        pacer.expire(timeout * 2);
        assert!(pacer.allowance(price) > Some(0));
        let mut pacer = blocked();
        pacer.set_active(false);
        assert_eq!(pacer.allowance(price), None);
    }
}
