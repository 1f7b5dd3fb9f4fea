//! The forms in the Raft log and in snapshots, byte for byte: older and newer programs read each other's.
//!
//! `golden/commands.jsonl` has every kind of command, one a line, in an order in which they have something to work on;
//! `golden/outcomes.jsonl` says for each its level, its weight, whether it takes an idempotency key, and what came of
//! it; `golden/state.jsonl` is the snapshot at the end. A new command is added at the end. The files `pack-*`,
//! `repair-*`, `replication-*` and `iscsi-*` are the same for subjects that need a cluster of their own.

use crate::common::saved;
use levee_meta_state::{Change, Command, State};

fn path(name: &str) -> String {
    format!("{}/tests/state/golden/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Compares with a golden file; with `LEVEE_BLESS=1` it writes the file instead, for `git diff` to show the change.
pub fn compare(name: &str, found: &str) {
    let path = path(name);
    if std::env::var_os("LEVEE_BLESS").is_some() {
        std::fs::write(&path, found).expect("a writable source tree");
    }
    let golden = std::fs::read_to_string(&path).expect("a golden file");
    found.lines().zip(golden.lines()).for_each(|(found, golden)| assert_eq!(found, golden, "{name}"));
    assert_eq!(found.len(), golden.len(), "{name}");
}

fn replay(prefix: &str) {
    let commands = std::fs::read_to_string(path(&format!("{prefix}commands.jsonl"))).expect("a golden file");
    let mut state = State::default();
    let mut outcomes = String::new();
    for line in commands.lines() {
        let command: Command = serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
        assert_eq!(serde_json::to_string(&command).expect("JSON"), line);
        let about = (command.level(), command.weight(), command.takes_key());
        let outcome = serde_json::to_string(&(about, state.apply(&command))).expect("JSON");
        outcomes += &(outcome + "\n");
        state.check().unwrap_or_else(|why| panic!("{why}: after {line}"));
    }
    compare(&format!("{prefix}outcomes.jsonl"), &outcomes);
    compare(&format!("{prefix}state.jsonl"), &String::from_utf8(saved(&state)).expect("JSON"));
}

#[test]
fn commands_answers_and_snapshots_keep_their_forms() {
    replay("");
}

#[test]
fn those_of_packs_keep_their_forms() {
    replay("pack-");
}

#[test]
fn those_of_replication_keep_their_forms() {
    replay("replication-");
}

#[test]
fn those_of_repairs_keep_their_forms() {
    replay("repair-");
}

#[test]
fn those_of_iscsi_keep_their_forms() {
    replay("iscsi-");
}

#[test]
fn snapshots_with_times_as_numbers_are_read() {
    let state = State::load(&include_bytes!("golden/state-level-8.jsonl")[..]).expect("an older snapshot");
    state.check().expect("a consistent state");
    assert!(!state.events_after(0, 1).events.is_empty());
}
