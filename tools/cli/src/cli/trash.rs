//! The grammar of `levee trash`, and the options for labels and protection.

use super::Listing;
use crate::values;
use clap::{Args, Subcommand};
use levee_proto::api::MAX_RETENTION_S;
use std::collections::BTreeMap;

#[derive(Subcommand)]
pub enum Trash {
    /// List the deleted volumes that can still be brought back, oldest first
    #[command(after_help = "\
A volume is purged when it expires, or earlier if its project needs the space. USED is as in `levee volume list`.

Examples:
  levee trash list
  levee trash list --filter volume='db-*'
  levee volume undelete db-1")]
    #[command(visible_alias = "ls")]
    List(Listing),
    /// Delete all volumes in the trash for good
    #[command(after_help = "Example:\n  levee trash empty")]
    Empty,
    /// Show or change how long deleted volumes are kept
    #[command(after_help = "\
The default is 24 hours. A change also applies to the volumes that are in the trash already.

Examples:
  levee trash retention
  levee trash retention 7d
  levee trash retention 0               delete volumes at once")]
    Retention {
        /// New retention, such as 12h or 7d
        #[arg(value_name = "PERIOD", value_parser = retention)]
        seconds: Option<u64>,
    },
}

fn retention(text: &str) -> Result<u64, String> {
    let time = values::duration(text)?;
    if time.subsec_millis() != 0 || time.as_secs() > MAX_RETENTION_S {
        return Err(format!("use whole seconds, at most {}d", MAX_RETENTION_S / 86_400));
    }
    Ok(time.as_secs())
}

#[derive(Args)]
pub struct Marks {
    /// Set a label; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = new_label)]
    label: Vec<(String, String)>,
    /// Protect it from deletion
    #[arg(long)]
    pub protect: bool,
}

impl Marks {
    pub fn labels(&self) -> BTreeMap<String, String> {
        self.label.iter().cloned().collect()
    }
}

fn new_label(text: &str) -> Result<(String, String), String> {
    let label = values::label(text).ok().and_then(|(key, value)| Some((key, value?)));
    label.ok_or_else(|| "use KEY=VALUE, with letters, digits, '.', '_' and '-'".into())
}
