//! A mutant counts as found only if it causes the failure.

use crate::{run, simulator};
use std::process::Command;

/// Hunts one mutant without seeds. The test program is a script whose only test passes under `condition`.
fn hunt(condition: &str) -> (Option<i32>, String) {
    let dir = tempfile::tempdir().unwrap();
    let (source, program) = (dir.path().join("source"), dir.path().join("tests"));
    let script = format!("#!/bin/sh\n{condition} && exec echo 'test it ... ok'\necho 'test it ... FAILED'\nexit 101\n");
    std::fs::write(&source, script).unwrap();
    // A file that this process has written can be busy while another test forks.
    assert!(Command::new("install").args([&source, &program]).status().unwrap().success());
    run(simulator().args(["mutants", "--seeds=0", "--only=a newcomer trusts old writes"]).arg(program))
}

#[test]
fn a_test_has_to_fail_with_the_mutant_and_pass_without_it() {
    for (condition, expected, message) in
        [("[ -z \"$LEVEE_MUTANT\" ]", 0, "0 not found"), ("true", 1, "SURVIVED"), ("false", 2, "also fails without")]
    {
        let (code, text) = hunt(condition);
        assert!(code == Some(expected) && text.contains(message), "{condition}: {text}");
    }
}

#[test]
fn a_filter_that_selects_no_mutant_is_an_error() {
    let (code, text) = run(simulator().args(["mutants", "--only=misspelled"]));
    assert!(code == Some(2) && text.contains("no mutant's name"), "{text}");
}
