//! The grammar of `levee volume set` and `levee type set`.

use crate::values;
use clap::{Args, value_parser};
use levee_proto::api::{ClassChoice, MAX_COPIES, StorageSettings};

#[derive(Args)]
pub struct Storage {
    /// Place data only on disks of this class: ssd, hdd, or any for all disks
    #[arg(long, value_parser = class)]
    class: Option<ClassChoice>,
    /// Copies of every block, 1 to 5
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=i64::from(MAX_COPIES)))]
    copies: Option<u8>,
}

impl Storage {
    pub fn settings(&self) -> StorageSettings {
        StorageSettings { class: self.class, copies: self.copies }
    }
}

fn class(text: &str) -> Result<ClassChoice, String> {
    ClassChoice::parse(text).ok_or_else(|| "use ssd, hdd or any".into())
}

#[derive(Args)]
#[command(after_help = "\
New chunks follow at once. Existing copies are moved, added or removed in the background, and `levee volume show` has \
the progress. The change is refused if the disks lack room for it. The number of copies that a write waits for stays \
the same, and is the least for --copies.

Examples:
  levee volume set vm1 --class hdd
  levee volume set vm1 --class any --copies 2")]
pub struct SetVolume {
    /// Name of the volume or image
    #[arg(value_parser = values::volume)]
    pub name: String,
    #[command(flatten)]
    pub storage: Storage,
    /// Copies that must be durable before a write is acknowledged [default: unchanged, or 2 after a single copy]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub min_copies: Option<u8>,
    /// The serial number that guests see, up to 20 characters; the volume must be detached
    #[arg(long)]
    pub serial: Option<String>,
    /// The WWID that iSCSI initiators see, as an NAA designator in hexadecimal
    #[arg(long, value_name = "HEX")]
    pub wwid: Option<String>,
}

#[derive(Args)]
#[command(after_help = "\
Its volumes change as with `levee volume set`, and new ones get these settings whatever else is requested. Options \
that are not given are unchanged.

Examples:
  levee type set basic --class hdd --copies 2
  levee type set basic --clear          its volumes keep their class and copies")]
pub struct SetType {
    /// Name of the type
    #[arg(value_parser = values::name)]
    pub name: String,
    #[command(flatten)]
    pub storage: Storage,
    /// Remove the settings that are not given, which leaves them to each volume
    #[arg(long)]
    pub clear: bool,
}
