//! Two clusters with a replicator each, joined by proxies.

pub mod campaigns;
pub mod history;
pub mod moves;
pub mod proxy;

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::cluster::Cluster;
use crate::command::{built, levee};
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
    port: u16,
    certificates: PathBuf,
    replicator: Option<Process>,
}

/// A child that is killed when this is dropped, or when the thread that started it ends.
struct Process(Child);

impl Process {
    fn start(command: &mut Command) -> Result<Process> {
        // SAFETY: prctl(2) is async-signal-safe, and the closure allocates nothing.
        unsafe { command.pre_exec(|| Ok(nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?)) };
        Ok(Process(command.spawn().context("cannot start levee")?))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// Starts a replicator for each cluster. Their certificates are in the directory of the second, which the
/// caller must delete.
pub fn join(first: Cluster, second: Cluster) -> Result<[Site; 2]> {
    let authority = second.dir().join("pki");
    let site = |name: &'static str, cluster: Cluster| -> Result<Site> {
        cluster.levee(&["replication", "certificates", &authority.to_string_lossy(), name, "127.0.0.1"])?;
        let port = cluster.meta_ports()?[0] + REPLICATOR_PORT;
        let (proxy, certificates) = (Proxy::start(port, DELAY)?, authority.join(name));
        let mut site = Site { name, cluster, proxy, port, certificates, replicator: None };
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
        let dir = self.cluster.dir();
        let mut command = levee(built(), dir);
        command.arg("--dir").arg(dir).args(["replicator", "--node", NODE]);
        command.args(["--listen", &format!("127.0.0.1:{}", self.port), "--advertise", &self.proxy.address.to_string()]);
        command.arg("--tls-certificates").arg(&self.certificates).stdin(Stdio::null()).stdout(Stdio::piped());
        let log = dir.join("log/replicator.log");
        let mut process = Process::start(command.stderr(File::options().create(true).append(true).open(&log)?))?;
        let output = process.0.stdout.take().context("the replicator has no output")?;
        let has_started = BufReader::new(output).read_line(&mut String::new())? > 0;
        ensure!(has_started, "the replicator did not start: {}", std::fs::read_to_string(log)?);
        self.replicator = Some(process);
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
