//! Volume types, and the I/O settings of projects and volumes.

use crate::limits::{BANDWIDTH_RANGE, IOPS_RANGE};
use levee_proto::api::{ColdPolicy, IoPolicy, IoRates, ProjectQos, StorageSettings, VolumeQos};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QosTables {
    pub types: BTreeMap<String, IoPolicy>,
    /// Of the types that set a class or copies.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub storage: BTreeMap<String, StorageSettings>,
    /// Of the types that have a cold policy.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cold: BTreeMap<String, ColdPolicy>,
    /// Only projects that have a setting are listed.
    pub projects: BTreeMap<String, ProjectQos>,
}

impl QosTables {
    pub fn is_empty(&self) -> bool {
        self.types.is_empty() && self.projects.is_empty()
    }
}

/// What was chosen for one volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QosChoice {
    pub volume_type: Option<String>,
    /// These limits hold in addition to those of the type.
    pub own: IoPolicy,
}

impl QosChoice {
    /// As a volume's record stores it.
    pub(crate) fn stored(self) -> Option<Box<QosChoice>> {
        (self != QosChoice::default()).then(|| Box::new(self))
    }
}

impl QosTables {
    /// The class and copies that a type sets.
    pub fn storage_of(&self, volume_type: Option<&str>) -> StorageSettings {
        volume_type.and_then(|name| self.storage.get(name)).copied().unwrap_or_default()
    }

    /// The limits of a volume of `size` bytes, without those of its project.
    pub fn resolve(&self, choice: Option<&QosChoice>, size: u64) -> VolumeQos {
        let QosChoice { volume_type, own } = choice.cloned().unwrap_or_default();
        let of_type = volume_type.as_ref().and_then(|name| self.types.get(name)).copied().unwrap_or_default();
        let (limits, burst) = (rates(&own, size).lower(&rates(&of_type, size)), own.burst.or(of_type.burst));
        VolumeQos { volume_type, limits, burst, weight: own.weight.or(of_type.weight), ..VolumeQos::default() }
    }

    /// The requests per second that such a volume may sustain; none if there is no bound.
    pub fn promised_iops(&self, choice: Option<&QosChoice>, size: u64) -> Option<u64> {
        let limits = self.resolve(Some(choice?), size).limits;
        limits
            .read_iops
            .zip(limits.write_iops)
            .map(|(reads, writes)| reads + writes)
            .into_iter()
            .chain(limits.iops)
            .min()
    }
}

fn rates(policy: &IoPolicy, size: u64) -> IoRates {
    let scaled =
        |per_gib: Option<u64>, (least, most)| Some(per_gib?.saturating_mul(size.div_ceil(1 << 30)).clamp(least, most));
    let (iops, bandwidth) =
        (scaled(policy.iops_per_gib, IOPS_RANGE), scaled(policy.bandwidth_per_gib, BANDWIDTH_RANGE));
    policy.limits.lower(&IoRates { iops, bandwidth, ..IoRates::default() })
}
