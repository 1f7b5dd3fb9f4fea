//! A cluster of one node, to which some of the volumes under load are replicated as one group.

use anyhow::{Context, Result, ensure};
use levee_harness::cluster::{Cluster, Shape};
use levee_harness::service::Service;
use levee_harness::sites::proxy::Proxy;
use levee_harness::sites::{GROUP, Listener};

use crate::faults::FaultOptions;
use crate::faults::volumes::{name_of, read_back_at};

/// Above the first cluster's base port. The site's node is 100 above that, and a test reserves only 200 ports.
const PORT_OFFSET: u16 = 80;
/// Enough for a recovery point and a full copy.
const DISK_SIZE: u64 = 16 << 30;

pub struct SecondSite {
    cluster: Cluster,
    /// Of the primary, and of the standby.
    pub replicators: [Service; 2],
    proxies: [Proxy; 2],
    _certificates: tempfile::TempDir,
}

/// The first volume has a cold policy, and the third is plain. They are served by different nodes.
fn replicated(options: &FaultOptions) -> impl Iterator<Item = usize> {
    [0, 2].into_iter().filter(|index| *index < options.volumes)
}

impl SecondSite {
    pub fn start(options: &FaultOptions, first: &Cluster) -> Result<SecondSite> {
        let shape = Shape::new(options.place.base_port + PORT_OFFSET, 1, DISK_SIZE);
        let cluster = Cluster::create_shaped(&options.place.dir.join("second-site"), &shape)?;
        let certificates = tempfile::tempdir()?;
        let authority = certificates.path().join("pki");
        let (east, near) = Listener::prepare(first, "east", &authority)?;
        let (west, far) = Listener::prepare(&cluster, "west", &authority)?;
        let replicators = [east.start(first, &near)?, west.start(&cluster, &far)?];
        let (volumes, peer): (Vec<_>, _) = (replicated(options).map(name_of).collect(), far.address.to_string());
        let mut create = vec!["replication", "create", GROUP, "--peer", &peer, "--interval", "10s"];
        create.extend(["--standby-copies", "1"].into_iter().chain(volumes.iter().map(String::as_str)));
        first.levee(&create)?;
        let site = SecondSite { cluster, replicators, proxies: [near, far], _certificates: certificates };
        site.catch_up(first)?;
        Ok(site)
    }

    pub fn set_link_down(&self, is_down: bool) {
        self.proxies.iter().for_each(|proxy| proxy.set_down(is_down));
    }

    /// Waits until the standby has all earlier writes.
    pub fn catch_up(&self, first: &Cluster) -> Result<()> {
        first.levee(&["replication", "sync", GROUP, "--timeout", "3m"]).map(drop)
    }

    /// After the loads have ended: the standby must hold what they have left.
    pub fn finish(self, options: &FaultOptions, first: &Cluster) -> Result<()> {
        self.catch_up(first)?;
        drop(self.replicators);
        self.cluster.levee(&["replication", "promote", GROUP, "--force"])?;
        for index in replicated(options) {
            let report = read_back_at(options, &self.cluster, index).context("the standby cannot be read")?;
            ensure!(report.ok(), "the standby of volume {} differs: {:?}", name_of(index), report.findings);
        }
        first.levee(&["replication", "delete", GROUP])?;
        self.cluster.destroy()
    }
}
