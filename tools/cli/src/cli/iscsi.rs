//! The grammar of `levee target`, and of the commands that give initiators access.

use crate::limits::MAX_TARGET_SESSIONS;
use crate::values;
use clap::Args;
use levee_proto::api::initiator_name;
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Args)]
#[command(after_help = "\
Runs until it is interrupted, on a host with a storage daemon, and needs a token with the role admin. Nobody has \
access before `levee volume allow`. Run it on several nodes: each redirects logins to the one that serves a volume, \
and takes over when that fails. iSCSI is not encrypted.

Examples:
  levee target
  levee target --listen 10.0.0.1:3260 --listen 10.0.1.1:3260")]
pub struct Target {
    /// Listen on this address; repeat it for further networks
    #[arg(long, value_name = "IP:PORT", value_parser = levee_options::socket_address)]
    #[arg(default_value = "127.0.0.1:3260")]
    pub listen: Vec<SocketAddr>,
    /// The address at which initiators and other targets reach it; may be repeated [default: that of --listen, or else
    /// its node's]
    #[arg(long, value_name = "IP:PORT", value_parser = levee_options::socket_address)]
    pub advertise: Vec<SocketAddr>,
    /// The node whose storage daemon serves its volumes [default: the one on this host]
    #[arg(long, value_parser = values::name)]
    pub node: Option<String>,
    /// Most sessions at a time; each can hold 64 MiB of commands
    #[arg(long, value_name = "N", default_value_t = 256)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_TARGET_SESSIONS)))]
    pub max_connections: u16,
}

#[derive(Args)]
#[command(after_help = "\
Prints the target's name, its portals and the initiator's CHAP secret; repeat it to see them again. Only a shared \
volume can have more than one initiator.

Examples:
  levee volume allow vm1 iqn.2026-01.com.example:host-1
  levee volume allow quorum iqn.2026-01.com.example:guest-1 --by-name --save-secret guest-1.secret")]
pub struct Allow {
    /// Name of the volume
    #[arg(value_parser = values::volume)]
    pub name: String,
    /// The initiator's iSCSI name; open-iscsi has it in /etc/iscsi/initiatorname.iscsi
    #[arg(value_parser = initiator_name)]
    pub initiator: String,
    /// Use the secret in this file instead of a random one; changing a secret ends the initiator's sessions
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// Write the secret to this file instead of printing it
    #[arg(long, value_name = "FILE", conflicts_with = "secret_file")]
    pub save_secret: Option<PathBuf>,
    /// Count all its sessions as one, so that reservations survive when QEMU reconnects or migrates; not for multipath
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub by_name: Option<bool>,
}

#[derive(Args)]
#[command(after_help = "\
The target closes the initiator's sessions within seconds. Removing the last initiator also detaches the volume and \
clears its reservations.

Examples:
  levee volume disallow vm1 iqn.2026-01.com.example:host-1
  levee volume disallow quorum --all")]
pub struct Disallow {
    /// Name of the volume
    #[arg(value_parser = values::volume)]
    pub name: String,
    /// The initiator's iSCSI name
    #[arg(value_parser = initiator_name, required_unless_present = "all")]
    pub initiator: Option<String>,
    /// Remove all initiators
    #[arg(long, conflicts_with = "initiator")]
    pub all: bool,
}

#[derive(Args)]
pub struct Sharing {
    /// Name of the volume
    #[arg(value_parser = values::volume)]
    pub name: String,
}
