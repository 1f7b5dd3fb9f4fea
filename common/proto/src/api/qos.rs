//! Limits on the I/O of volumes and projects, and volume types.

use super::storage::StorageSettings;
use crate::ids::VolumeId;
use crate::units::{show_size, show_time};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The number of things that can be limited.
pub const MEASURES: usize = 6;
/// Their names, in the order of every array that has one value for each.
pub const MEASURE_NAMES: [&str; MEASURES] =
    ["iops", "read_iops", "write_iops", "bandwidth", "read_bandwidth", "write_bandwidth"];
/// The weight of a volume that was given none.
pub const DEFAULT_IO_WEIGHT: u32 = 100;

/// What reads or writes count for in each measure.
pub fn io_amounts(is_write: bool, requests: u64, bytes: u64) -> [u64; MEASURES] {
    if is_write { [requests, 0, requests, bytes, 0, bytes] } else { [requests, requests, 0, bytes, bytes, 0] }
}

/// Requests and bytes per second. An absent rate is unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IoRates {
    /// Requests per second, reads and writes together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iops: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_iops: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_iops: Option<u64>,
    /// Bytes per second, reads and writes together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_bandwidth: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_bandwidth: Option<u64>,
}

impl IoRates {
    /// Each limit that is set, with its unit.
    pub fn described(&self) -> Vec<String> {
        let units = [" IOPS", " read IOPS", " write IOPS", "/s", "/s of reads", "/s of writes"];
        let show = |(unit, rate): (&str, Option<u64>)| {
            Some(if unit.ends_with("IOPS") { rate?.to_string() } else { show_size(rate?) } + unit)
        };
        units.into_iter().zip(self.each()).filter_map(show).collect()
    }

    /// `rate` is called with the position of each measure.
    pub fn from_fn(rate: impl FnMut(usize) -> Option<u64>) -> IoRates {
        let [iops, read_iops, write_iops, bandwidth, read_bandwidth, write_bandwidth] = std::array::from_fn(rate);
        IoRates { iops, read_iops, write_iops, bandwidth, read_bandwidth, write_bandwidth }
    }

    pub fn each(&self) -> [Option<u64>; MEASURES] {
        [self.iops, self.read_iops, self.write_iops, self.bandwidth, self.read_bandwidth, self.write_bandwidth]
    }

    pub fn is_unlimited(&self) -> bool {
        *self == IoRates::default()
    }

    /// The lower rate of each measure.
    pub fn lower(&self, other: &IoRates) -> IoRates {
        IoRates::from_fn(|at| self.each()[at].into_iter().chain(other.each()[at]).min())
    }
}

/// How far limits may be exceeded with credit, which is earned by staying below them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Burst {
    /// The peak rate as a percentage of each limit, more than 100.
    pub percent: u32,
    /// How long full credit lasts at the peak rate.
    pub seconds: u32,
}

impl Burst {
    /// The peak rate as a multiple of the limit.
    pub fn factor(self) -> f64 {
        f64::from(self.percent.max(100)) / 100.0
    }

    /// Full credit, in seconds of I/O at the limit.
    pub fn credit(self) -> f64 {
        (self.factor() - 1.0) * f64::from(self.seconds)
    }
}

/// The I/O settings of a volume type or of a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IoPolicy {
    #[serde(default)]
    pub limits: IoRates,
    /// Requests per second for each started GiB of the volume's size, up to `limits.iops`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iops_per_gib: Option<u64>,
    /// Bytes per second for each started GiB of the volume's size, up to `limits.bandwidth`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth_per_gib: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub burst: Option<Burst>,
    /// The volume's part when volumes compete, 1 to 1000; 100 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
}

impl IoPolicy {
    pub fn describe(&self) -> String {
        let mut parts = self.limits.described();
        parts.extend(self.iops_per_gib.map(|rate| format!("{rate} IOPS per GiB")));
        parts.extend(self.bandwidth_per_gib.map(|rate| format!("{}/s per GiB", show_size(rate))));
        if parts.is_empty() {
            parts.push("no limits".into());
        }
        parts.extend(
            self.burst.map(|burst| format!("bursts of {} % for {}", burst.percent, show_time(burst.seconds.into()))),
        );
        parts.extend(self.weight.map(|weight| format!("weight {weight}")));
        parts.join(", ")
    }
}

/// Named settings that volumes can be given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeType {
    pub name: String,
    #[serde(default)]
    pub policy: IoPolicy,
    /// The class and copies of its volumes. They take precedence over those in a request for a new volume.
    #[serde(default, skip_serializing_if = "StorageSettings::is_empty")]
    pub storage: StorageSettings,
    /// The cold policy of those of its volumes that have none of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cold: Option<super::ColdPolicy>,
}

/// Changes the type of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RetypeVolume {
    pub volume_type: String,
    /// A class and copies to set in the same step, as in an update of the volume.
    #[serde(default, skip_serializing_if = "StorageSettings::is_empty")]
    pub storage: StorageSettings,
}

/// The I/O settings of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProjectQos {
    /// Limits on all of its volumes together, on whichever nodes they are.
    #[serde(default)]
    pub limits: IoRates,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub burst: Option<Burst>,
    /// The type of volumes that are created without one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_type: Option<String>,
}

/// What applies to a volume, given its type, its own settings, its size and its project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeQos {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_type: Option<String>,
    #[serde(default)]
    pub limits: IoRates,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub burst: Option<Burst>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// The limits that it shares with the other volumes of its project.
    #[serde(default, skip_serializing_if = "IoRates::is_unlimited")]
    pub project_limits: IoRates,
}

/// How much limits have delayed a volume's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Throttled {
    /// Requests that were delayed since the volume was opened.
    pub requests: u64,
    /// Milliseconds during which at least one was waiting.
    pub total_ms: u64,
    /// The percentage of the last second during which at least one was waiting.
    pub percent: u32,
}

/// What a volume with limits has used lately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IoDemand {
    pub volume: VolumeId,
    /// Per second, in the order of the fields of `IoRates`.
    pub used: [u64; MEASURES],
    /// One bit for each measure in which it has used up its share.
    pub exhausted: u8,
}

/// A volume's part of the limits that it has in common with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IoShare {
    pub volume: VolumeId,
    pub rates: IoRates,
    /// The same without burst or repayment of debt, for as long as no leader answers.
    pub sustained: IoRates,
}
