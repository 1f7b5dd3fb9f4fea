//! The grammar of `levee csi`.

use crate::values;
use clap::{Args, ValueEnum};
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum CsiMode {
    /// Create, attach and delete volumes and snapshots
    Controller,
    /// Mount volumes on this host, which needs root and a storage daemon
    Node,
    /// Both
    All,
}

#[derive(Args)]
#[command(after_help = "\
Runs until it is interrupted; mounted volumes stay usable after that. Needs a token of the role operator.

Examples:
  levee csi --endpoint unix:///run/csi.sock
  levee csi --endpoint unix:///run/csi.sock --mode node --map-cgroup /sys/fs/cgroup/levee-map")]
pub struct Csi {
    /// Socket to listen on
    #[arg(long, env = "CSI_ENDPOINT", value_name = "unix:///PATH", value_parser = endpoint)]
    pub endpoint: PathBuf,
    /// Services to offer
    #[arg(long, value_enum, default_value = "all")]
    pub mode: CsiMode,
    /// Storage node on this host [default: detected]
    #[arg(long, value_parser = values::name)]
    pub node: Option<String>,
    /// Move the processes that serve block devices to this cgroup, so that they outlive the driver's container or
    /// service; with cgroup v1, repeat it for each hierarchy
    #[arg(long, value_name = "DIR")]
    pub map_cgroup: Vec<PathBuf>,
    /// User who may connect to volumes of the mode vhost-user; the default is KubeVirt's
    #[arg(long, value_name = "UID", default_value_t = 107)]
    pub socket_owner: u32,
    /// Where this host logs in to volumes of the mode iscsi: its own `levee target`, or a floating address
    #[arg(long, value_name = "IP:PORT", value_parser = levee_options::socket_address)]
    #[arg(default_value = "127.0.0.1:3260")]
    pub iscsi_portal: SocketAddr,
}

fn endpoint(text: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(text.strip_prefix("unix://").unwrap_or(text));
    if path.is_absolute() { Ok(path) } else { Err("expected a unix socket, such as unix:///run/csi.sock".into()) }
}
