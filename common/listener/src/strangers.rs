//! The places for connections on which nobody has been authenticated yet.
//!
//! When all are taken, the address with the most places gives up its oldest one. It does so at once for another
//! address, and after a grace period for itself. So a flood from one address slows down only that address.

use crate::limits::{MAX_STRANGERS, STRANGER_GRACE};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;
use tokio::time::Instant;

/// The place of one connection.
pub struct Place {
    pub address: IpAddr,
    pub since: Instant,
    is_known: AtomicBool,
    pub evicted: Notify,
}

impl Place {
    pub fn vouch(&self) {
        self.is_known.store(true, Ordering::Relaxed);
    }

    pub fn is_known(&self) -> bool {
        self.is_known.load(Ordering::Relaxed)
    }
}

/// The oldest first.
#[derive(Default)]
pub struct Strangers(Vec<Arc<Place>>);

impl Strangers {
    /// None if the address has to wait.
    pub fn admit(&mut self, address: IpAddr, now: Instant) -> Option<Arc<Place>> {
        let is_old = |place: &Place| now >= place.since + STRANGER_GRACE;
        let has_left = |place: &Arc<Place>| Arc::strong_count(place) == 1 && is_old(place);
        self.0.retain(|place| !place.is_known() && !has_left(place));
        if self.0.len() >= MAX_STRANGERS {
            let places = |address| self.0.iter().filter(|place| place.address == address).count();
            let (at, victim) = self.0.iter().enumerate().rev().max_by_key(|(_, place)| places(place.address))?;
            if !is_old(victim) && places(victim.address) <= places(address) + 1 {
                return None;
            }
            self.0.remove(at).evicted.notify_one();
        }
        let place = Arc::new(Place { address, since: now, is_known: AtomicBool::new(false), evicted: Notify::new() });
        self.0.push(place.clone());
        Some(place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_waits_for_itself_and_makes_way_for_others() {
        let (mut strangers, now) = (Strangers::default(), Instant::now());
        let [flood, other] = [1, 2].map(|last| IpAddr::from([10, 0, 0, last]));
        let places: Vec<_> = std::iter::from_fn(|| strangers.admit(flood, now)).collect();
        assert_eq!(places.len(), MAX_STRANGERS);
        assert!(strangers.admit(other, now).is_some() && strangers.admit(flood, now).is_none());
        places[5].vouch();
        assert!(strangers.admit(flood, now).is_some() && strangers.admit(flood, now).is_none());
        assert!(strangers.admit(flood, now + STRANGER_GRACE).is_some());
    }
}
