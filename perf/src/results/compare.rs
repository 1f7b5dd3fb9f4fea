//! Two results side by side: what got better or worse by more than chance.
//!
//! A figure has changed when its medians differ by more than the spread of both results explains. The peers are the
//! same programs in both results, so what changed there too is the machine's doing: Levee has to have changed by that
//! much in itself and against its peers.

use std::fmt::Write;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::Args;
use levee_harness::spread::Spread;

use super::{Measured, Record, SUBJECT, units};

/// A median may be off by the distance of the farthest rounds times this, over the number of rounds but one. In a
/// simulation whose rounds had a standard deviation of 8 %, a comparison of the same code then found something worse in
/// three cases of a hundred with three rounds, and in less than one with five.
const CAUTION: f64 = 3.0;
/// Fewer rounds may agree by chance: then a median may be off by this part of it at least.
const FEWEST_ROUNDS: usize = 3;
const UNKNOWN: f64 = 0.15;

#[derive(Clone, Debug, Args)]
pub struct CompareOptions {
    /// Older result of `levee-bench suite`
    #[arg(value_name = "OLD")]
    pub old: PathBuf,
    /// Newer result
    #[arg(value_name = "NEW")]
    pub new: PathBuf,
    /// Ignore changes below this percentage
    #[arg(long, default_value_t = 10.0, value_name = "PERCENT")]
    pub threshold: f64,
}

struct Figure {
    name: &'static str,
    of: fn(&Measured) -> f64,
    show: fn(f64) -> String,
    more_is_better: bool,
}

const FIGURES: [Figure; 4] = [
    Figure { name: "IOPS", of: |m| m.iops, show: units::rate, more_is_better: true },
    Figure { name: "p50", of: |m| m.p50_us, show: units::time, more_is_better: false },
    Figure { name: "p99", of: |m| m.p99_us, show: units::time, more_is_better: false },
    Figure { name: "CPU/IO", of: |m| m.cpu_us_per_io, show: units::time, more_is_better: false },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Worse,
    Same,
    Better,
}

/// One figure in both results.
struct Change {
    figure: &'static Figure,
    old: f64,
    new: f64,
    /// What the medians may differ by, as a part of them.
    noise: f64,
}

/// By what part of it a median may be off.
fn uncertainty(spread: &Spread) -> f64 {
    let told = spread.width() * CAUTION / (spread.rounds.max(2) - 1) as f64;
    if spread.rounds < FEWEST_ROUNDS { told.max(UNKNOWN) } else { told }
}

impl Change {
    /// None without anything to divide by.
    fn between(figure: &'static Figure, old: Option<Spread>, new: Option<Spread>, least: f64) -> Option<Change> {
        let (old, new) = (old.filter(|s| s.median > 0.0)?, new.filter(|s| s.median > 0.0)?);
        Some(Change {
            figure,
            old: old.median,
            new: new.median,
            noise: (uncertainty(&old) + uncertainty(&new)).max(least),
        })
    }

    /// The new median as a multiple of the old one.
    fn factor(&self) -> f64 {
        self.new / self.old
    }

    fn by(&self) -> String {
        format!("{:+.0}%", (self.factor() - 1.0) * 100.0)
    }

    fn noise(&self) -> String {
        format!("{:.0}%", self.noise * 100.0)
    }

    /// `drift` is the factor by which the machine alone has changed the figure.
    fn verdict(&self, drift: f64) -> Verdict {
        let judge = |factor: f64| {
            let gain = if self.figure.more_is_better { factor } else { 1.0 / factor };
            match 1.0 + self.noise {
                limit if gain > limit => Verdict::Better,
                limit if 1.0 / gain > limit => Verdict::Worse,
                _ => Verdict::Same,
            }
        };
        let verdict = judge(self.factor());
        if judge(self.factor() / drift) == verdict { verdict } else { Verdict::Same }
    }
}

impl std::fmt::Display for Change {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (name, show) = (self.figure.name, self.figure.show);
        write!(f, "{name} {} -> {} ({}, noise {})", show(self.old), show(self.new), self.by(), self.noise())
    }
}

/// What both results have of one system under one workload.
struct Row {
    workload: String,
    system: String,
    changes: Vec<Change>,
}

pub struct Comparison {
    /// Where the results come from.
    head: String,
    rows: Vec<Row>,
    /// Workloads of which Levee had valid runs before, and has only invalid ones now.
    failing: Vec<String>,
    name_width: usize,
}

pub fn run(options: &CompareOptions) -> Result<Comparison> {
    let (old, new) = (Record::read(&options.old)?, Record::read(&options.new)?);
    let comparison = Comparison::of(&old, &new, options.threshold / 100.0);
    ensure!(!comparison.rows.is_empty(), "the results have no system and workload in common");
    Ok(comparison)
}

impl Comparison {
    fn of(old: &Record, new: &Record, least: f64) -> Comparison {
        let mut rows = Vec::new();
        for workload in new.workloads.iter().map(|workload| &workload.name) {
            for system in new.systems() {
                let spread = |record: &Record, figure: &Figure| record.spread(system, workload, figure.of);
                let change = |figure| Change::between(figure, spread(old, figure), spread(new, figure), least);
                let changes: Vec<_> = FIGURES.iter().filter_map(change).collect();
                rows.push(Row { workload: workload.clone(), system: system.into(), changes });
            }
        }
        rows.retain(|row| !row.changes.is_empty() && (row.system != super::BASELINE || old.baseline == new.baseline));
        let is_valid = |record: &Record, workload: &str| record.spread(SUBJECT, workload, |m| m.iops).is_some();
        let ran = new.runs.iter().filter(|run| run.system == SUBJECT && run.round == 1).map(|run| run.workload.clone());
        let failing = ran.filter(|workload| is_valid(old, workload) && !is_valid(new, workload)).collect();
        Comparison { head: head(old, new), rows, failing, name_width: new.name_width() }
    }

    /// By what factor a figure has changed at the peers.
    fn drift(&self, workload: &str, figure: &Figure) -> f64 {
        let peers = self.rows.iter().filter(|row| row.workload == workload && row.system != SUBJECT);
        let changes = peers.flat_map(|row| &row.changes).filter(|change| change.figure.name == figure.name);
        Spread::of(changes.map(Change::factor)).map_or(1.0, |drift| drift.median)
    }

    /// Levee's figures that deserve this verdict.
    fn found(&self, verdict: Verdict) -> Vec<String> {
        let levee = self.rows.iter().filter(|row| row.system == SUBJECT);
        let changes = levee.flat_map(|row| row.changes.iter().map(move |change| (&row.workload, change)));
        let found = changes.filter(|(workload, c)| c.verdict(self.drift(workload, c.figure)) == verdict);
        let failing =
            self.failing.iter().filter(|_| verdict == Verdict::Worse).map(|name| format!("{name}: no valid run"));
        found.map(|(workload, change)| format!("{workload}: {change}")).chain(failing).collect()
    }

    /// Whether Levee is slower, or takes more processor time, beyond noise.
    pub fn is_worse(&self) -> bool {
        !self.found(Verdict::Worse).is_empty()
    }

    pub fn table(&self) -> String {
        let mut out = self.head.clone();
        // Writing to a string does not fail.
        let _ = self.write_table(&mut out);
        out
    }

    fn write_table(&self, out: &mut String) -> std::fmt::Result {
        let width = self.name_width;
        let names: String = FIGURES.iter().map(|figure| format!(" {:>9} {:6}", figure.name, "")).collect();
        writeln!(
            out,
            "\nChange of each median, and the noise\n{:<width$} {:<9}{}",
            "workload",
            "system",
            names.trim_end()
        )?;
        for row in &self.rows {
            let mut line = format!("{:<width$} {:<9}", row.workload, row.system);
            for figure in &FIGURES {
                let change = row.changes.iter().find(|change| change.figure.name == figure.name);
                let cell = change.map_or_else(String::new, |change| format!("{:>9} ±{}", change.by(), change.noise()));
                write!(line, " {cell:<16}")?;
            }
            writeln!(out, "{}", line.trim_end())?;
        }
        for (name, verdict) in [("worse", Verdict::Worse), ("better", Verdict::Better)] {
            let found = self.found(verdict);
            writeln!(out, "\nLevee is {name} beyond noise in {} figures", found.len())?;
            found.iter().try_for_each(|change| writeln!(out, "  {change}"))?;
        }
        Ok(())
    }
}

fn head(old: &Record, new: &Record) -> String {
    let line = |name: &str, record: &Record| {
        let (origin, rounds) = (&record.origin, record.rounds());
        let commit = origin.commit.as_deref().unwrap_or("unknown commit");
        format!("{name}: {}, {commit}, {rounds} rounds of {} s\n", origin.date, record.seconds)
    };
    let (then, now) = (&old.origin.machine, &new.origin.machine);
    let other = format!("The machines differ, so figures say little:\n  {then}\n  {now}\n");
    line("old", old) + &line("new", new) + if then == now { "" } else { &other }
}

#[cfg(test)]
mod tests {
    use super::super::example;
    use super::*;

    const STEADY: (&str, &[f64]) = ("raw", &[1000.0, 1010.0, 990.0]);

    /// Levee's IOPS in the rounds before and after, and what is said of them.
    fn verdicts(old: &[f64], new: &[f64], peer: f64) -> (bool, String) {
        let peers = STEADY.1.iter().map(|iops| iops * peer).collect::<Vec<_>>();
        let (old, new) = (example(&[STEADY, ("levee", old)]), example(&[("raw", &peers), ("levee", new)]));
        let comparison = Comparison::of(&old, &new, 0.1);
        (comparison.is_worse(), comparison.table())
    }

    #[test]
    fn what_changes_beyond_noise_is_found() {
        let (worse, text) = verdicts(&[500.0, 505.0, 495.0], &[300.0, 303.0, 297.0], 1.0);
        assert!(worse && text.contains("  randwrite-qd1: IOPS 500 -> 300 (-40%, noise 10%)"), "{text}");
        assert!(text.contains("worse beyond noise in 3 figures"), "{text}");
        let (worse, text) = verdicts(&[500.0, 505.0, 495.0], &[700.0, 703.0, 690.0], 1.0);
        assert!(!worse && text.contains("better beyond noise in 3 figures"), "{text}");
    }

    #[test]
    fn a_workload_without_a_valid_run_is_worse() {
        let [old, mut new] = [(); 2].map(|()| example(&[STEADY, ("levee", STEADY.1)]));
        new.runs
            .iter_mut()
            .filter(|run| run.system == SUBJECT)
            .for_each(|run| run.measured.invalid = Some("evicted".into()));
        assert!(Comparison::of(&old, &new, 0.1).is_worse() && !Comparison::of(&new, &old, 0.1).is_worse());
    }

    #[test]
    fn what_the_rounds_differ_by_is_noise() {
        assert!(!verdicts(&[500.0, 600.0, 400.0], &[400.0, 480.0, 350.0], 1.0).0);
        assert!(!verdicts(&[500.0, 501.0, 499.0], &[470.0, 471.0, 469.0], 1.0).0, "below the threshold");
        assert!(!verdicts(&[500.0], &[400.0], 1.0).0, "one round cannot tell");
        assert!(!verdicts(&[500.0, 501.0], &[400.0, 401.0], 1.0).0, "nor can two");
    }

    #[test]
    fn what_happened_to_the_peers_is_not_held_against_levee() {
        let (old, new) = (&[500.0, 505.0, 495.0], &[300.0, 303.0, 297.0]);
        assert!(!verdicts(old, new, 0.6).0);
        assert!(!verdicts(old, old, 2.0).0, "a faster peer does not make it slower");
    }

    #[test]
    fn other_machines_and_other_workloads_are_noticed() {
        let (old, mut new) = (example(&[STEADY]), example(&[STEADY]));
        new.origin.machine.cores = 3;
        assert!(Comparison::of(&old, &new, 0.1).table().contains("The machines differ"));
        new.workloads[0].name = "another".into();
        assert!(Comparison::of(&old, &new, 0.1).rows.is_empty());
    }
}
