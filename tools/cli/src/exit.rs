//! How a command fails: human-readable on standard error, a document for a program on
//! standard output, and the exit status.

use crate::errors::{Found, ReaderGone, Usage, kind};
use crate::output::Output;
use levee_api_client::request_id;
use std::process::ExitCode;

const FAILED: u8 = 1;
const WRONG_USAGE: u8 = 2;

/// Reports why a command failed.
pub fn report(error: &anyhow::Error, out: &Output) -> ExitCode {
    if error.is::<ReaderGone>() {
        return ExitCode::from(FAILED);
    }
    let line = one_line(&format!("{error:#}"));
    if out.json && !error.is::<Found>() {
        // The reader may be gone; the exit status still tells.
        let _ = out.document(&document(kind(error), &line));
    }
    out.note(&format!("levee: {line}"));
    ExitCode::from(if error.is::<Usage>() { WRONG_USAGE } else { FAILED })
}

/// Reports that the command line could not be understood, or prints the help that it asked for.
pub fn refuse(refusal: clap::Error) -> ExitCode {
    if !refusal.use_stderr() {
        return if refusal.print().is_ok() { ExitCode::SUCCESS } else { ExitCode::from(FAILED) };
    }
    let mut text = refusal.to_string();
    if refusal.kind() == clap::error::ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        text.insert_str(0, "a command is missing\n\n");
    }
    let text = text.strip_prefix("error: ").unwrap_or(&text);
    let args: Vec<_> = std::env::args_os().take_while(|arg| arg != "--").collect();
    let wants = |format: &str| args.windows(2).any(|two| (two[0] == "-o" || two[0] == "--output") && two[1] == format);
    if args.iter().any(|arg| arg == "--json") || wants("json") {
        let detail = one_line(text.split("\n\n").next().unwrap_or_default());
        let _ = Output::for_programs().document(&document("usage", &detail));
    }
    eprintln!("levee: {}", text.trim_end());
    ExitCode::from(WRONG_USAGE)
}

fn document(kind: &str, detail: &str) -> serde_json::Value {
    let reason = levee_proto::api::without_commands(detail);
    serde_json::json!({ "error": { "kind": kind, "detail": detail, "reason": reason, "request_id": request_id() } })
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
