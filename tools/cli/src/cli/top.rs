//! The grammar of `levee top`.

use crate::limits::MAX_TOP;
use clap::{Args, ValueEnum};

#[derive(Args)]
#[command(after_help = "\
Redraws until Ctrl-C. With --once or --json, or if the output is not a terminal, prints once.

Figures are averages over about ten seconds, as the daemons report them.

Examples:
  levee top
  levee top --by latency --limit 20
  levee top --once
  levee top --json")]
pub struct Top {
    /// Sort order
    #[arg(long, value_enum, default_value_t = Order::Requests)]
    pub by: Order,
    /// Rows in each table
    #[arg(long, value_name = "N", default_value_t = 8,
          value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_TOP)))]
    pub limit: u16,
    /// Time between updates
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = crate::values::seconds)]
    pub interval: u64,
    /// Print once and exit
    #[arg(long)]
    pub once: bool,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Order {
    Requests,
    Bytes,
    Latency,
}

impl Order {
    /// As the API calls it.
    pub fn word(self) -> &'static str {
        match self {
            Order::Requests => "requests",
            Order::Bytes => "bytes",
            Order::Latency => "latency",
        }
    }
}
