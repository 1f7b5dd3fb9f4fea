//! A gateway as its guest sees it.

use crate::gateway::SimGateway;
use crate::meta::Meta;
use crate::process::{Process, SimAdmission};
use levee_core::control::Writers;
use levee_core::reached;
use levee_proto::api::Claim;
use levee_proto::{Epoch, VolumeId};
use levee_testing::TestRuntime;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// What serves the guest.
pub struct Device {
    pub process: Rc<Process>,
    pub gateway: SimGateway,
    pub epoch: Epoch,
    pub admission: SimAdmission,
    pub writers: Rc<Writers<TestRuntime>>,
    /// The front ends that have been connected to it.
    pub users: RefCell<BTreeSet<u64>>,
}

impl Device {
    /// Whether a request goes to the gateway; an error if one does that must not.
    pub async fn admit(&self, meta: &Meta, volume: VolumeId, modifies: bool) -> Result<bool, &'static str> {
        let was_stale = !self.admission.is_free() && meta.epoch(volume) > self.epoch.0;
        if self.admission.admit(if modifies { Claim::Write } else { Claim::Read }).await.is_err() {
            return Ok(false);
        }
        let target = meta.state().volume(volume).and_then(|it| Some(it.migration.as_ref()?.target.node));
        let is_target = target == Some(self.process.node);
        let is_opened = meta.state().grant(self.process.node, volume).is_some_and(|it| it.epoch == self.epoch);
        if modifies && is_target && is_opened {
            return Err("the target writes while the source can still take the volume back");
        }
        if !self.admission.is_free() {
            reached!("migration: a borrowed volume was read");
            if was_stale && !self.is_over() {
                return Err("the target reads through a gateway that was replaced before the request");
            }
        }
        Ok(true)
    }

    /// Whether every copy of the volume is up to date, as far as it knows.
    pub fn is_whole(&self) -> bool {
        let health = self.gateway.health();
        !self.is_over() && health.degraded + health.waiting == 0
    }

    /// Whether it can do nothing any more.
    pub fn is_over(&self) -> bool {
        !self.process.rt.is_alive() || self.gateway.stopped().is_some()
    }
}
