//! What `levee replicator` asks of its own cluster.
//!
//! | method and path | request | response |
//! | --- | --- | --- |
//! | `GET /v1/replicator/work?after=REV&wait_ms=N` | | [`ReplicatorWork`] |
//! | `POST /v1/replicator/steps` | [`ReplicatorRequest`] | [`GroupProgress`] |
//!
//! A replicator works on a group in a *session*. A group has at most one at each site, and a new one fences the old.

use super::qos::IoPolicy;
use super::replication::{MissingVolume, ReplicationSettings, SiteRole};
use super::topology::DiskClass;
use crate::ids::Version;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;
use uuid::Uuid;

/// Recovery points of a group at one site. Usually there are one or two.
pub const MAX_POINTS: usize = 32;
/// A session that was not renewed for this long is ended, and another replicator may take over.
pub const SESSION_LEASE_MS: u64 = 30_000;
pub const REPLICATOR_STEPS: &str = "/v1/replicator/steps";

/// The groups that this site sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicatorWork {
    pub revision: u64,
    pub groups: Vec<SentGroup>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SentGroup {
    pub id: Uuid,
    pub name: String,
    /// Changes when a cycle is due at once.
    pub revision: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicatorRequest {
    pub group: Uuid,
    /// 0 for the steps that begin a session.
    pub session: u64,
    /// Grows within a session, so that a repeated or delayed request has no effect.
    pub serial: u64,
    pub step: ReplicatorStep,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum ReplicatorStep {
    /// Begins a session that sends.
    Claim {
        node: String,
    },
    /// Records the other site's greeting, and begins a session that receives if this site is its standby.
    Accept {
        node: String,
        greeting: Greeting,
    },
    /// Changes nothing.
    Look,
    Renew,
    Release {
        problem: Option<String>,
    },
    /// Records the other site's response to a greeting.
    Heard {
        peer: SiteState,
    },
    /// Gives every volume a gateway.
    Open,
    /// Takes a recovery point.
    Take,
    /// Attaches the snapshots of these volumes in a point, instead of any others.
    Read {
        point: Uuid,
        keys: Vec<Uuid>,
    },
    /// Drops a point that cannot be read and was never delivered.
    Discard {
        point: Uuid,
    },
    /// Both sites have the point, so older ones are dropped.
    Delivered {
        point: Uuid,
        sent_bytes: u64,
    },
    /// Nothing was written between the delivered point and this time.
    Confirm {
        point: Uuid,
        at_ms: u64,
        settings: Option<ReplicationSettings>,
    },
    /// Creates or enlarges a volume of the standby.
    Adopt {
        volume: OfferedVolume,
        copies: Option<u8>,
    },
    /// Makes a volume of the standby an ordinary one.
    Dismiss {
        key: Uuid,
    },
    /// Begins or resumes a transfer.
    Begin {
        offer: Offer,
    },
    /// A volume has durably received everything below this offset.
    Advance {
        key: Uuid,
        complete: u64,
    },
    /// Ends the transfer, and takes its point.
    Commit {
        at_ms: u64,
    },
    /// These volumes, and no others, could not be created at the standby.
    Missing {
        volumes: Vec<MissingVolume>,
    },
    /// Continues the verification from `from`, unless it is elsewhere by now.
    Compared {
        from: VerificationCursor,
        /// Absent if the volume is finished.
        to: Option<u64>,
        differing_bytes: u64,
        problem: Option<String>,
    },
    /// Ends a transfer that does not fit, and frees what it has written.
    Abandon,
}

/// Where a verification continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VerificationCursor {
    pub key: Uuid,
    pub offset: u64,
}

/// What one site tells the other about a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteState {
    pub role: SiteRole,
    pub term: u64,
    /// The group was created at this site, whose terms are the odd ones.
    pub is_origin: bool,
    pub is_suspended: bool,
    /// The complete points on which a transfer can build, oldest first.
    pub points: Vec<Uuid>,
    /// The point of an unfinished transfer.
    pub receiving: Option<Uuid>,
    /// The version of the protocol. It is absent if the site's meta servers or its replicator know only version 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<u32>,
    /// The other site's highest term that this site's last promotion has replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_term: Option<u64>,
}

impl SiteState {
    pub fn has_protocol_2(&self) -> bool {
        self.protocol >= Some(2)
    }
}

/// The first message of a site that sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Greeting {
    pub group: Uuid,
    pub name: String,
    pub settings: ReplicationSettings,
    /// Where the sender's site accepts connections.
    pub addresses: Vec<String>,
    /// The sites have had no contact yet, so the receiver may create the group.
    pub is_new: bool,
    pub state: SiteState,
}

/// A point that the primary is about to send.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Offer {
    pub point: Uuid,
    pub term: u64,
    pub is_final: bool,
    /// The point that both sites have.
    pub base: Option<Uuid>,
    pub volumes: Vec<OfferedVolume>,
    /// The keys of the volumes that the sender's base includes.
    pub in_base: Vec<Uuid>,
    pub settings: ReplicationSettings,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OfferedVolume {
    /// Identifies the volume at both sites.
    pub key: Uuid,
    pub name: String,
    pub size: u64,
    pub copies: u8,
    pub min_copies: u8,
    pub encrypted: bool,
    pub protected: bool,
    pub class: Option<DiskClass>,
    pub volume_type: Option<String>,
    pub failover: Option<String>,
    pub qos: IoPolicy,
    pub labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<super::DiskIdentity>,
}

/// What a volume of the standby still needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TransferPlan {
    pub key: Uuid,
    /// It has no base, so it needs all data.
    pub is_full: bool,
    /// Holes below this offset must be sent as zeros, because the volume holds other data there.
    pub zero_to: u64,
    /// Everything below this offset has arrived.
    pub complete: u64,
    /// The volume holds other data, so the sender may compare checksums, and send only what differs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub compares: bool,
}

/// A group as its replicator needs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupProgress {
    pub name: String,
    /// The caller's session; absent if it has ended, or none was begun.
    pub session: Option<u64>,
    pub now_ms: u64,
    pub state: SiteState,
    pub is_new: bool,
    pub peers: Vec<String>,
    pub settings: ReplicationSettings,
    pub volumes: Vec<OfferedVolume>,
    /// Oldest first.
    pub points: Vec<RecoveryPoint>,
    pub delivered: Option<Uuid>,
    /// Of the unfinished transfer.
    pub plans: Vec<TransferPlan>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<MissingVolume>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verifying: Option<VerificationCursor>,
}

/// Snapshots of a group's volumes at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecoveryPoint {
    pub id: Uuid,
    pub term: u64,
    pub is_final: bool,
    pub is_complete: bool,
    /// It has every write that was acknowledged before this time.
    pub current_ms: u64,
    pub snapshots: Vec<PointSnapshot>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PointSnapshot {
    pub key: Uuid,
    pub volume: String,
    pub name: String,
    pub version: Version,
    pub size: u64,
}

impl GroupProgress {
    pub fn point(&self, id: Uuid) -> Option<&RecoveryPoint> {
        self.points.iter().rfind(|point| point.id == id)
    }
}

impl RecoveryPoint {
    pub fn snapshot(&self, key: Uuid) -> Option<&PointSnapshot> {
        self.snapshots.iter().find(|snapshot| snapshot.key == key)
    }
}
