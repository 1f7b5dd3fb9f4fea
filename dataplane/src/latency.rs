//! Where the time of a volume's requests goes, part by part, and which of them took longest.

use levee_core::gateway::Trace;
use levee_proto::api::{MAX_SLOWEST, Parts, RequestTimes, SlowRequest, VolumeLatency};
use levee_vhost::Answered;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Means are of the last one to two of these.
const RECENT: Duration = Duration::from_secs(5);
/// The slowest requests are of the last one to two of these.
const KEPT: Duration = Duration::from_secs(30 * 60);

/// What requests of one kind took, all together.
#[derive(Clone, Copy, Default)]
struct Sums {
    requests: u64,
    parts: Parts,
}

impl Sums {
    fn add(&mut self, parts: &Parts) {
        self.requests += 1;
        self.parts = combined(&self.parts, parts, |all, one| all.saturating_add(one));
    }

    fn since(&self, before: &Sums) -> RequestTimes {
        let requests = self.requests - before.requests;
        let mean = combined(&self.parts, &before.parts, |now, then| (now - then) / requests.max(1));
        RequestTimes { requests, mean }
    }
}

fn combined(a: &Parts, b: &Parts, with: impl Fn(u64, u64) -> u64) -> Parts {
    let (a, b) = (a.ns(), b.ns());
    Parts::from_ns(std::array::from_fn(|part| with(a[part], b[part])))
}

/// Of two kinds: reads and writes.
type Kinds = [Sums; 2];

/// The parts of a volume's requests.
pub struct Ledger {
    /// Since the volume was opened.
    sums: Kinds,
    /// As they were at the last two turns of [`RECENT`], the later one first.
    before: [Kinds; 2],
    turned: Instant,
    slowest: Vec<SlowRequest>,
    /// Of the time before.
    slowest_before: Vec<SlowRequest>,
    kept_since: Instant,
    /// Nanoseconds: whoever took longer is one of the slowest.
    bar: u64,
}

impl Default for Ledger {
    fn default() -> Ledger {
        let (turned, kept_since) = (Instant::now(), Instant::now());
        let (slowest, slowest_before) = (Vec::new(), Vec::new());
        let (sums, before) = Default::default();
        Ledger { sums, before, turned, slowest, slowest_before, kept_since, bar: 0 }
    }
}

impl Ledger {
    /// Enters a request; returns what it took. It is not inlined, so that a profile shows what the ledger costs.
    #[inline(never)]
    pub fn enter(&mut self, request: &Answered, trace: &Trace) -> Duration {
        let parts = parts(request, trace);
        self.sums[usize::from(request.is_write)].add(&parts);
        let total_ns = parts.total_ns();
        if total_ns > self.bar {
            self.keep(request, trace, parts);
        }
        Duration::from_nanos(total_ns)
    }

    #[cold]
    fn keep(&mut self, request: &Answered, trace: &Trace, parts: Parts) {
        let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.slowest.push(SlowRequest {
            at_ms: at.as_millis() as u64,
            write: request.is_write,
            offset: request.offset,
            length: request.len as u64,
            parts,
            disk: trace.last_copy.get().map(|trip| trip.disk),
        });
        if self.slowest.len() > MAX_SLOWEST {
            longest_first(&mut self.slowest);
            self.bar = self.slowest.last().map_or(0, |least| least.parts.total_ns());
        }
    }

    /// Lets go of what is old: to be called about once a second.
    pub fn turn(&mut self) {
        if self.turned.elapsed() >= RECENT {
            self.before = [self.sums, self.before[0]];
            self.turned = Instant::now();
        }
        if self.kept_since.elapsed() >= KEPT {
            self.slowest_before = std::mem::take(&mut self.slowest);
            self.kept_since = Instant::now();
            self.bar = 0;
        }
    }

    /// As [`VolumeLatency`] says.
    pub fn report(&self) -> VolumeLatency {
        let [reads, writes] = [0, 1].map(|kind| self.sums[kind].since(&self.before[1][kind]));
        let mut slowest = [&self.slowest[..], &self.slowest_before].concat();
        longest_first(&mut slowest);
        VolumeLatency { reads, writes, slowest }
    }

    /// The mean parts of the time of all requests that [`Ledger::report`] tells of.
    pub fn recent(&self) -> Parts {
        let [now, then] = [&self.sums, &self.before[1]].map(|[reads, writes]| Sums {
            requests: reads.requests + writes.requests,
            parts: combined(&reads.parts, &writes.parts, u64::saturating_add),
        });
        now.since(&then).mean
    }

    /// What each part took since the volume was opened, of reads and of writes.
    pub fn totals(&self) -> [Parts; 2] {
        self.sums.map(|sums| sums.parts)
    }
}

/// Leaves out those beyond the bound.
fn longest_first(requests: &mut Vec<SlowRequest>) {
    requests.sort_unstable_by_key(|request| std::cmp::Reverse(request.parts.total_ns()));
    requests.truncate(MAX_SLOWEST);
}

/// Each part ends where the next one begins, so they add up to the whole, whatever a replica reports.
fn parts(request: &Answered, trace: &Trace) -> Parts {
    let ns = |time: Duration| time.as_nanos() as u64;
    let (begun, returned, trip) = (ns(request.begun), ns(request.returned), trace.last_copy.get());
    let after = |before: u64, moment: Option<Duration>| moment.map_or(before, ns).clamp(before, returned);
    let copied = after(begun, trace.copied.get());
    let ordered = after(copied, trace.ordered.get());
    let sent = after(ordered, trip.map(|trip| trip.sent));
    let replied = after(sent, trip.and_then(|trip| trip.replied).or(Some(request.returned)));
    let spent = trip.map(|trip| trip.spent).unwrap_or_default();
    let disk_ns = ns(spent.disk()).min(replied - sent);
    let remote_ns = ns(spent.waiting()).min(replied - sent - disk_ns);
    let (seen, taken) = (ns(request.arrival.seen), ns(request.arrival.taken));
    Parts {
        ring_ns: taken - seen,
        queue_ns: begun - taken,
        copy_ns: copied - begun,
        order_ns: ordered - copied,
        quorum_ns: sent - ordered,
        link_ns: replied - sent - disk_ns - remote_ns,
        remote_ns,
        disk_ns,
        completion_ns: ns(request.done) - replied,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_core::gateway::RoundTrip;
    use levee_proto::DiskId;
    use levee_proto::wire::Spent;
    use levee_vhost::Arrival;

    fn at(us: u64) -> Duration {
        Duration::from_secs(1) + Duration::from_micros(us)
    }

    fn request(took_us: u64, is_write: bool) -> Answered {
        let (begun, returned, done) = (at(took_us / 10), at(took_us - 1), at(took_us));
        let arrival = Arrival { seen: at(0), taken: at(1) };
        Answered { is_write, offset: took_us * 4096, len: 4096, arrival, begun, returned, done }
    }

    #[test]
    fn parts_are_the_whole() {
        let mut ledger = Ledger::default();
        for took in [100, 300] {
            assert_eq!(ledger.enter(&request(took, true), &Trace::default()), Duration::from_micros(took));
        }
        let RequestTimes { requests, mean } = ledger.report().writes;
        let expected = Parts::from_ns([1, 19, 0, 0, 0, 179, 0, 0, 1].map(|us| us * 1000));
        assert_eq!((requests, mean, mean.total_ns()), (2, expected, 200_000));
        assert_eq!(ledger.report().reads, RequestTimes::default());
        assert_eq!((ledger.recent(), mean.longest()), (expected, Some(("link", 89))));
    }

    #[test]
    fn a_replica_cannot_claim_more_than_the_round_trip() {
        let parts_us = |waiting, disk| {
            let spent = Spent::new(Duration::from_micros(waiting), Duration::from_micros(disk));
            let trip = RoundTrip { disk: DiskId(1), sent: at(20), spent, replied: Some(at(96)) };
            let trace =
                Trace { copied: Some(at(12)).into(), ordered: Some(at(15)).into(), last_copy: Some(trip).into() };
            parts(&request(100, true), &trace).ns().map(|ns| ns / 1000)
        };
        assert_eq!(parts_us(6, 50), [1, 9, 2, 3, 5, 20, 6, 50, 4]);
        assert_eq!(parts_us(9999, 9999), [1, 9, 2, 3, 5, 0, 0, 76, 4]);
    }

    #[test]
    fn the_slowest_are_kept_for_a_while() {
        let mut ledger = Ledger::default();
        let times = |ledger: &Ledger| -> Vec<u64> {
            ledger.report().slowest.iter().map(|request| request.parts.total_ns() / 1000).collect()
        };
        (10..1000).for_each(|took| {
            ledger.enter(&request((took * 7) % 1000 + 10, false), &Trace::default());
        });
        let expected: Vec<u64> = (0..MAX_SLOWEST as u64).map(|i| 1009 - i).collect();
        assert_eq!(times(&ledger), expected);
        let later = |ledger: &mut Ledger| {
            ledger.kept_since -= KEPT;
            ledger.turned -= RECENT;
            ledger.turn();
        };
        later(&mut ledger);
        ledger.enter(&request(5000, false), &Trace::default());
        assert_eq!(times(&ledger)[..2], [5000, 1009]);
        later(&mut ledger);
        assert_eq!(times(&ledger), [5000]);
        assert_eq!(ledger.report().reads.requests, 1);
        later(&mut ledger);
        assert_eq!((times(&ledger).len(), ledger.report().reads.requests), (0, 0));
    }
}
