//! A meta server replays its log at each start, so the log of a release must lead to the state that it led to there.
//!
//! `released/VERSION.log.zst` has one batch a line: random requests, as the released `levee-metad` logged them.
//! `released/VERSION.state.zst` is the snapshot that it made of them. `released/VERSION-golden/` has the golden
//! files of a release, with every kind of command. The files are never regenerated.

use crate::common::saved;
use levee_meta_state::{Change, Command, State};
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
struct Batch {
    level: u32,
    at_ms: u64,
    commands: Vec<Command>,
}

fn fixture(name: &str) -> String {
    let path = format!("{}/tests/state/released/{name}.zst", env!("CARGO_MANIFEST_DIR"));
    let bytes = zstd::decode_all(std::fs::File::open(path).expect("a fixture")).expect("zstd");
    String::from_utf8(bytes).expect("text")
}

/// The saved lines, without what may change between releases: messages, and the content of remembered responses.
fn records(state: &State) -> Vec<Value> {
    let saved = saved(state);
    let lines = serde_json::Deserializer::from_slice(&saved).into_iter();
    let mut lines: Vec<Value> = lines.map(|line| line.expect("JSON")).collect();
    let tables = &mut lines[0]["head"]["tables"];
    for event in tables["events"]["kept"].as_array_mut().expect("events") {
        event["text"].take();
    }
    // A state without request keys omits their table.
    let keys = tables.get_mut("keys").map(|keys| keys["by_age"].as_object_mut().expect("keys"));
    for remembered in keys.into_iter().flat_map(|keys| keys.values_mut()) {
        remembered["outcome"] = remembered["outcome"].get("Ok").is_some().into();
    }
    tables.pointer_mut("/rebalance/last_skip").map(Value::take);
    lines
}

fn replays_to_its_snapshot(release: &str) {
    let mut state = State::before_the_log();
    for line in fixture(&format!("{release}.log")).lines() {
        let batch: Batch = serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
        state.raise_level(batch.level);
        state.set_clock(batch.at_ms);
        // Some were refused in the release too.
        batch.commands.iter().for_each(|command| drop(state.apply(command)));
    }
    assert_equals_snapshot(&state, &format!("{release}.state"));
}

/// Unlike the files in `golden/`, these stay at the release's level, and `LEVEE_BLESS` does not write them.
fn golden_commands_keep_their_effects(release: &str, level: u32, prefixes: &[&str]) {
    for prefix in prefixes {
        let name = |file: &str| format!("{release}-golden/{prefix}{file}.jsonl");
        let mut state = State::before_the_log();
        state.raise_level(level);
        for (line, outcome) in fixture(&name("commands")).lines().zip(fixture(&name("outcomes")).lines()) {
            let command: Command = serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
            let ((needed_level, _weight, takes_key), result): ((u32, u64, bool), Result<Value, Value>) =
                serde_json::from_str(outcome).expect("an outcome");
            assert_eq!(serde_json::to_string(&command).expect("JSON"), line);
            assert_eq!((command.level(), command.takes_key()), (needed_level, takes_key), "{line}");
            assert_eq!(state.apply(&command).is_ok(), result.is_ok(), "{line}");
        }
        assert_equals_snapshot(&state, &name("state"));
    }
}

fn assert_equals_snapshot(state: &State, name: &str) {
    let snapshot = State::load(fixture(name).as_bytes()).expect("a readable snapshot");
    snapshot.check().expect("a consistent snapshot");
    let (replayed, stored) = (records(state), records(&snapshot));
    // The first line is the largest, and so shows a difference least clearly.
    replayed.iter().zip(&stored).skip(1).for_each(|(replayed, stored)| assert_eq!(replayed, stored));
    assert_eq!(replayed, stored);
}

#[test]
fn the_log_of_0_1_0_replays_to_its_snapshot() {
    replays_to_its_snapshot("0.1.0");
}

#[test]
fn the_log_of_0_2_0_replays_to_its_snapshot() {
    replays_to_its_snapshot("0.2.0");
}

#[test]
fn the_log_of_0_3_0_replays_to_its_snapshot() {
    replays_to_its_snapshot("0.3.0");
}

#[test]
fn the_log_of_0_4_0_replays_to_its_snapshot() {
    replays_to_its_snapshot("0.4.0");
}

#[test]
fn the_golden_commands_of_0_3_0_keep_their_effects() {
    golden_commands_keep_their_effects("0.3.0", 13, &["", "pack-", "replication-", "iscsi-"]);
}

#[test]
fn the_golden_commands_of_0_4_0_keep_their_effects() {
    golden_commands_keep_their_effects("0.4.0", 14, &["", "pack-", "replication-", "iscsi-", "repair-"]);
}
