//! Campaigns resume where they stopped.

use crate::{run, simulator};
use levee_sim::campaign::{Plan, Simulation, campaign};
use levee_sim::progress::Progress;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const PLAN: Plan =
    Plan { from: 5, seeds: 12, jobs: 2, limit: None, keep_going: false, only: None, simulation: Simulation::Fencing };

fn fencing(directory: &Path, seeds: u64) -> Command {
    let mut command = simulator();
    command.args(["--fencing", "--jobs=1", &format!("--seeds={seeds}"), "--progress"]).arg(directory);
    command
}

/// Is killed with SIGKILL when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn a_resumed_campaign_runs_its_unfinished_seeds_and_counts_each_once() {
    // Seeds 5 and 6 were still running when 7 to 9 had passed.
    let passed = campaign(Plan { from: 7, seeds: 3, ..PLAN }, Progress::default(), |_| {});
    let saved = serde_json::from_value(json!({ "next": 10, "open": [5, 6], "passed": passed })).unwrap();
    let [resumed, whole] = [saved, Progress::default()].map(|progress| campaign(PLAN, progress, |_| {}));
    assert_eq!((resumed.seeds, resumed.answered, resumed.reached), (12, whole.answered, whole.reached));
}

#[test]
fn a_killed_campaign_resumes() {
    let (dir, seeds) = (tempfile::tempdir().unwrap(), 1 << 40);
    let path = dir.path().join(format!("fencing-{seeds}-from-0.json"));
    let passed =
        || serde_json::from_slice::<Value>(&std::fs::read(&path).ok()?).unwrap()[1]["passed"]["seeds"].as_u64();
    let (first, begun) = (Running(fencing(dir.path(), seeds).spawn().unwrap()), Instant::now());
    while passed().unwrap_or(0) == 0 {
        assert!(begun.elapsed() < Duration::from_secs(120), "no progress is saved");
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(Progress::file(dir.path(), Plan { from: 0, seeds, ..PLAN }).is_err(), "the file is locked");
    drop(first);
    let expected = format!("resuming: {} of {seeds} seeds have passed", passed().unwrap());
    let mut second = Running(fencing(dir.path(), seeds).stderr(Stdio::piped()).spawn().unwrap());
    assert_eq!(BufReader::new(second.0.stderr.take().unwrap()).lines().next().unwrap().unwrap(), expected);
    drop(second);
    let other_program = Progress::file(dir.path(), Plan { from: 0, seeds, ..PLAN }).unwrap();
    assert!(other_program.load().is_none());
}

#[test]
fn progress_is_valid_only_for_the_same_parameters() {
    let dir = tempfile::tempdir().unwrap();
    let file = Progress::file(dir.path(), PLAN).unwrap();
    file.save(&Progress::default()).unwrap();
    assert!(file.load().is_some());
    for other in [
        Plan { from: 6, ..PLAN },
        Plan { seeds: 13, ..PLAN },
        Plan { simulation: Simulation::Sites, ..PLAN },
        Plan { only: Some(levee_sim::setup::Fault::Pack), ..PLAN },
    ] {
        assert!(Progress::file(dir.path(), other).unwrap().load().is_none(), "{other:?}");
    }
}

#[test]
fn a_damaged_or_finished_campaign_starts_afresh() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("fencing-3-from-0.json"), "[1,{").unwrap();
    for _ in 0..2 {
        let (code, text) = run(&mut fencing(dir.path(), 3));
        assert!(code == Some(0) && text.starts_with("3 seeds") && !text.contains("resuming"), "{text}");
    }
}

#[test]
fn a_failed_seed_runs_again() {
    let (dir, mutant) = (tempfile::tempdir().unwrap(), levee_sim::fencing::FENCING_MUTANTS[0]);
    let failures = |is_resumed| {
        let (code, text) = run(fencing(dir.path(), 40).arg("--keep-going").env("LEVEE_MUTANT", mutant));
        assert!(code == Some(1) && text.starts_with("40 seeds") && text.contains("resuming") == is_resumed, "{text}");
        Vec::from_iter(text.lines().filter(|line| line.contains(" failed: ")).map(String::from))
    };
    assert_eq!(failures(false), failures(true));
    let (code, text) = run(&mut fencing(dir.path(), 40));
    assert!(code == Some(0) && !text.contains("resuming"), "a mutant makes another program: {text}");
}
