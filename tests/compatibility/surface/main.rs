//! The public surface of the previous release is still there.
//!
//! A surface is a set of facts, each a line `SUBJECT | PROPERTY`, in `tests/compatibility/releases/VERSION/surface/`.
//! The same code collects them from a release, once, and from today's programs and sources in every run. `README.md` in
//! this directory says what is covered, and how to store a release.

mod compare;
mod help;
mod json;
mod openapi;
mod scenario;
mod sources;

use compare::Facts;
use std::fs;
use std::path::{Path, PathBuf};

/// Runs of the scenario when a release is stored. A fact that some run lacks depends on timing, and is left out.
const RUNS: usize = 3;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}

fn release_dir() -> PathBuf {
    root().join("tests/compatibility/releases").join(include_str!("../releases/previous").trim())
}

fn stored(area: &str) -> Facts {
    let dir = release_dir().join("surface");
    let read = |name: &str| fs::read_to_string(dir.join(name));
    let facts = match area {
        "openapi" => {
            let documents = openapi::DOCUMENTS.iter().filter_map(|name| read(name).ok());
            openapi::facts(&documents.map(|text| serde_json::from_str(&text).unwrap()).collect::<Vec<_>>())
        }
        _ => read(&format!("{area}.txt")).unwrap_or_default().lines().map(String::from).collect(),
    };
    assert!(!facts.is_empty(), "{} lacks {area}: see tests/compatibility/surface/README.md", dir.display());
    facts
}

#[track_caller]
fn check(areas: &[(&str, &Facts)]) {
    let mut complaints = Vec::new();
    for (area, today) in areas {
        complaints.extend(compare::complaints(area, &stored(area), today, include_str!("breaks.txt")));
    }
    assert!(complaints.is_empty(), "scripts for the previous release would break:\n{}\n", complaints.join("\n"));
}

#[test]
fn commands_and_flags_remain() {
    check(&[("commands", &help::facts(levee_harness::command::built().parent().unwrap()))]);
}

#[test]
fn configuration_keys_and_driver_options_remain() {
    check(&[("sources", &sources::facts(root()))]);
}

#[test]
fn routes_fields_exit_statuses_and_metrics_remain() {
    let run = scenario::run(levee_harness::command::built().parent().unwrap());
    let documents: Vec<_> = run.documents.into_values().collect();
    check(&[("openapi", &openapi::facts(&documents)), ("scenario", &run.facts)]);
}

#[test]
#[ignore = "stores the surface of the previous release, whose programs are in LEVEE_RELEASE_BIN"]
fn store() {
    let programs = root().join(std::env::var("LEVEE_RELEASE_BIN").expect("LEVEE_RELEASE_BIN is set"));
    let commit = fs::read_to_string(release_dir().join("commit")).unwrap();
    let dir = release_dir().join("surface");
    fs::create_dir_all(&dir).unwrap();
    let write = |area: &str, facts: Facts| {
        fs::write(dir.join(format!("{area}.txt")), facts.into_iter().map(|fact| fact + "\n").collect::<String>())
            .unwrap();
    };
    write("commands", help::facts(&programs));
    write("sources", sources::facts(sources::checkout(root(), commit.trim()).path()));
    let mut run = scenario::run(&programs);
    for _ in 1..RUNS {
        run.facts = &run.facts & &scenario::run(&programs).facts;
    }
    write("scenario", run.facts);
    for (name, document) in run.documents {
        fs::write(dir.join(name), format!("{document}\n")).unwrap();
    }
}
