//! The grammar of `levee nbd`.

use super::failover::PeerOptions;
use super::transfer::Place;
use crate::limits::MAX_NBD_CONNECTIONS;
use crate::values;
use clap::Args;
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Args, Clone)]
#[command(after_help = "\
Runs until it is interrupted, on a host with a storage daemon. A volume is attached while clients use it. Every client \
can use all exports, so run one server for each group of clients.

Examples:
  levee nbd --socket /run/levee-nbd.sock
  levee nbd --listen 0.0.0.0:10809 --tls-certificates /etc/levee/nbd --project shop --read-only
  nbdcopy 'nbd+unix:///vm1@monday?socket=/run/levee-nbd.sock' vm1.raw")]
pub struct Nbd {
    /// Export only these snapshots, and these volumes with their snapshots [default: all that the token may use]
    #[arg(value_name = "NAME", value_parser = values::attachable)]
    pub names: Vec<String>,
    /// Listen on this unix socket, which only you can use
    #[arg(long, value_name = "PATH", required_unless_present = "listen")]
    #[arg(conflicts_with_all = ["listen", "tls_certificates"])]
    pub socket: Option<PathBuf>,
    /// Listen on this TCP address; clients need TLS and a certificate
    #[arg(long, value_name = "IP:PORT", value_parser = levee_options::socket_address, requires = "tls_certificates")]
    pub listen: Option<SocketAddr>,
    /// Directory with server-cert.pem, server-key.pem, and the ca-cert.pem that has signed the clients' certificates
    #[arg(long, value_name = "DIR")]
    pub tls_certificates: Option<PathBuf>,
    /// Refuse all writes
    #[arg(long)]
    pub read_only: bool,
    /// Let clients enlarge volumes, as far as quotas allow
    #[arg(long, conflicts_with = "read_only")]
    pub allow_resize: bool,
    /// Most connections at a time; each can hold 32 MiB of requests
    #[arg(long, value_name = "N", default_value_t = 64)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_NBD_CONNECTIONS)))]
    pub max_connections: u16,
    #[command(flatten)]
    pub place: Place,
    #[command(flatten)]
    pub peers: PeerOptions,
}
