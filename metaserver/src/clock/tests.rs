use super::guard::{Guard, Reading, Sample, Status};
use crate::limits::{CLOCK_HOLD_MS, MAX_PROBATION_MS, WITNESS_LIFE_MS};
use std::net::Ipv4Addr;

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
const ERRORS: [i64; 4] = [20 * DAY, -20 * DAY, 1000 * DAY, -1000 * DAY];
/// The true time at which the host booted.
const BOOT_MS: u64 = 1_800_000_000_000;
/// The number of the guard's own host.
const LOCAL: u8 = 0;

/// A guard on a host whose wall clock is off by `error`.
struct Host {
    guard: Guard,
    boot_ms: u64,
    error: i64,
}

impl Host {
    /// `recorded`: the state's time, relative to the true one.
    fn start(error: i64, recorded: i64) -> Host {
        let now = Reading { wall_ms: BOOT_MS.saturating_add_signed(error), boot_ms: 0 };
        Host { guard: Guard::new(now, Some(BOOT_MS.saturating_add_signed(recorded))), boot_ms: 0, error }
    }

    fn date(&self, error: i64) -> u64 {
        (BOOT_MS + self.boot_ms).saturating_add_signed(error)
    }

    fn now(&self) -> Reading {
        Reading { wall_ms: self.date(self.error), boot_ms: self.boot_ms }
    }

    /// A round after `ms`, with the host and the error of each witness.
    fn after(&mut self, ms: u64, witnesses: &[(u8, i64)]) {
        self.boot_ms += ms;
        let samples = witnesses.iter().enumerate().map(|(i, (host, error))| Sample {
            daemon: i.to_string(),
            host: (*host != LOCAL).then(|| Ipv4Addr::new(192, 0, 2, *host).into()),
            date_ms: self.date(*error),
        });
        let samples = samples.collect();
        self.guard.follow(self.now());
        self.guard.review(self.now(), samples);
    }

    fn round(&mut self, error: i64, witnesses: &[(u8, i64)]) {
        self.error = error;
        self.after(5000, witnesses);
    }

    /// The error of the guarded time, and whether things may expire.
    fn result(&self) -> (i64, bool) {
        (self.guard.now_ms(self.now()).cast_signed() - self.date(0).cast_signed(), self.status().allows_expiry())
    }

    fn status(&self) -> Status {
        self.guard.status(self.now())
    }
}

#[test]
fn small_changes_are_followed() {
    let mut host = Host::start(0, 0);
    for error in [30_000, -20_000, 0] {
        host.round(error, &[]);
        assert_eq!((host.result(), host.status()), ((error, true), Status::default()));
    }
}

#[test]
fn a_step_of_this_host_is_ignored_and_reported() {
    for error in ERRORS {
        for witnesses in [&[][..], &[(LOCAL, 0)], &[(LOCAL, error); 5], &[(1, 0)], &[(LOCAL, error), (1, 0), (2, 0)]] {
            let mut host = Host::start(0, 0);
            host.round(0, &witnesses.iter().map(|(host, _)| (*host, 0)).collect::<Vec<_>>());
            host.round(error, witnesses);
            assert_eq!((host.result(), host.status().own_error_ms), ((0, false), error), "{witnesses:?}");
            host.round(0, &witnesses.iter().map(|(host, _)| (*host, 0)).collect::<Vec<_>>());
            assert_eq!((host.result(), host.status()), ((0, true), Status::default()), "{witnesses:?}");
        }
    }
}

#[test]
fn the_daemons_of_another_host_count_once() {
    for error in ERRORS {
        let mut host = Host::start(0, 0);
        host.round(0, &[(1, error); 4]);
        assert_eq!((host.result(), host.status().errors_ms.len()), ((0, false), 4));
        host.round(0, &[(1, error), (1, error), (1, error), (1, error), (2, 0)]);
        assert_eq!(host.result(), (0, true));
        host.after(WITNESS_LIFE_MS, &[]);
        assert_eq!(host.status(), Status::default(), "silent witnesses are forgotten");
    }
}

#[test]
fn a_step_that_a_majority_confirms_is_taken() {
    for error in ERRORS {
        let mut host = Host::start(error, error);
        host.round(0, &[(1, 0), (2, error)]);
        assert_eq!(host.result(), (0, true));
    }
}

#[test]
fn a_wrong_clock_at_the_start_gives_way_to_any_witness_that_fits_the_state() {
    for error in ERRORS {
        for witnesses in [&[(LOCAL, 0)][..], &[(1, 0)], &[(1, 0), (2, 0)]] {
            for recorded in [0, -3 * DAY] {
                let mut host = Host::start(error, recorded);
                assert_eq!(host.result(), (error, false));
                host.round(error, witnesses);
                assert_eq!((host.result(), host.status().own_error_ms), ((0, false), error));
                host.round(0, witnesses);
                assert_eq!(host.result(), (0, true));
            }
        }
    }
}

#[test]
fn a_single_host_with_a_wrong_clock_deletes_nothing_and_recovers() {
    for error in ERRORS {
        let mut host = Host::start(error, 0);
        host.after(DAY.unsigned_abs(), &[(LOCAL, error)]);
        assert_eq!(host.result(), (error, false));
        let estimate = host.guard.estimate(host.now());
        assert!([BOOT_MS, host.date(error)].iter().all(|ms| (estimate.earliest_ms..=estimate.latest_ms).contains(ms)));
        host.round(0, &[(LOCAL, 0)]);
        assert_eq!(host.result(), (0, true));
    }
}

#[test]
fn a_long_shutdown_is_confirmed_by_another_host_or_by_probation() {
    let mut host = Host::start(0, -8 * HOUR);
    host.round(0, &[(1, 0)]);
    assert_eq!(host.result(), (0, true));
    for (recorded, probation_ms) in [(-8 * HOUR, 2 * HOUR.unsigned_abs()), (1000 * DAY, MAX_PROBATION_MS)] {
        let mut host = Host::start(0, recorded);
        host.after(probation_ms - 1, &[(LOCAL, 0)]);
        assert_eq!(host.result(), (0, false));
        host.after(1, &[(LOCAL, 0)]);
        assert_eq!(host.result(), (0, true));
    }
}

impl Host {
    /// Restarts the process after a pause, with the probation that it had left.
    fn restart(&mut self, pause_ms: u64, error: i64, recorded: i64) {
        let (last_ms, left_ms) = (self.date(self.error), self.guard.probation_left_ms(self.now()).unwrap());
        (self.boot_ms, self.error) = (self.boot_ms + pause_ms, error);
        self.guard = Guard::new(self.now(), Some(BOOT_MS.saturating_add_signed(recorded)));
        self.guard.resume(self.now(), last_ms, left_ms);
    }
}

#[test]
fn a_probation_continues_after_a_restart() {
    let mut host = Host::start(0, -100 * DAY);
    // A week of running time, at eight hours a day.
    for _ in 0..20 {
        host.after(8 * HOUR.unsigned_abs(), &[]);
        assert_eq!(host.result(), (0, false));
        host.restart(16 * HOUR.unsigned_abs(), 0, -100 * DAY);
    }
    host.after(8 * HOUR.unsigned_abs(), &[]);
    assert_eq!(host.result(), (0, true));
}

#[test]
fn a_clock_that_jumps_during_a_restart_does_not_inherit_the_probation() {
    for error in [1000 * DAY, -20 * DAY] {
        let mut host = Host::start(0, -100 * DAY);
        host.after(MAX_PROBATION_MS - 1, &[]);
        host.restart(0, error, -100 * DAY);
        assert_eq!(host.guard.probation_left_ms(host.now()), Some(MAX_PROBATION_MS));
    }
}

#[test]
fn a_lasting_step_is_used_only_if_no_clock_contradicts_it() {
    for (witness, expected) in [(20 * DAY, 20 * DAY), (0, 0)] {
        let mut host = Host::start(0, 0);
        host.round(20 * DAY, &[(LOCAL, witness)]);
        host.after(CLOCK_HOLD_MS, &[(LOCAL, witness)]);
        assert_eq!(host.result(), (expected, false));
        host.round(0, &[(LOCAL, 0)]);
        assert_eq!(host.result(), (0, true));
    }
}

#[test]
fn a_later_time_in_the_state_needs_a_majority_against_it() {
    for (witnesses, is_confirmed) in [(&[][..], false), (&[(1, 0)], true)] {
        let mut host = Host::start(0, 0);
        host.round(0, witnesses);
        host.guard.compare(host.now(), host.date(20 * DAY));
        assert_eq!(host.result(), (0, is_confirmed));
    }
}

#[test]
fn a_date_that_stands_still_is_ignored() {
    let mut host = Host::start(0, 0);
    host.round(0, &[(1, DAY)]);
    host.round(0, &[(1, DAY - 5000)]);
    assert_eq!(host.status(), Status::default());
}

#[test]
fn a_jump_that_only_other_hosts_make_is_unconfirmed() {
    for error in ERRORS {
        let mut host = Host::start(0, 0);
        for pause_ms in [5000, DAY.unsigned_abs()] {
            host.after(pause_ms, &[(1, error), (2, error)]);
            assert_eq!((host.result(), host.status().is_unconfirmed), ((error, false), true));
        }
        host.round(0, &[(1, 0), (2, 0)]);
        assert_eq!(host.result(), (0, true));
    }
}
