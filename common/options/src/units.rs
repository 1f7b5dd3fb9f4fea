//! Warnings about numbers that probably lack their unit. Releases have accepted them, so they are not refused.
//!
//! An option's placeholder tells its kind: `SIZE`, `RATE` (bytes per second), `PERIOD` (usually hours or days) or
//! `TIME` (usually seconds, so a bare number is plausible).

use crate::limits::{PLAUSIBLE_BYTES, PLAUSIBLE_PERIOD};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

pub fn warnings(command: &Command, matches: &ArgMatches) -> Vec<String> {
    let own = command.get_arguments().filter_map(|arg| warning(arg, matches));
    let below = matches.subcommand().and_then(|(name, below)| Some(warnings(command.find_subcommand(name)?, below)));
    own.chain(below.into_iter().flatten()).collect()
}

fn warning(arg: &Arg, matches: &ArgMatches) -> Option<String> {
    let kind = arg.get_value_names()?.first()?.trim_start_matches("[+]");
    let (plausible, meaning, plain, likely) = match kind {
        "SIZE" => (PLAUSIBLE_BYTES, "bytes", "B", "M or G"),
        "RATE" => (PLAUSIBLE_BYTES, "bytes per second", "B", "K or M"),
        "PERIOD" => (PLAUSIBLE_PERIOD, "seconds", "s", "m, h or d"),
        _ => return None,
    };
    let id = arg.get_id().as_str();
    matches.value_source(id).filter(|source| *source != ValueSource::DefaultValue)?;
    let number: u64 = matches.get_raw(id)?.next()?.to_str()?.trim().parse().ok()?;
    let option = arg.get_long().map(|name| format!("--{name} ")).unwrap_or_default();
    (1..plausible).contains(&number).then(|| {
        format!(
            "{option}{number} has no unit, so it means {number} {meaning}: append {likely}, or {plain} if that is right"
        )
    })
}
