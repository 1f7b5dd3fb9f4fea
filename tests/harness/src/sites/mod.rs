//! Two clusters with a replicator each, joined by proxies.

pub mod campaigns;
pub mod history;
pub mod moves;
pub mod proxy;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::command::{built, levee};
use crate::service::Service;
use proxy::Proxy;

/// The replication group of all campaigns.
pub const GROUP: &str = "group";
/// Serves the guests and the replicator.
pub const NODE: &str = "node-1";
/// In each direction between the sites.
const DELAY: Duration = Duration::from_millis(50);
/// Above a cluster's base port, and unused by its daemons.
const REPLICATOR_PORT: u16 = 98;
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(5);

pub struct Site {
    pub name: &'static str,
    pub cluster: Cluster,
    /// The other site reaches this one through it.
    pub proxy: Proxy,
    listener: Listener,
    replicator: Option<Service>,
}

/// The port and the certificates of a cluster's replicator.
pub struct Listener {
    port: u16,
    certificates: PathBuf,
}

impl Listener {
    /// Also returns the proxy through which the other site reaches it.
    pub fn prepare(cluster: &Cluster, name: &str, authority: &Path) -> Result<(Listener, Proxy)> {
        cluster.levee(&["replication", "certificates", &authority.to_string_lossy(), name, "127.0.0.1"])?;
        let port = cluster.meta_ports()?[0] + REPLICATOR_PORT;
        Ok((Listener { port, certificates: authority.join(name) }, Proxy::start(port, DELAY)?))
    }

    pub fn start(&self, cluster: &Cluster, proxy: &Proxy) -> Result<Service> {
        let dir = cluster.dir();
        let mut command = levee(built(), dir);
        command.arg("--dir").arg(dir).args(["replicator", "--node", NODE]);
        command.args(["--listen", &format!("127.0.0.1:{}", self.port), "--advertise", &proxy.address.to_string()]);
        Service::start(command.arg("--tls-certificates").arg(&self.certificates), &dir.join("log/replicator.log"))
    }
}

/// Starts a replicator for each cluster. Their certificates are in the directory of the second, which the
/// caller must delete.
pub fn join(first: Cluster, second: Cluster) -> Result<[Site; 2]> {
    let authority = second.dir().join("pki");
    let site = |name: &'static str, cluster: Cluster| -> Result<Site> {
        let (listener, proxy) = Listener::prepare(&cluster, name, &authority)?;
        let mut site = Site { name, cluster, proxy, listener, replicator: None };
        site.restart_replicator()?;
        Ok(site)
    };
    Ok([site("east", first)?, site("west", second)?])
}

pub fn set_link_down(sites: &[Site; 2], is_down: bool) {
    sites.iter().for_each(|site| site.proxy.set_down(is_down));
}

fn wait_until(what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    let begun = Instant::now();
    while !condition()? {
        ensure!(begun.elapsed() < TIMEOUT, "timed out waiting for {what}");
        std::thread::sleep(POLL);
    }
    Ok(())
}

impl Site {
    /// Kills the replicator if it runs, and starts it.
    pub fn restart_replicator(&mut self) -> Result<()> {
        self.replicator = None;
        self.replicator = Some(self.listener.start(&self.cluster, &self.proxy)?);
        Ok(())
    }

    /// Creates the group with cycles of 5 s, and waits for its first copy.
    pub fn replicate(&self, volumes: &[&str], to: &Site) -> Result<()> {
        let peer = to.proxy.address.to_string();
        let create = [&["replication", "create", GROUP], volumes, &["--peer", &peer, "--interval", "5s"]].concat();
        self.cluster.levee(&create)?;
        self.sync().map(drop)
    }

    /// Runs `levee replication ACTION` on the group.
    pub fn act(&self, action: &str, options: &[&str]) -> Result<Value> {
        let command = [&["replication", action, GROUP], options].concat();
        self.cluster.levee(&command).with_context(|| format!("at site {}", self.name))
    }

    /// A primary's replicator may give the volume a gateway again at once, so this does not wait for it to have none.
    pub fn detach(&self, volume: &str) -> Result<()> {
        self.cluster.levee(&["volume", "detach", volume, "--force"]).map(drop)
    }

    pub fn sync(&self) -> Result<Value> {
        self.act("sync", &["--timeout", "5m"])
    }

    pub fn wait_for_role(&self, role: &str) -> Result<()> {
        let (api, path) = (self.cluster.api()?, format!("/v1/replication-groups/{GROUP}"));
        wait_until(&format!("site {} to be {role}", self.name), || Ok(api.get(&path)?["role"] == role))
    }
}
