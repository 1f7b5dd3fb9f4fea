//! The grammar of `levee key`. The project is always spelled out, because a mistake can destroy data.

use super::Listing;
use crate::values;
use clap::{Subcommand, ValueEnum};
use std::time::Duration;

#[derive(Subcommand)]
pub enum Key {
    /// Create the key of a project
    #[command(after_help = "\
The first `levee volume create --encrypt` of a project does the same with the default provider.

Examples:
  levee key create default
  levee key create acme --provider vault")]
    Create {
        /// The project, such as `default`
        #[arg(value_name = "PROJECT", value_parser = values::project)]
        name: String,
        /// One of the meta servers' key providers [default: the first]
        #[arg(long, value_name = "NAME", value_parser = values::name)]
        provider: Option<String>,
    },
    /// List the keys of the projects, without their secrets
    #[command(visible_alias = "ls", after_help = "Example:\n  levee key list")]
    List(Listing),
    /// Choose which new volumes of a project are encrypted
    #[command(after_help = "Existing volumes do not change.\n\nExample:\n  levee key set acme --encrypt always")]
    Set {
        /// The project, such as `default`
        #[arg(value_name = "PROJECT", value_parser = values::project)]
        name: String,
        /// Whether volumes are encrypted even without --encrypt
        #[arg(long, value_name = "WHEN")]
        encrypt: Encrypt,
    },
    /// Replace the key of a project, or move it to another provider
    #[command(after_help = "\
The keys of the volumes are wrapped again. Their data is not rewritten, and guests keep running.

Examples:
  levee key rotate default
  levee key rotate default --provider vault")]
    Rotate {
        /// The project, such as `default`
        #[arg(value_name = "PROJECT", value_parser = values::project)]
        name: String,
        /// One of the meta servers' key providers [default: the present one]
        #[arg(long, value_name = "NAME", value_parser = values::name)]
        provider: Option<String>,
        /// How long to wait until it is done
        #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "10m")]
        timeout: Duration,
    },
    /// Delete the key of a project, which destroys the data of its encrypted volumes
    #[command(after_help = "\
The volumes must be detached. They stay in the lists, unreadable, until you delete them. Backups are not affected.

Example:
  levee key delete acme")]
    Delete {
        /// The project, such as `default`
        #[arg(value_name = "PROJECT", value_parser = values::project)]
        name: String,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Encrypt {
    Always,
    OnRequest,
}
