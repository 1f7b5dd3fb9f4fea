//! Which charts a result gives.

use super::workload::pattern_title;
use super::{Measured, Record, SUBJECT, Setup, Timeline, Workload, place_of, units};
use crate::plot::{Bar, Bars, Group, Line, Lines};
use anyhow::Result;
use levee_harness::load::Pattern;
use levee_harness::spread::Spread;

/// A percentile is shown when at least so many requests of each round were slower: fewer are chance.
const SLOWER: f64 = 5.0;
/// Marks on the axis of percentiles.
const PERCENTILES: [f64; 6] = [50.0, 90.0, 99.0, 99.9, 99.99, 99.999];

/// Charts that belong together, each as the name of its file and its SVG document.
pub struct Section {
    pub title: &'static str,
    pub text: &'static str,
    pub charts: Vec<(String, String)>,
}

pub fn sections(record: &Record) -> Result<Vec<Section>> {
    let bars = Section {
        title: "Throughput and processor time",
        text: "Bars compare systems within a workload; each workload has its own scale. The thin lines go from the \
               lowest to the highest round. Processor time is that of the daemons, all nodes together, and of fio for \
               the raw disk.",
        charts: vec![
            ("iops".into(), bars(record, "Requests per second", units::rate, |m| m.iops)?),
            ("cpu".into(), bars(record, "Processor time per request", units::time, |m| m.cpu_us_per_io)?),
        ],
    };
    let fixed = record.workloads.iter().filter(|workload| !workload.sweep);
    let latency = Section {
        title: "Latency",
        text: "How long the given part of all requests took at most: the further right, the rarer. The bands go from \
               the lowest to the highest round.",
        charts: fixed
            .map(|it| Ok((format!("latency-{}", it.name), distribution(record, it)?)))
            .collect::<Result<_>>()?,
    };
    let sweep = Section {
        title: "Queue depth",
        text: "What more requests in flight bring, and what they cost.",
        charts: [sweep(record, Pattern::Randread)?, sweep(record, Pattern::Randwrite)?].concat(),
    };
    let faults = Section {
        title: "Snapshot and failures",
        text: "A guest writes while a snapshot is taken, the daemon of another copy is killed and started again, and \
               its own gateway is killed and started again at once.",
        charts: record.timeline.iter().map(|it| Ok(("timeline".into(), over_time(it)?))).collect::<Result<_>>()?,
    };
    let mut sections = vec![bars, latency, sweep, faults];
    sections.retain(|section| !section.charts.is_empty());
    Ok(sections)
}

fn bars(record: &Record, title: &str, show: fn(f64) -> String, figure: fn(&Measured) -> f64) -> Result<String> {
    let group = |workload: &Workload| {
        let bar = |system: &str| {
            let value = record.spread(system, &workload.name, figure)?;
            Some(Bar { name: system.into(), colour: place_of(system), value })
        };
        Group { name: workload.title(), bars: record.systems().into_iter().filter_map(bar).collect() }
    };
    let groups = record.workloads.iter().filter(|workload| !workload.sweep).map(group).collect();
    Bars { title, show, groups }.draw()
}

/// A line for each system that has points.
fn lines(record: &Record, points: impl Fn(&str) -> Vec<(f64, Spread)>) -> Vec<Line> {
    let line = |system: &str| Line { name: system.into(), colour: place_of(system), points: points(system) };
    record.systems().into_iter().map(line).filter(|line| !line.points.is_empty()).collect()
}

/// The slow requests are few, and what matters: each further nine has the same room.
fn nines(percentile: f64) -> f64 {
    -(1.0 - percentile / 100.0).log10()
}

fn distribution(record: &Record, workload: &Workload) -> Result<String> {
    let points = |system: &str| {
        let runs: Vec<&Measured> = record.runs_of(system, &workload.name).map(|run| &run.measured).collect();
        let fewest = runs.iter().map(|run| run.ios).min().unwrap_or(0) as f64;
        let measured = runs.first().map_or(&[][..], |run| &run.distribution_us);
        let told = measured.iter().map(|(p, _)| *p).filter(|p| fewest * (1.0 - p / 100.0) >= SLOWER);
        let at = |run: &&Measured, p| run.distribution_us.iter().find(|(other, _)| *other == p).map(|(_, us)| *us);
        told.filter_map(|p| Some((nines(p), Spread::of(runs.iter().filter_map(|run| at(run, p)))?))).collect()
    };
    let marks = PERCENTILES.map(|p| (nines(p), format!("{p} %")));
    Lines {
        title: &workload.title(),
        along: "part of the requests",
        marks: &marks,
        show: units::time,
        lines: lines(record, points),
    }
    .draw()
}

fn over_time(timeline: &Timeline) -> Result<String> {
    let line = |name: &str, colour, us: fn(&(f64, f64, f64)) -> f64| {
        let points = timeline.points.iter().filter_map(|point| Some((point.0, Spread::of([us(point)])?)));
        Line { name: name.into(), colour, points: points.collect() }
    };
    let lines = vec![line("median", place_of(SUBJECT), |point| point.1), line("slowest", 1, |point| point.2)];
    let along = format!("{:.0} seconds", timeline.points.last().map_or(0.0, |point| point.0));
    let title = "Random writes of 4 KiB, queue depth 1: latency over time";
    Lines { title, along: &along, marks: &timeline.events, show: units::time, lines }.draw()
}

/// IOPS and latency over queue depth, if depths were tried.
fn sweep(record: &Record, pattern: Pattern) -> Result<Vec<(String, String)>> {
    let is_comparable = |w: &&Workload| w.pattern == pattern && w.queues == 1 && w.setup == Setup::Standard;
    let mut workloads: Vec<&Workload> = record.workloads.iter().filter(is_comparable).collect();
    if !workloads.iter().any(|workload| workload.sweep) {
        return Ok(Vec::new());
    }
    workloads.sort_by_key(|workload| workload.depth);
    let along = |workload: &Workload| (workload.depth as f64).log2();
    let marks: Vec<_> = workloads.iter().map(|w| (along(w), w.depth.to_string())).collect();
    let chart = |what: &str, show, figure: fn(&Measured) -> f64| {
        let points = |system: &str| {
            let point = |w: &&Workload| Some((along(w), record.spread(system, &w.name, figure)?));
            workloads.iter().filter_map(point).collect()
        };
        let title = format!("{}: {what}", pattern_title(pattern));
        let lines = lines(record, points);
        Lines { title: &title, along: "requests in flight", marks: &marks, show, lines }.draw()
    };
    Ok(vec![
        (format!("depth-iops-{}", pattern.name()), chart("requests per second", units::rate, |m| m.iops)?),
        (format!("depth-latency-{}", pattern.name()), chart("median latency", units::time, |m| m.p50_us)?),
    ])
}

#[cfg(test)]
mod tests {
    use super::super::example;
    use super::*;

    #[test]
    fn percentiles_of_a_few_requests_are_left_out() {
        let record = example(&[("levee", &[1000.0, 2000.0])]);
        let text = distribution(&record, &record.workloads[0]).unwrap();
        // 50 of 50,000 requests are slower than 99.9 %, and half a request than 99.999 %.
        assert!(text.contains("99.9 %"), "{text}");
        assert!(!text.contains("99.999 %"), "{text}");
    }

    #[test]
    fn a_timeline_shows_its_events() {
        let points = vec![(0.0, 200.0, 900.0), (2.0, 210.0, 300_000.0)];
        let text = over_time(&Timeline { events: vec![(1.0, "replica killed".into())], points }).unwrap();
        assert!(text.contains("replica killed") && text.contains("slowest"), "{text}");
    }

    #[test]
    fn depths_are_shown_if_they_were_tried() {
        let mut record = example(&[("levee", &[1000.0])]);
        let titles =
            |record: &Record| sections(record).unwrap().iter().map(|section| section.title).collect::<Vec<_>>();
        assert_eq!(titles(&record), ["Throughput and processor time", "Latency"]);
        let deeper = Workload { sweep: true, ..Workload::new(Pattern::Randwrite, 4096, 4) };
        record.runs.push(super::super::Run { workload: deeper.name.clone(), ..record.runs[0].clone() });
        record.workloads.push(deeper);
        assert_eq!(titles(&record).last(), Some(&"Queue depth"));
        assert!(sweep(&record, Pattern::Randwrite).unwrap()[0].1.contains("\n4\n"));
    }
}
