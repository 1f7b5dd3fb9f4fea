//! The grammar of `levee project`.

use super::Listing;
use crate::values;
use clap::{Args, Subcommand};
use levee_proto::api::Resource;
use levee_proto::units::parse_size;
use std::collections::BTreeMap;

#[derive(Subcommand)]
pub enum Project {
    /// Create a project
    #[command(after_help = "Examples:
  levee project create acme --volumes 100 --provisioned 30T
  levee token create bob --role operator --project acme")]
    Create {
        /// Name of the project
        #[arg(value_parser = values::project)]
        name: String,
        #[command(flatten)]
        quotas: Quotas,
    },
    /// List the projects, with what they use of their quotas
    #[command(visible_alias = "ls", after_help = "Example:\n  levee project list")]
    List(Listing),
    /// Show or change the quotas of a project
    #[command(after_help = "\
A quota below what is in use only stops growth. Guests' writes are never refused.

Examples:
  levee project quota acme
  levee project quota acme --stored 10T --volumes none")]
    Quota {
        /// Name of the project
        #[arg(value_parser = values::project)]
        name: String,
        #[command(flatten)]
        quotas: Quotas,
    },
    /// Show what each project has used since it was created, for billing
    #[command(after_help = "\
The usage of a period is the difference between two readings. Deleted projects are included.

Examples:
  levee project usage
  levee project usage --json >> usage.jsonl    export one JSON document per line")]
    Usage,
    /// Delete a project that has no volumes, with its tokens and schedules
    #[command(visible_alias = "rm", after_help = "Example:\n  levee project delete acme")]
    Delete {
        /// Name of the project; it cannot be used again
        #[arg(value_parser = values::project)]
        name: String,
    },
}

/// An amount, or none.
#[derive(Clone, Copy)]
struct Quota(Option<u64>);

#[derive(Args)]
pub struct Quotas {
    /// Most volumes and images, or none
    #[arg(long, value_name = "N", value_parser = count)]
    volumes: Option<Quota>,
    /// Most snapshots, or none
    #[arg(long, value_name = "N", value_parser = count)]
    snapshots: Option<Quota>,
    /// Limit on the sizes of all volumes times their copies, or none
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    provisioned: Option<Quota>,
    /// Data in all copies from which new volumes, snapshots and growth are refused, or none
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    stored: Option<Quota>,
    /// Limit on the sum of the volumes' IOPS limits, or none
    #[arg(long, value_name = "N", value_parser = count)]
    iops: Option<Quota>,
}

impl Quotas {
    /// Those that were given.
    pub fn changes(&self) -> BTreeMap<Resource, Option<u64>> {
        let given = [self.volumes, self.snapshots, self.provisioned, self.stored, self.iops];
        Resource::ALL.into_iter().zip(given).filter_map(|(resource, quota)| Some((resource, quota?.0))).collect()
    }
}

fn count(text: &str) -> Result<Quota, String> {
    (text != "none").then(|| text.parse()).transpose().map(Quota).map_err(|_| "use a whole number, or none".into())
}

fn bytes(text: &str) -> Result<Quota, String> {
    (text != "none").then(|| parse_size(text)).transpose().map(Quota)
}
