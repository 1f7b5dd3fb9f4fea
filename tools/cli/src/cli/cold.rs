//! The grammar of `levee volume cold`, `levee volume pack` and `levee type cold`.

use super::node::Class;
use crate::values;
use clap::Args;
use levee_proto::api::PackCode;
use levee_proto::units::parse_size;

const POLICY_OPTIONS: [&str; 5] = ["code", "after", "cold_class", "hot_size", "single_parity"];

#[derive(Args)]
pub struct ColdOptions {
    /// Pack cold chunks into K data and P parity fragments on K+P nodes, such as 4+2
    #[arg(long, value_name = "K+P")]
    pub code: Option<PackCode>,
    /// A chunk is cold when it has received almost no writes for this time [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = values::seconds)]
    pub after: Option<u64>,
    /// Place packs only on disks of this class [default: the volume's class]
    #[arg(long, value_name = "CLASS")]
    pub cold_class: Option<Class>,
    /// Keep up to this much of often-read packs on SSDs, with --cold-class hdd [default: 0]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub hot_size: Option<u64>,
    /// Allow a code with one parity fragment, which survives the loss of only one disk or node
    #[arg(long)]
    pub single_parity: bool,
}

impl ColdOptions {
    pub fn is_empty(&self) -> bool {
        matches!(self, ColdOptions { code: None, after: None, cold_class: None, hot_size: None, single_parity: false })
    }
}

#[derive(Args)]
#[command(after_help = "\
Cold chunks are compressed and erasure-coded in the background. Guests keep writing to copies. Options that are not \
given keep their values; without any, the policy is shown. A policy that the cluster cannot satisfy is refused.

Examples:
  levee volume cold vm1 --code 4+2
  levee volume cold vm1 --after 12h --cold-class hdd --hot-size 20G
  levee volume cold vm1
  levee volume cold vm1 --off")]
pub struct VolumeCold {
    /// Name of the volume or image
    #[arg(value_parser = values::volume)]
    pub name: String,
    #[command(flatten)]
    pub options: ColdOptions,
    /// Remove the volume's own policy; that of its type applies then, and existing packs stay
    #[arg(long, conflicts_with_all = POLICY_OPTIONS)]
    pub off: bool,
}

#[derive(Args)]
#[command(after_help = "\
The policy applies to all volumes of the type that have none of their own. Options that are not given keep their \
values; without any, the policy is shown.

Examples:
  levee type cold archive --code 4+2 --after 10m
  levee type cold archive --off")]
pub struct TypeCold {
    /// Name of the type
    #[arg(value_parser = values::name)]
    pub name: String,
    #[command(flatten)]
    pub options: ColdOptions,
    /// Remove the policy; existing packs stay
    #[arg(long, conflicts_with_all = POLICY_OPTIONS)]
    pub off: bool,
}

#[derive(Args)]
#[command(after_help = "\
The volume needs a cold policy, and may be in use. Chunks with less than 4 MiB of data, and chunks that are being \
written heavily, are left as they are.

Examples:
  levee volume pack vm1
  levee volume pack vm1 --wait")]
pub struct PackVolume {
    /// Name of the volume or image
    #[arg(value_parser = values::volume)]
    pub name: String,
    /// Wait for the end; the exit status is 1 if a chunk could not be packed
    #[arg(long)]
    pub wait: bool,
}
