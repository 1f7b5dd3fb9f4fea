use glommio::timer::sleep;
use levee_proto::api::IoRates;
use levee_reactor::run;
use std::time::Instant;

use super::*;

/// Bytes to be read or written in pieces; notes what has begun.
struct Bytes {
    share: Rc<Share>,
    lane: Lane,
    left: Cell<u64>,
    left_alone: Cell<bool>,
    forgotten: Cell<bool>,
    begun: RefCell<Vec<Cost>>,
}

impl Bytes {
    fn new(share: &Rc<Share>, lane: Lane, bytes: u64) -> Rc<Self> {
        Rc::new(Bytes {
            share: share.clone(),
            lane,
            left: Cell::new(bytes),
            left_alone: Cell::default(),
            forgotten: Cell::default(),
            begun: RefCell::default(),
        })
    }

    fn submit(share: &Rc<Share>, lane: Lane, bytes: u64) -> Rc<Self> {
        let work = Self::new(share, lane, bytes);
        share.submit(work.clone());
        work
    }

    fn begun(&self) -> u64 {
        self.begun.borrow().iter().map(|cost| cost.bytes).sum()
    }

    /// The oldest piece is done.
    fn done(&self) {
        let cost = self.begun.borrow_mut().remove(0);
        self.share.release(cost);
    }
}

impl Work for Bytes {
    fn cost(&self) -> Option<Cost> {
        let bytes = self.left.get().min(PIECE_LEN);
        (bytes > 0).then_some(Cost { lane: self.lane, bytes })
    }

    fn has_begun(&self) -> bool {
        self.begun() > 0
    }

    fn begin(self: Rc<Self>) {
        let cost = self.cost().unwrap();
        self.left.set(self.left.get() - cost.bytes);
        self.begun.borrow_mut().push(cost);
    }

    fn is_left(&self) -> bool {
        self.left_alone.get()
    }

    fn forget(&self) {
        self.left.set(0);
        self.forgotten.set(true);
    }
}

/// Waits until no further turn is scheduled, so every piece that has room has begun.
async fn settle() {
    until(|| CORE.with(|core| core.begun.get() < TURN_BYTES / 4)).await;
}

/// Waits until the cached count of active volumes has expired.
async fn expire_count() {
    until(|| CORE.with(|core| core.users.get().is_none_or(|(at, _)| clock::now() >= at + COUNTED))).await;
}

fn budget(volume: u64, all: u64) -> Budget {
    Budget { volume: volume * PIECE_LEN, all: all * PIECE_LEN }
}

#[test]
fn one_volume_has_its_budget_and_each_lane_its_own() {
    run(|| async {
        let share = Share::new(budget(4, 100));
        let write = Bytes::submit(&share, Lane::Write, 10 * PIECE_LEN);
        settle().await;
        assert_eq!(write.begun(), 4 * PIECE_LEN);
        let behind = Bytes::submit(&share, Lane::Write, 512);
        assert_eq!(behind.begun(), 0, "lanes keep their order");
        let read = Bytes::submit(&share, Lane::Read, 512);
        let discard = Bytes::submit(&share, Lane::Other, 512);
        assert_eq!((read.begun(), discard.begun()), (512, 512));
        write.done();
        assert_eq!(write.begun(), 4 * PIECE_LEN);
        for _ in 0..9 {
            write.done();
            settle().await;
        }
        assert_eq!((write.begun(), behind.begun()), (0, 512));
    });
}

#[test]
fn the_executor_has_other_tasks() {
    run(|| async {
        let share = Share::new(budget(64, 100));
        let large = Bytes::submit(&share, Lane::Read, 64 * PIECE_LEN);
        assert_eq!(large.begun(), TURN_BYTES, "the rest begins after their turn");
        settle().await;
        assert_eq!(large.begun(), 64 * PIECE_LEN);
    });
}

#[test]
fn a_neighbour_finds_room_and_gets_equal_turns() {
    run(|| async {
        let (loud, quiet) = (Share::new(budget(64, 1000)), Share::new(budget(64, 1000)));
        let flood = Bytes::submit(&loud, Lane::Read, 1000 * PIECE_LEN);
        settle().await;
        assert_eq!(flood.begun(), 64 * PIECE_LEN, "alone, it has all of its budget");
        let small = Bytes::submit(&quiet, Lane::Read, 4096);
        assert_eq!(small.begun(), 4096);
        expire_count().await;
        while flood.begun() > CONTESTED_WINDOW / 2 {
            let before = flood.begun();
            flood.done();
            settle().await;
            assert!(flood.begun() < before, "nothing begins while there is more in flight than its part");
        }
        let other = Bytes::submit(&quiet, Lane::Read, 1000 * PIECE_LEN);
        settle().await;
        assert_eq!((flood.begun(), other.begun()), (CONTESTED_WINDOW / 2, CONTESTED_WINDOW / 2 - PIECE_LEN));
    });
}

#[test]
fn all_together_are_bounded_and_nobody_starves() {
    run(|| async {
        let shares: Vec<_> = (0..4).map(|_| Share::new(budget(8, 10))).collect();
        let floods: Vec<_> = shares.iter().map(|share| Bytes::submit(share, Lane::Write, 100 * PIECE_LEN)).collect();
        let in_flight = || floods.iter().map(|flood| flood.begun()).sum::<u64>();
        settle().await;
        for _ in 0..90 {
            assert!(in_flight() <= (10 + 4) * PIECE_LEN && floods.iter().all(|flood| flood.begun() >= PIECE_LEN));
            floods.iter().for_each(|flood| flood.done());
            settle().await;
        }
        assert!(floods.iter().all(|flood| flood.left.get() <= 10 * PIECE_LEN), "turns are equal");
    });
}

#[test]
fn what_nobody_waits_for_is_forgotten() {
    run(|| async {
        let share = Share::new(budget(1, 10));
        let [first, second, third] = [(); 3].map(|()| Bytes::submit(&share, Lane::Write, 2 * PIECE_LEN));
        first.left_alone.set(true);
        third.left_alone.set(true);
        share.forget_left();
        assert!(first.forgotten.get() && third.forgotten.get() && !second.forgotten.get());
        second.left_alone.set(true);
        first.done();
        settle().await;
        assert!(second.forgotten.get() && second.begun() == 0, "found out when it is its turn");
        assert!(share.core.waiting.borrow().is_empty());
    });
}

#[test]
fn a_volume_that_floods_many_queues_gets_no_more_turns_than_its_neighbour() {
    run(|| async {
        let (shares, order) = ([(); 2].map(|()| Share::new(budget(1, 10))), Rc::new(RefCell::new(Vec::new())));
        let queue = |volume: usize| {
            let (share, order, signal) = (shares[volume].clone(), order.clone(), Rc::default());
            spawn_local(async move {
                for _ in 0..20 {
                    share.until_admitted(&signal).await;
                    share.charge(TURN_BYTES);
                    share.end_batch();
                    order.borrow_mut().push(volume);
                }
            })
        };
        for task in [0; 50].into_iter().chain([1]).map(queue).collect::<Vec<_>>() {
            task.await;
        }
        assert_eq!(order.borrow()[1..41], [0, 1].repeat(20));
    });
}

#[test]
fn a_volume_takes_the_fast_path_until_it_reaches_its_limit() {
    run(|| async {
        let (share, cost) = (Share::new(budget(64, 1000)), Cost { lane: Lane::Read, bytes: 4096 });
        let rates = IoRates { read_bandwidth: Some(1), ..IoRates::default() };
        share.set_limits(&IoLimits { rates, ..IoLimits::default() });
        assert!(share.can_begin(cost));
        share.pay(cost);
        assert!(!share.can_begin(cost) && share.can_begin(Cost { lane: Lane::Write, ..cost }));
        assert_eq!(share.usage().used, io_amounts(false, 1, 4096));
    });
}

fn limited(iops: u64) -> Rc<Share> {
    let share = Share::new(budget(64, 1000));
    share.set_limits(&IoLimits { rates: IoRates { iops: Some(iops), ..IoRates::default() }, ..IoLimits::default() });
    share
}

async fn until(done: impl Fn() -> bool) {
    let since = Instant::now();
    while !done() {
        assert!(since.elapsed() < Duration::from_secs(30), "requests still wait");
        sleep(THROTTLE_TICK).await;
    }
}

#[test]
fn a_request_counts_once_and_waits_without_memory() {
    run(|| async {
        let share = limited(1);
        let large = Bytes::submit(&share, Lane::Write, 8 * PIECE_LEN);
        until(|| large.left.get() == 0).await;
        assert_eq!(share.usage().used, io_amounts(true, 1, 8 * PIECE_LEN));
        let small: Vec<_> = (0..500).map(|_| Bytes::submit(&share, Lane::Read, 512)).collect();
        assert!(share.core.in_flight.get() < 9 * PIECE_LEN);
        share.set_limits(&IoLimits::default());
        until(|| small[499].has_begun()).await;
    });
}

#[test]
fn reads_and_writes_alternate_under_a_common_limit() {
    run(|| async {
        let share = limited(200);
        for lane in [Lane::Read, Lane::Write].repeat(1000) {
            Bytes::submit(&share, lane, 512);
        }
        until(|| share.usage().used[0] >= 60).await;
        let IoUsage { used: [_, reads, writes, ..], delayed_requests, delayed_for } = share.usage();
        assert!(reads.min(writes) >= 15, "{reads} reads, {writes} writes");
        assert!((1000..2000).contains(&delayed_requests) && delayed_for >= THROTTLE_TICK);
    });
}

#[test]
fn a_queue_that_stops_does_not_wait_for_its_limit() {
    run(|| async {
        let share = limited(10);
        let (since, reads) = (Instant::now(), [(); 100].map(|()| Bytes::submit(&share, Lane::Read, 512)));
        share.overdraw_during(until(|| reads[99].has_begun())).await;
        assert!(since.elapsed() < Duration::from_secs(9));
    });
}

#[test]
fn a_greater_weight_counts_only_while_its_volume_competes() {
    run(|| async {
        let (heavy, light) = (Share::new(budget(64, 1000)), Share::new(budget(64, 1000)));
        heavy.set_limits(&IoLimits { weight: Some(4 * DEFAULT_IO_WEIGHT), ..IoLimits::default() });
        let begin = |share, lane, count| (0..count).filter(|_| Bytes::submit(share, lane, 512).has_begun()).count();
        assert_eq!((begin(&heavy, Lane::Read, 1), begin(&light, Lane::Read, 64)), (1, 64));
        assert_eq!(begin(&heavy, Lane::Write, 64), 64);
        expire_count().await;
        assert_eq!(begin(&light, Lane::Write, 64) as u64, WEIGHTED_DEPTH / 4);
    });
}
