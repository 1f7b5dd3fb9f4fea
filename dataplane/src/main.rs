//! `levee-stored`: Levee's storage daemon.

use anyhow::Result;
use levee_dataplane::args::{Cli, Command};
use levee_dataplane::{Allocator, NotTheNode};
use levee_features as _;
use std::process::ExitCode;

/// Exit status of a daemon that was refused, or replaced, because another one is the node.
const NOT_THE_NODE: u8 = 3;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    levee_proto::api::Software::set_commit(levee_commit::commit!());
    let cli: Cli = levee_options::parse();
    let done: Result<()> = match cli.command {
        Command::Format(args) => levee_dataplane::format(&args),
        Command::Grow(args) => levee_dataplane::grow(&args),
        Command::Run(args) => levee_dataplane::run(*args),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            levee_log::log!("levee-stored: {e:#}");
            match e.is::<NotTheNode>() {
                true => NOT_THE_NODE.into(),
                false => ExitCode::FAILURE,
            }
        }
    }
}
