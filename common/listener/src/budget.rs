//! A resource that is bounded for each address and for all together.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

#[derive(Clone)]
pub struct Budget {
    limits: (usize, usize),
    used: Arc<Mutex<Used>>,
}

#[derive(Default)]
struct Used {
    by_address: HashMap<IpAddr, usize>,
    total: usize,
}

/// A part of a budget, which is returned when it is dropped.
pub struct Share {
    budget: Budget,
    address: IpAddr,
    amount: usize,
}

impl Budget {
    /// `limits`: for one address, and for all.
    pub fn new(limits: (usize, usize)) -> Budget {
        Budget { limits, used: Arc::default() }
    }

    pub fn take(&self, address: IpAddr, amount: usize) -> Option<Share> {
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        let own = used.by_address.get(&address).unwrap_or(&0) + amount;
        if own > self.limits.0 || used.total + amount > self.limits.1 {
            return None;
        }
        used.by_address.insert(address, own);
        used.total += amount;
        Some(Share { budget: self.clone(), address, amount })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut used = self.budget.used.lock().unwrap_or_else(PoisonError::into_inner);
        used.total -= self.amount;
        let left = used.by_address.remove(&self.address).unwrap_or(0) - self.amount;
        if left > 0 {
            used.by_address.insert(self.address, left);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_cannot_take_everything() {
        let (budget, [a, b]) = (Budget::new((2, 3)), [1, 2].map(|last| IpAddr::from([10, 0, 0, last])));
        let first = budget.take(a, 2).unwrap();
        assert!(budget.take(a, 1).is_none() && budget.take(b, 2).is_none() && budget.take(b, 1).is_some());
        drop(first);
        assert!(budget.take(b, 2).is_some());
    }
}
