//! The grammar of `levee volume failover`, and the options with which exports follow a volume to another host.

use crate::values;
use clap::Args;
use levee_export::nbd::Peers;
use std::ffi::OsString;
use std::path::PathBuf;

#[derive(Args)]
#[command(after_help = "\
The volume returns when its node does, unless it was used elsewhere meanwhile. Levee does not restart virtual machines.

Examples:
  levee volume failover db any
  levee volume failover db rack-1,host-7
  levee volume failover db none")]
pub struct Failover {
    /// Name of the volume
    #[arg(value_parser = values::volume)]
    pub name: String,
    /// any, none, or a group: names of nodes, zones and racks, separated by commas
    pub policy: String,
}

#[derive(Args, Clone)]
pub struct PeerOptions {
    /// Follow a failover to the NBD server of another host, with client-cert.pem, client-key.pem and ca-cert.pem
    #[arg(long, value_name = "DIR", env = "LEVEE_PEER_CERTIFICATES")]
    peer_certificates: Option<PathBuf>,
    /// Port of the other hosts' NBD servers
    #[arg(long, value_name = "PORT", env = "LEVEE_PEER_PORT", default_value_t = 10809)]
    peer_port: u16,
}

impl PeerOptions {
    /// The same options for a process with another current directory.
    pub fn arguments(&self) -> std::io::Result<Vec<OsString>> {
        let dir = self.peer_certificates.as_ref().map(std::path::absolute).transpose()?;
        let dir = dir.into_iter().flat_map(|dir| ["--peer-certificates".into(), dir.into()]);
        Ok(dir.chain([format!("--peer-port={}", self.peer_port).into()]).collect())
    }

    pub fn load(&self) -> anyhow::Result<Option<Peers>> {
        self.peer_certificates.as_ref().map(|dir| Peers::new(self.peer_port, dir)).transpose()
    }
}
