//! `levee-fuzz`: sends random and mutated messages to the ports of a cluster's daemons.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use levee_faults::fuzz::{FuzzOptions, admin, front_end, link, raft, run, strangers};
use levee_harness::interrupt;

/// Start a cluster, and send random and mutated messages, chosen by a seed, to one kind of its ports
///
/// Meanwhile, a volume that no message names is under verified load. Afterwards, every daemon must still run; the
/// volume is taken over by another node, read back and written again, and its copies are compared. Prints one JSON
/// document on stdout. Exit status: 0 passed, 1 a daemon ended, data was lost or wrong, or something got stuck.
#[derive(Parser)]
#[command(
    name = "levee-fuzz",
    version,
    after_help = "Examples:
  levee-fuzz link --seed 7           attack the link ports of an open cluster for a minute
  levee-fuzz strangers --time 600    attack all ports of a secured cluster for ten minutes"
)]
struct Cli {
    #[command(subcommand)]
    port: Port,
}

#[derive(Subcommand)]
enum Port {
    /// The storage daemons' port for other daemons
    Link(FuzzOptions),
    /// The storage daemons' admin port
    Admin(FuzzOptions),
    /// The port of the meta servers, three of them, with messages of other members
    Raft(FuzzOptions),
    /// The vhost-user socket of a volume
    FrontEnd(FuzzOptions),
    /// All ports of a secured cluster at once, without a credential; nothing may be read or changed
    Strangers(strangers::StrangerOptions),
}

/// Meta servers that speak to each other.
const GROUP: usize = 3;

fn main() -> ExitCode {
    match fuzz(Cli::parse()) {
        Ok(report) => {
            println!("{report}");
            ExitCode::SUCCESS
        }
        Err(e) => {
            eprintln!("levee-fuzz: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn fuzz(cli: Cli) -> Result<String> {
    interrupt::install()?;
    let report = match cli.port {
        Port::Link(options) => run(&options, link::LinkPort::open),
        Port::Admin(options) => run(&options, admin::AdminPort::open),
        Port::Raft(options) => run(&FuzzOptions { metas: GROUP, ..options }, raft::RaftPort::open),
        Port::FrontEnd(options) => run(&options, front_end::FrontEndPort::open),
        Port::Strangers(options) => return Ok(serde_json::to_string_pretty(&strangers::run(&options)?)?),
    };
    Ok(serde_json::to_string_pretty(&report?)?)
}
