//! The simulator's tests. They share one program, so that they are compiled and linked once.

mod marks;
mod mutants;
mod paused;
mod progress;
mod seeds;

use std::process::Command;

fn simulator() -> Command {
    Command::new(env!("CARGO_BIN_EXE_levee-sim"))
}

/// Returns the exit code, and both outputs as one text.
fn run(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

// Only for its feature `mutants`.
use levee_probe as _;
