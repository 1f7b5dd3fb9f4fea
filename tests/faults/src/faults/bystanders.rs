//! The loads that have to go on during a fault: one at a socket on the last node, and one over iSCSI.

use std::time::Duration;

use anyhow::{Result, ensure};
use levee_harness::cluster::Cluster;
use levee_harness::torture::millis;
use serde::Serialize;

use super::FaultOptions;
use super::inject::node_name;
use super::probe::{AREA, Probe, Socket};
use super::schedule::{Fault, Outage, Plan};
use super::services::Services;

const VOLUME: &str = "bystander";
/// An initiator first has to notice that its target is gone, and others that they may take over.
const PATH_CHANGE: Duration = Duration::from_secs(20);

/// The longest pauses of a round, in milliseconds.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Pauses {
    pub bystander_ms: f64,
    /// In runs with outages.
    pub iscsi_ms: Option<f64>,
}

pub struct Bystanders<'s> {
    own: Probe,
    iscsi: Option<&'s Probe>,
    limit: Duration,
}

impl<'s> Bystanders<'s> {
    pub fn start(options: &FaultOptions, cluster: &Cluster, services: Option<&'s Services>) -> Result<Bystanders<'s>> {
        cluster.create_volume(VOLUME, AREA)?;
        let attached = cluster.attach_at(VOLUME, &node_name(options.bystander_node()))?;
        let own = Probe::start(VOLUME, Socket::connect(&attached.socket, options.stall_limit)?)?;
        Ok(Bystanders { own, iscsi: services.map(|services| &services.initiator), limit: options.bystander_limit })
    }

    pub fn names(&self) -> impl Iterator<Item = String> {
        [&self.own].into_iter().chain(self.iscsi).map(|probe| probe.name.into())
    }

    /// The pauses since the last call. It waits until both loads go on.
    pub fn take_pauses(&self) -> Result<Pauses> {
        let iscsi = self.iscsi.map(Probe::take_pause).transpose()?;
        Ok(Pauses { bystander_ms: millis(self.own.take_pause()?), iscsi_ms: iscsi.map(millis) })
    }

    /// Fails if a load has waited for a part that it does not need.
    pub fn check(&self, plan: &Plan, pauses: Pauses) -> Result<()> {
        if !plan.spares_bystanders() {
            return Ok(());
        }
        let (limit, pause) = (millis(self.limit), pauses.bystander_ms);
        ensure!(pause <= limit, "the bystander paused for {pause:.0} ms, more than {limit:.0}");
        let may_change_paths = |(_, fault): &(_, Fault)| {
            let Fault::Outage { outage, .. } = fault else { return false };
            matches!(outage, Outage::FrozenNode { .. } | Outage::FrozenTarget | Outage::OneWay { .. })
        };
        let limit = limit + if plan.faults.iter().any(may_change_paths) { millis(PATH_CHANGE) } else { 0.0 };
        let pause = pauses.iscsi_ms.unwrap_or_default();
        ensure!(pause <= limit, "the iSCSI initiator paused for {pause:.0} ms, more than {limit:.0}");
        Ok(())
    }

    pub fn finish(self) -> Result<()> {
        self.own.finish()
    }
}
