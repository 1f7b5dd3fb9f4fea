//! `levee-metad`: parses the command line, runs the server, reports a failure in one line.

use clap::{CommandFactory, Parser};
use levee_features as _;
use levee_metaserver::{admin_token, args::Args, check, recover, server};
use std::process::ExitCode;
use tracing_subscriber::EnvFilter;

/// Consensus logs every failed contact as an error; what matters of it is said by the server itself.
const DEFAULT_LOG: &str = "info,openraft=off";

fn main() -> ExitCode {
    levee_proto::api::Software::set_commit(levee_commit::commit!());
    let words = || std::env::args_os().enumerate().filter(|(i, _)| *i != 1).map(|(_, word)| word);
    match std::env::args_os().nth(1).unwrap_or_default().to_str() {
        Some("recover") => return end(recover::run(&recover::Args::parse_from(words()))),
        Some("admin-token") => return end(admin_token::run(&admin_token::Args::parse_from(words()))),
        _ => {}
    }
    let args: Args = levee_options::parse();
    if let Err(error) = args.members("") {
        Args::command().error(clap::error::ErrorKind::ValueValidation, error).exit();
    }
    if let Some(warning) = args.wildcard_warning() {
        levee_log::log!("levee-metad: warning: {warning}");
    }
    if args.check_config {
        return end(check::run(&args));
    }
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(DEFAULT_LOG));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| levee_log::Writer).with_target(false).init();
    end(server::run(args))
}

fn end(outcome: anyhow::Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            levee_log::log!("levee-metad: {error:#}");
            ExitCode::FAILURE
        }
    }
}
