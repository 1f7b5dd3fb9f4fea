//! The figures of the comparison, and their table.

use std::fmt::Write;
use std::time::Duration;

use levee_harness::spread::Spread;
use serde::Serialize;

/// One short measurement of one cluster or volume.
#[derive(Clone, Copy)]
pub struct Turn {
    pub requests: u64,
    pub per_second: f64,
    pub p50_us: f64,
    /// Of all daemons together.
    pub cpu: Duration,
}

/// All turns of one cluster or volume with one load.
#[derive(Serialize)]
pub struct Row {
    load: String,
    case: String,
    per_second: Spread,
    p50_us: Spread,
    /// Throughput over that of the first case in the same round.
    ratio: Spread,
    /// Median latency less that of the first case in the same round.
    added_us: Spread,
    /// Processor time per request. It is taken over all turns, because the kernel counts in coarse ticks.
    cpu_us: f64,
}

impl Row {
    /// None if nothing was measured.
    pub fn of(load: &str, case: &str, own: &[Turn], open: &[Turn]) -> Option<Row> {
        let spread = |of: fn(&Turn, &Turn) -> f64| Spread::of(own.iter().zip(open).map(|(own, open)| of(own, open)));
        let cpu: Duration = own.iter().map(|turn| turn.cpu).sum();
        Some(Row {
            load: load.into(),
            case: case.into(),
            per_second: spread(|own, _| own.per_second)?,
            p50_us: spread(|own, _| own.p50_us)?,
            ratio: spread(|own, open| own.per_second / open.per_second)?,
            added_us: spread(|own, open| own.p50_us - open.p50_us)?,
            cpu_us: cpu.as_micros() as f64 / own.iter().map(|turn| turn.requests).sum::<u64>() as f64,
        })
    }
}

pub fn show(rows: &[Row]) -> String {
    let mut out = String::from("Medians of the rounds (lowest to highest); CPU time of all daemons per request\n");
    for Row { load, case, per_second, p50_us, ratio, added_us: added, cpu_us } in rows {
        let (first, rate, p50) = (&rows[0].case, per_second.median, p50_us.median);
        let own = format!("  {case:<13} {rate:>7.0}/s, p50 {p50:>6.1} us, CPU {cpu_us:>5.1} us");
        let _ = match case == first {
            true => writeln!(out, "{load}\n{own}"),
            false => writeln!(
                out,
                "{own}: {:.2} of {first} ({:.2} to {:.2}), p50 {:+.1} us ({:+.0} to {:+.0})",
                ratio.median, ratio.min, ratio.max, added.median, added.min, added.max
            ),
        };
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drift_between_rounds_cancels_out() {
        let turn = |per_second, p50_us| Turn { requests: 100, per_second, p50_us, cpu: Duration::from_millis(1) };
        let (open, own) = ([turn(100.0, 10.0), turn(20.0, 50.0)], [turn(75.0, 13.0), turn(15.0, 53.0)]);
        let rows = [("open", open), ("own", own)].map(|(case, turns)| Row::of("load", case, &turns, &open).unwrap());
        assert!(show(&rows).contains("CPU  10.0 us: 0.75 of open (0.75 to 0.75), p50 +3.0 us (+3 to +3)"));
    }
}
