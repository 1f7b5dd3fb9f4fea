//! Counts and times that a member keeps for `/metrics`.
//!
//! Labels are bounded: routes are those of the API, never paths that somebody asked for.

use levee_listener::labels;
use levee_listener::metrics::Labels;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Upper ends of a histogram's buckets, microseconds; above the last there is one more.
const BOUNDS_US: [u64; 12] =
    [500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 5_000_000];

/// How long something took, each time.
#[derive(Default)]
pub struct Histogram {
    buckets: [AtomicU64; BOUNDS_US.len() + 1],
    sum_us: AtomicU64,
}

impl Histogram {
    pub fn add(&self, took: Duration) {
        let took = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_US.iter().position(|bound| took <= *bound).unwrap_or(BOUNDS_US.len());
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(took, Ordering::Relaxed);
    }

    /// The upper bounds in seconds, with the cumulative counts.
    pub fn buckets(&self) -> Vec<(String, u64)> {
        let mut count = 0;
        let bucket = |(i, bucket): (usize, &AtomicU64)| {
            count += bucket.load(Ordering::Relaxed);
            (BOUNDS_US.get(i).map_or("+Inf".to_string(), |us| (*us as f64 / 1e6).to_string()), count)
        };
        self.buckets.iter().enumerate().map(bucket).collect()
    }

    pub fn sum_seconds(&self) -> f64 {
        self.sum_us.load(Ordering::Relaxed) as f64 / 1e6
    }
}

/// Requests of the API that this member answered, by method, route and status.
#[derive(Default)]
pub struct Requests(Mutex<BTreeMap<(&'static str, String, u16), u64>>);

impl Requests {
    pub fn add(&self, method: &'static str, route: &str, status: u16) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *counts.entry((method, route.to_string(), status)).or_default() += 1;
    }

    /// Labels and values.
    pub fn rows(&self) -> Vec<(Labels, u64)> {
        let counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let row = |((method, route, status), count): (&(&str, String, u16), &u64)| {
            (labels!(method = method, route = route, status = status), *count)
        };
        counts.iter().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histograms_are_cumulative() {
        let histogram = Histogram::default();
        for us in [100, 500, 501, 9_000_000] {
            histogram.add(Duration::from_micros(us));
        }
        let buckets: BTreeMap<_, _> = histogram.buckets().into_iter().collect();
        assert_eq!(["0.0005", "0.001", "5", "+Inf"].map(|bound| buckets[bound]), [2, 3, 3, 4]);
        assert_eq!(histogram.sum_seconds(), 9.001101);
    }

    #[test]
    fn requests_are_counted_by_what_they_were() {
        let requests = Requests::default();
        requests.add("GET", "/v1/volumes", 200);
        requests.add("GET", "/v1/volumes", 200);
        requests.add("GET", "/v1/volumes", 503);
        let rows = requests.rows();
        assert_eq!(rows[0], (labels!(method = "GET", route = "/v1/volumes", status = 200), 2));
        assert_eq!(rows.len(), 2);
    }
}
