//! The grammar of `levee token` and `levee security`.

use super::Listing;
use crate::values;
use clap::{Args, Subcommand};
use levee_proto::api::{Principal, Role};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand)]
pub enum Token {
    /// Create a token and print it; it cannot be shown again
    #[command(after_help = "\
A viewer reads state and metrics. An operator also manages volumes, snapshots and images, drains and rebalances. An \
admin also adds and removes disks, nodes and meta servers, manages credentials, and reads the audit log.

Examples:
  levee token create alice --role operator
  levee token create bob --role operator --project acme    sees and manages only what that project owns
  (umask 077; levee token create prometheus --role viewer --expires 365d > prometheus.token)")]
    Create {
        /// Identifies it in lists and in the audit log
        #[arg(value_parser = values::name)]
        name: String,
        /// What it allows: viewer, operator or admin
        #[arg(long, value_parser = role)]
        role: Role,
        /// How long it is valid [default: 90d]
        #[arg(long, value_name = "PERIOD", value_parser = values::seconds)]
        expires: Option<u64>,
    },
    /// List the tokens, without their secrets
    #[command(visible_alias = "ls", after_help = "Example:\n  levee token list")]
    List(Listing),
    /// Revoke a token at once
    #[command(after_help = "\
Asks for confirmation if it is the token that this command uses.

Example:
  levee token revoke alice")]
    Revoke {
        /// Its name: `levee token list` shows it
        #[arg(value_parser = values::name)]
        name: String,
    },
}

#[derive(Subcommand)]
pub enum Security {
    /// Show the certificate authorities and each daemon's certificate
    #[command(after_help = "Example:\n  levee security status")]
    Status,
    /// Secure an open cluster while it runs
    #[command(after_help = "\
Creates a certificate authority (CA) and the token `admin`, logs you in with it, gives every daemon a certificate, and \
then refuses callers without a credential. Finally it rotates the CA, because the first key was replicated without \
encryption. No daemon is restarted, and guests keep running.

All daemons must be upgraded and running. Afterwards, every program that uses the API needs a token. If the command is \
interrupted, run it again on the same host.

Example:
  levee security enable --token-out admin.token")]
    Enable {
        /// Also save the admin token in this new file
        #[arg(long, value_name = "FILE")]
        token_out: Option<PathBuf>,
        #[command(flatten)]
        pace: Pace,
    },
    /// Revoke the certificates and join tokens of a daemon
    #[command(after_help = "\
The daemon is cut off until it joins again with a new token. Remove a meta server from its group first, and rotate the \
CA afterwards, since it knows the CA's key.

Example:
  levee security revoke node/host-3")]
    Revoke {
        /// The daemon: `levee security status` lists them
        #[arg(value_name = "node/NAME|meta/ID", value_parser = |text: &str| Principal::try_from(text.to_string()))]
        daemon: Principal,
    },
    /// Show or rotate the certificate authority (CA)
    #[command(subcommand)]
    Ca(Ca),
}

const ROTATION: &str = "\
Each step waits until all daemons have followed it, and keeps your own login working. Other clients need the new CA \
before the switch: they run `levee login` again, or get the new ca.pem for --ca-file.

Example of a whole rotation:
  levee security ca add
  levee security ca show > ca.pem
  levee security ca switch
  levee security ca retire";

#[derive(Subcommand)]
pub enum Ca {
    /// Print the certificates of the trusted CAs in PEM format
    #[command(after_help = "Example:\n  levee security ca show > ca.pem")]
    Show,
    /// Create a second CA, and trust both
    #[command(after_help = ROTATION)]
    Add(Pace),
    /// Replace all certificates with ones from the new CA
    #[command(after_help = ROTATION)]
    Switch(Pace),
    /// Stop trusting the old CA
    #[command(after_help = ROTATION)]
    Retire(Pace),
}

#[derive(Args)]
pub struct Pace {
    /// How long the daemons may take to follow a step
    #[arg(long, default_value = "60s", value_name = "TIME", value_parser = values::duration)]
    pub timeout: Duration,
    /// Go on without daemons that have not followed by then; they may have to join again with a token
    #[arg(long)]
    pub force: bool,
}

fn role(text: &str) -> Result<Role, &'static str> {
    Role::ALL.into_iter().find(|role| role.name() == text).ok_or("use viewer, operator or admin")
}
