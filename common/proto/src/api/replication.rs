//! Replication groups: volumes that a second cluster follows.
//!
//! | method and path | request | response |
//! | --- | --- | --- |
//! | `POST /v1/replication-groups` | [`CreateReplicationGroup`] | [`ReplicationGroup`] (201) |
//! | `GET /v1/replication-groups?after=&limit=` | | `Page<`[`ReplicationGroup`]`>` |
//! | `GET`, `PATCH /v1/replication-groups/{name}` | [`UpdateReplicationGroup`] | [`ReplicationGroup`] |
//! | `DELETE /v1/replication-groups/{name}?delete_volumes=` | | 204 |
//! | `POST /v1/replication-groups/{name}/demote`, `rejoin`, `sync` | | [`ReplicationGroup`] |
//! | `POST /v1/replication-groups/{name}/verify` | | [`ReplicationGroup`] |
//! | `POST /v1/replication-groups/{name}/adopt`, `resync` | [`GroupVolumes`] | [`ReplicationGroup`] |
//! | `POST /v1/replication-groups/{name}/promote` | [`PromoteGroup`] | [`ReplicationGroup`] |
//! | `POST /v1/replication-groups/{name}/test` | [`TestGroup`] | [`TestVolumes`] |

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;
use uuid::Uuid;

pub const MAX_REPLICATION_GROUPS: usize = 1024;
pub const MAX_GROUP_VOLUMES: usize = 64;
/// Addresses of the other site's replicators.
pub const MAX_PEERS: usize = 8;
pub const MIN_INTERVAL_S: u64 = 5;
pub const DEFAULT_INTERVAL_S: u64 = 30;
pub const MAX_INTERVAL_S: u64 = 86_400;
/// Bytes per second.
pub const MIN_REPLICATION_RATE: u64 = 64 << 10;
/// Begins the subject of a group's events and conditions.
pub const REPLICATION_SUBJECT: &str = "replication/";

/// Begins the name of a recovery point's snapshots.
pub const POINT_PREFIX: &str = "point.";

/// Whether the volume of this name is a snapshot of a recovery point, which a replicator attaches for one cycle.
pub fn is_point_reader(name: &str) -> bool {
    let numbers = name.split_once('@').and_then(|(_, snapshot)| snapshot.strip_prefix(POINT_PREFIX)?.split_once('.'));
    numbers.is_some_and(|(group, point)| [group, point].iter().all(|it| u64::from_str_radix(it, 16).is_ok()))
}

/// What a group is at one site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SiteRole {
    /// Guests use the volumes, and changes go to the other site.
    Primary,
    /// The volumes cannot be attached, and the final recovery point goes to the other site.
    Demoted,
    /// The volumes follow those of the other site.
    Standby,
    /// The other site was promoted by force. Guests continue, but new attachments are refused.
    Superseded,
}

impl SiteRole {
    pub fn name(self) -> &'static str {
        match self {
            SiteRole::Primary => "primary",
            SiteRole::Demoted => "demoted",
            SiteRole::Standby => "standby",
            SiteRole::Superseded => "superseded",
        }
    }

    pub fn sends(self) -> bool {
        matches!(self, SiteRole::Primary | SiteRole::Demoted)
    }
}

/// The standby takes these over from the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ReplicationSettings {
    /// Seconds between recovery points, 5 to 86400.
    pub interval_seconds: u64,
    /// Limit in bytes per second before compression, at least 65536.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<u64>,
    /// Copies of the volumes that the standby creates; absent: as at the primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<u8>,
}

impl Default for ReplicationSettings {
    fn default() -> ReplicationSettings {
        ReplicationSettings { interval_seconds: DEFAULT_INTERVAL_S, rate: None, copies: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreateReplicationGroup {
    pub name: String,
    /// 1 to 64 volumes. The other site creates volumes with the same names.
    pub volumes: Vec<String>,
    /// `HOST:PORT` of the other site's replicators, 1 to 8.
    pub peers: Vec<String>,
    #[serde(default)]
    pub settings: ReplicationSettings,
}

/// Absent fields are unchanged. Only `peers` can be changed at a site that is not the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct UpdateReplicationGroup {
    /// Volumes to add.
    pub add: Vec<String>,
    /// Volumes to remove. They remain at both sites, as ordinary volumes.
    pub remove: Vec<String>,
    pub peers: Option<Vec<String>>,
    pub interval_seconds: Option<u64>,
    /// 0 removes the limit.
    pub rate: Option<u64>,
    pub copies: Option<u8>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PromoteGroup {
    /// Promote without the final recovery point. Later writes of the other site are missing.
    pub force: bool,
    /// Required for a standby whose recovery points are in doubt, and refused otherwise.
    pub content: Option<PromotedContent>,
}

/// What the volumes of a standby show after a salvage or a recovery of its meta servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PromotedContent {
    /// The newest recovery point that the cluster still has.
    Point,
    /// What they hold now, which may be part of a transfer.
    Current,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TestGroup {
    /// The clones are named `VOLUME-SUFFIX`.
    pub suffix: String,
}

/// Clones of a group's newest recovery point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TestVolumes {
    pub volumes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupVolumes {
    /// 1 to 64 names.
    pub volumes: Vec<String>,
}

/// A volume of the primary that the standby could not create. The others are replicated without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissingVolume {
    /// Identifies the volume at both sites.
    pub key: Uuid,
    pub name: String,
    pub encrypted: bool,
    pub reason: String,
}

/// The last comparison of both sites' data by checksums.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupVerification {
    #[serde(rename = "started_at", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub started_ms: u64,
    /// It has not reached the end of the last volume.
    pub is_running: bool,
    /// How many of the volumes' bytes it has covered.
    pub percent: u8,
    /// Bytes that differ, by volume. A resynchronization removes its entry.
    pub differing_bytes: BTreeMap<String, u64>,
    /// Why a volume could not be compared.
    pub problem: Option<String>,
}

/// A replication group as one site knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicationGroup {
    pub name: String,
    /// The same at both sites.
    pub id: Uuid,
    pub role: SiteRole,
    /// The highest term that this site knows. Each promotion raises it.
    pub term: u64,
    pub volumes: Vec<String>,
    pub peers: Vec<String>,
    pub settings: ReplicationSettings,
    /// Milliseconds since the standby's data was current; absent until it has a recovery point.
    pub lag_ms: Option<u64>,
    /// When the standby's data was current, by this site's clock.
    #[serde(default, rename = "current_at", with = "super::rfc3339::option")]
    #[schema(value_type = Option<String>, format = DateTime)]
    pub current_ms: Option<u64>,
    /// The time of this response, by the same clock.
    #[serde(rename = "time", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub now_ms: u64,
    /// The standby has the final recovery point of a demotion, so it can be promoted without loss.
    pub has_final_point: bool,
    /// The lag is too long for the interval, or replication does not start.
    pub is_behind: bool,
    /// Both sites have acted as the primary.
    pub has_two_primaries: bool,
    /// Each site was promoted without knowing of the other's promotion, so both stay primaries until one rejoins.
    #[serde(default)]
    pub is_contested: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<MissingVolume>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<GroupVerification>,
    /// The other site's role at the last contact.
    pub peer_role: Option<SiteRole>,
    /// The node of the replicator that serves the group at this site.
    pub replicator: Option<String>,
    /// Why replication waits for an operator.
    pub suspended: Option<String>,
    /// Why the last attempt failed.
    pub problem: Option<String>,
    /// The name of the snapshots that the last rejoin took.
    pub unshipped: Option<String>,
    /// Bytes of completed transfers that this site has sent, before compression.
    pub sent_bytes: u64,
    /// Human-readable summary of its state.
    pub status: String,
}

/// The group that a volume belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeReplication {
    pub group: String,
    pub role: SiteRole,
}

/// Splits `HOST:PORT`. An IPv6 address is written in brackets, and returned without.
pub fn split_peer(address: &str) -> Option<(&str, u16)> {
    const MAX_HOST: usize = 253;
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse().ok().filter(|number| *number != 0 && port.bytes().all(|b| b.is_ascii_digit()))?;
    if let Some(inner) = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        return inner.parse::<core::net::Ipv6Addr>().is_ok().then_some((inner, port));
    }
    let is_name = host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
    (is_name && (1..=MAX_HOST).contains(&host.len()) && address.len() <= MAX_HOST + 6).then_some((host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_have_a_host_and_a_port() {
        assert_eq!(split_peer("b.example:7470"), Some(("b.example", 7470)));
        assert_eq!(split_peer("[::1]:1"), Some(("::1", 1)));
        for wrong in ["", "a", ":1", "a:", "a:0", "a:+1", "a:65536", "::1:1", "[a]:1", "https://a:1", "a b:1"] {
            assert_eq!(split_peer(wrong), None, "{wrong}");
        }
    }
}
