//! A result as text.

use std::collections::BTreeSet;
use std::fmt::{Result, Write};

use super::{BASELINE, DaemonCpu, Measured, Record, SUBJECT, explain, ratios};
use levee_harness::spread::Spread;

/// Medians with their spread, Levee's ratios to its peers, and latency over its floor.
pub fn show(record: &Record) -> String {
    let mut out = String::new();
    // Writing to a string does not fail.
    let _ = write(&mut out, record);
    out
}

fn write(out: &mut String, record: &Record) -> Result {
    for system in record.systems() {
        writeln!(out, "{system:<10} {}", explain(system))?;
    }
    if let Some(version) = &record.baseline {
        writeln!(out, "The baseline is {version}.")?;
    }
    for (suffix, text) in record.workloads.iter().filter_map(|w| w.setup.label()).collect::<BTreeSet<_>>() {
        writeln!(out, "Workloads *-{suffix}: {text}.")?;
    }
    writeln!(
        out,
        "\nMedian of {} rounds of {} s each (from the lowest to the highest)",
        record.rounds(),
        record.seconds
    )?;
    write_points(out, record)?;
    write_daemons(out, record)?;
    write_ratios(out, record)?;
    write_floor(out, record)?;
    write_key_ratios(out, record)?;
    write_invalid(out, record)
}

/// `1234 (1200-1300)`, the median at the right end of its column.
fn cell(spread: Option<Spread>, digits: usize, median: usize, range: usize) -> String {
    let Some(Spread { median: middle, min, max, .. }) = spread else {
        return format!("{:>median$} {:range$}", "-", "");
    };
    format!("{middle:>median$.digits$} {:<range$}", format!("({min:.digits$}-{max:.digits$})"))
}

fn write_points(out: &mut String, record: &Record) -> Result {
    let width = record.name_width();
    writeln!(
        out,
        "{:<width$} {:<9} {:>8} {:15} {:>7} {:13} {:>7} {:13} {:>9} {:>9}",
        "workload", "system", "IOPS", "", "p50 us", "", "p99 us", "", "p99.9 us", "CPU us/IO"
    )?;
    for workload in &record.workloads {
        for system in record.systems() {
            let spread = |figure: fn(&Measured) -> f64| record.spread(system, &workload.name, figure);
            let (Some(slowest), Some(cpu)) = (spread(|m| m.p999_us), spread(|m| m.cpu_us_per_io)) else { continue };
            writeln!(
                out,
                "{:<width$} {system:<9} {} {} {} {:>9.0} {:>9.1}",
                workload.name,
                cell(spread(|m| m.iops), 0, 8, 15),
                cell(spread(|m| m.p50_us), 0, 7, 13),
                cell(spread(|m| m.p99_us), 0, 7, 13),
                slowest.median,
                cpu.median
            )?;
        }
    }
    Ok(())
}

fn write_daemons(out: &mut String, record: &Record) -> Result {
    let (systems, width) = ([SUBJECT, BASELINE], record.name_width());
    let runs = record.runs.iter().filter(|run| systems.contains(&run.system.as_str()));
    let names: BTreeSet<&str> = runs.flat_map(|run| &run.measured.daemons).map(|d| d.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let columns = || [None].into_iter().chain(names.iter().copied().map(Some));
    writeln!(out, "\nCPU time per request, user + system, in us; node-1 is the gateway")?;
    let head: String = columns().map(|name| format!(" {:>13}", name.unwrap_or("all"))).collect();
    writeln!(out, "{:<width$} {:<9}{head}", "workload", "system")?;
    for (workload, system) in record.workloads.iter().flat_map(|w| systems.map(|system| (&w.name, system))) {
        let median = |name: Option<&str>, part: fn(&DaemonCpu) -> f64| {
            let sums = record.runs_of(system, workload).filter_map(|run| {
                let daemons = run.measured.daemons.iter().filter(|d| name.is_none_or(|name| d.name == name));
                daemons.map(part).reduce(|a, b| a + b)
            });
            Spread::of(sums).map(|us| format!("{:.*}", if us.median < 100.0 { 2 } else { 0 }, us.median))
        };
        let times = |name| Some(format!("{}+{}", median(name, |d| d.user_us)?, median(name, |d| d.system_us)?));
        if times(None).is_some() {
            let cells: String = columns().map(|name| format!(" {:>13}", times(name).unwrap_or("-".into()))).collect();
            writeln!(out, "{workload:<width$} {system:<9}{cells}")?;
        }
    }
    Ok(())
}

fn write_key_ratios(out: &mut String, record: &Record) -> Result {
    let (ratios, width) = (ratios::of(record), record.name_width());
    if !ratios.is_empty() {
        writeln!(out, "\nLevee's key ratios, median of the ratios within each round")?;
    }
    for (workload, text, ratio) in ratios {
        let (rounds, all) = (ratio.rounds, record.rounds());
        writeln!(out, "{workload:<width$} {text:<31} {} {rounds} of {all} rounds", cell(Some(ratio), 2, 5, 12))?;
    }
    Ok(())
}

fn write_invalid(out: &mut String, record: &Record) -> Result {
    let invalid: Vec<_> = record.runs.iter().filter_map(|run| Some((run, run.measured.invalid.as_ref()?))).collect();
    if !invalid.is_empty() {
        writeln!(out, "\nINVALID runs, left out of all figures")?;
    }
    for (run, reason) in invalid {
        writeln!(out, "{} on {}, round {}: {reason}", run.workload, run.system, run.round)?;
    }
    Ok(())
}

fn write_ratios(out: &mut String, record: &Record) -> Result {
    let width = record.name_width();
    let mut peers = record.systems();
    if !peers.contains(&SUBJECT) || peers.len() == 1 {
        return Ok(());
    }
    peers.retain(|peer| *peer != SUBJECT);
    writeln!(out, "\nLevee's IOPS over its peers', median of the ratios within each round")?;
    let names: String = peers.iter().map(|peer| format!(" {peer:>9} {:11}", "")).collect();
    writeln!(out, "{:<width$}{}", "workload", names.trim_end())?;
    for workload in &record.workloads {
        let ratio = |peer: &&str| format!(" {}", cell(record.ratio(SUBJECT, peer, &workload.name), 2, 9, 11));
        let ratios: String = peers.iter().map(ratio).collect();
        writeln!(out, "{:<width$}{}", workload.name, ratios.trim_end())?;
    }
    Ok(())
}

/// A replicated write can be no faster than a durable write to the disk and a message to another host and back.
fn write_floor(out: &mut String, record: &Record) -> Result {
    let Some(trip) = Spread::of(record.round_trips_us.iter().map(|trip| trip.p50)) else { return Ok(()) };
    writeln!(out, "\nloopback TCP between two processors, 4 KiB and a small answer: p50 {:.0} us", trip.median)?;
    let write = |system| record.spread(system, "randwrite-qd1", |m| m.p50_us);
    if let (Some(levee), Some(disk)) = (write(SUBJECT), write("raw-dsync")) {
        let floor = disk.median + trip.median;
        writeln!(
            out,
            "a write at depth 1 takes {:.0} us (p50): {:.2} times one durable disk write and one round trip \
             ({floor:.0} us)",
            levee.median,
            levee.median / floor
        )?;
    }
    if let (Some(levee), Some(disk)) = (write(SUBJECT), write("raw-3")) {
        let floor = disk.median + trip.median;
        writeln!(
            out,
            "with all three copies written to one disk, as they are here, the floor is {floor:.0} us: {:.2} times",
            levee.median / floor
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::example;
    use super::*;
    use levee_harness::load::latency::Percentiles;

    #[test]
    fn medians_ratios_and_floor_are_shown() {
        let raw = ("raw-dsync", &[10_000.0, 8000.0, 12_500.0][..]);
        let mut record = example(&[raw, ("levee", &[5000.0, 5000.0, 2500.0])]);
        record.round_trips_us = vec![Percentiles { p50: 100.0, ..Percentiles::default() }];
        let text = show(&record);
        for words in [
            "Median of 3 rounds of 5 s",
            "   10000 (8000-12500)        100 (80-125)",
            "randwrite-qd1        0.50 (0.20-0.62)",
            "takes 200 us (p50): 1.00 times one durable",
            "levee         3.00+1.00     3.00+1.00",
            "p50 / (raw-dsync + round trip)   1.00 (1.00-1.00)  1 of 3 rounds",
        ] {
            assert!(text.contains(words), "{words} is not in\n{text}");
        }
        assert!(text.lines().all(|line| line.chars().count() <= 120), "{text}");
    }

    #[test]
    fn an_invalid_run_is_listed_and_left_out() {
        let mut record = example(&[("levee", &[9000.0, 500.0]), ("raw", &[1000.0, 1000.0])]);
        record.runs[0].measured.invalid = Some("a copy was evicted".into());
        let text = show(&record);
        for words in ["500 (500-500)", "0.50 (0.50-0.50)", "randwrite-qd1 on levee, round 1: a copy was evicted"] {
            assert!(text.contains(words), "{words} is not in\n{text}");
        }
    }

    #[test]
    fn a_system_alone_has_no_ratios() {
        assert!(!show(&example(&[("levee", &[1.0])])).contains("peers"));
        assert!(!show(&example(&[])).contains("NaN"));
    }
}
