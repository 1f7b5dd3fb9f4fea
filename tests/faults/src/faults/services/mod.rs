//! What runs beside the daemons when a run has outages: iSCSI targets under a verifying initiator, and replication to a
//! second site.

mod initiator;
mod second_site;

use anyhow::{Context, Result};
use levee_harness::cluster::Cluster;
use levee_harness::command::{built, levee};
use levee_harness::network::Network;
use levee_harness::service::Service;

use super::FaultOptions;
use super::inject::node_name;
use super::probe::{AREA, Probe};
use initiator::{Initiator, Login};
use second_site::SecondSite;

const VOLUME: &str = "iscsi";
const INITIATOR: &str = "iqn.2026-01.com.example:faults";
/// Above the cluster's base port, and unused by the daemons of both sites.
const FIRST_TARGET_PORT: u16 = 30;

pub struct Services {
    /// By node. That of the bystander has none.
    targets: Vec<Service>,
    pub initiator: Probe,
    pub site: SecondSite,
}

impl Services {
    pub fn start(options: &FaultOptions, cluster: &Cluster, network: Option<&Network>) -> Result<Services> {
        let (mut targets, mut portals) = (Vec::new(), Vec::new());
        for index in 0..options.bystander_node() {
            let node = node_name(index);
            let host = network.and_then(|network| network.address_of(&node)).unwrap_or("127.0.0.1".into());
            let portal = format!("{host}:{}", options.place.base_port + FIRST_TARGET_PORT + index as u16);
            // A target shares the fate of its node's links.
            let mut command = match network {
                Some(network) => network.enter(&node, built(), cluster.dir()),
                None => levee(built(), cluster.dir()),
            };
            command.arg("--dir").arg(cluster.dir()).args(["target", "--node", &node, "--listen", &portal]);
            targets.push(Service::start(&mut command, &cluster.dir().join(format!("log/target-{node}.log")))?);
            portals.push(portal);
        }
        cluster.create_volume(VOLUME, AREA)?;
        let login: Login = serde_json::from_value(cluster.levee(&["volume", "allow", VOLUME, INITIATOR])?)?;
        let initiator = Probe::start(VOLUME, Initiator::new(login, portals, options.stall_limit))?;
        Ok(Services { targets, initiator, site: SecondSite::start(options, cluster)? })
    }

    /// The target that serves the volume, and its node.
    pub fn serving_target(&self, cluster: &Cluster) -> Result<(String, &Service)> {
        let volume = cluster.volume(VOLUME)?;
        let index = (0..self.targets.len()).find(|index| volume["attachment"]["node_name"] == node_name(*index));
        let index = index.with_context(|| format!("no target serves the volume: {}", volume["attachment"]))?;
        Ok((node_name(index), &self.targets[index]))
    }

    /// No fault kills a service.
    pub fn check_alive(&self) -> Result<()> {
        self.targets.iter().chain(&self.site.replicators).try_for_each(Service::check_alive)
    }

    pub fn finish(self, options: &FaultOptions, cluster: &Cluster) -> Result<()> {
        self.initiator.finish()?;
        self.site.finish(options, cluster).context("at the second site")
    }
}
