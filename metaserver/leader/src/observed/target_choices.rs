//! Which iSCSI target is about to claim a volume.
//!
//! A target claims a volume only after the initiator has authenticated, but libiscsi follows a redirect only before
//! that. So targets that get first logins at the same time must agree earlier.

use crate::Moment;
use levee_proto::{NodeId, VolumeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A login that fails leaves its choice behind for so long.
const LIFETIME: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub struct TargetChoices(BTreeMap<VolumeId, (NodeId, Moment)>);

impl TargetChoices {
    /// Returns the node that was proposed first.
    pub fn choose(&mut self, volume: VolumeId, proposed: NodeId, now: Moment) -> NodeId {
        self.0.retain(|_, (_, since)| now.saturating_duration_since(*since) < LIFETIME);
        self.0.entry(volume).or_insert((proposed, now)).0
    }

    pub fn forget(&mut self, volume: VolumeId) {
        self.0.remove(&volume);
    }
}
