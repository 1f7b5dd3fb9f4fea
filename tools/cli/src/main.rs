//! `levee`: the operators' command line.
//!
//! It owns no state of its own except a login and the directory of an embedded cluster (`levee up`). Exit status:
//! 0 done, 1 failed, 2 wrong usage. With `--json` standard output carries exactly one JSON document,
//! also on failure; what goes wrong is told in one line on standard error.
#![deny(unsafe_code)]

mod advice;
mod cli;
mod cluster;
mod commands;
mod dispatch;
mod errors;
mod exit;
mod init;
mod limits;
mod local;
mod login;
mod output;
mod support;
mod table;
mod values;

use clap::error::ErrorKind::{DisplayHelp, DisplayHelpOnMissingArgumentOrSubcommand};
use clap::{CommandFactory, FromArgMatches};
use levee_features as _;
use std::process::ExitCode;

fn main() -> ExitCode {
    levee_proto::api::Software::set_commit(levee_commit::commit!());
    levee_options::pages::write_if_asked(cli::Cli::command(), &std::env::args_os().collect::<Vec<_>>());
    let cli = match parse() {
        Ok(cli) => cli,
        Err(refusal) => return exit::refuse(refusal),
    };
    levee_host::log::init();
    let is_in_project = cluster::project(&cli).is_ok_and(|project| project.is_some());
    let out = output::Output::new(&cli.global).advising(advice::Selection::of(&cli.global, is_in_project));
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(e) => return exit::report(&anyhow::Error::new(e).context("cannot start"), &out),
    };
    match runtime.block_on(dispatch::run(cli, &out)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => exit::report(&e, &out),
    }
}

fn parse() -> Result<cli::Cli, clap::Error> {
    let mut command = cli::Cli::command();
    let matches = command.try_get_matches_from_mut(std::env::args_os()).map_err(|error| match error.kind() {
        // Grouping renders the help, which other commands should not wait for.
        DisplayHelp | DisplayHelpOnMissingArgumentOrSubcommand => {
            cli::with_groups(cli::Cli::command()).try_get_matches().err().unwrap_or(error)
        }
        _ => error,
    })?;
    for warning in levee_options::units::warnings(&command, &matches) {
        eprintln!("levee: warning: {warning}");
    }
    cli::Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut command))
}
