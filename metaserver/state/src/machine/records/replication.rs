//! Replication groups: see [`crate::replication`].

use levee_proto::api::{ReplicationSettings, SiteRole, TransferPlan};
use levee_proto::{NodeId, Version, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replication {
    /// Grows whenever replicators should look at a group again.
    pub revision: u64,
    pub groups: BTreeMap<Uuid, ReplicatedGroup>,
}

impl Replication {
    pub fn is_unused(&self) -> bool {
        self.revision == 0
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicatedGroup {
    pub name: String,
    pub role: SiteRole,
    /// The highest known one.
    pub term: u64,
    /// Created at this site, which then uses the odd terms. So both sites never lead in the same term.
    pub is_origin: bool,
    pub peers: Vec<String>,
    pub settings: ReplicationSettings,
    /// By the key that both sites use.
    pub members: BTreeMap<Uuid, ReplicatedMember>,
    /// Oldest first.
    pub points: Vec<Point>,
    /// The newest point that the standby is known to have.
    pub delivered: Option<Uuid>,
    /// On a standby: the volumes may differ from the newest point.
    pub is_dirty: bool,
    pub transfer: Option<Transfer>,
    pub session: Option<ReplicatorSession>,
    /// Absent before the first contact.
    pub peer_role: Option<SiteRole>,
    pub suspended: Option<String>,
    pub problem: Option<String>,
    pub unshipped: Option<String>,
    /// When the role last changed.
    pub since_ms: u64,
    pub revision: u64,
    pub sent_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicatedMember {
    pub volume: VolumeId,
    /// Created by a transfer that has not ended, so it holds nothing of value.
    pub is_partial: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Point {
    pub id: Uuid,
    pub term: u64,
    pub is_final: bool,
    /// Its data may have changed, so no transfer builds on it.
    pub is_doubtful: bool,
    /// It has every write that was acknowledged before this time.
    pub current_ms: u64,
    /// The snapshot of each member.
    pub versions: BTreeMap<Uuid, Version>,
}

/// A point that a standby is receiving.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub point: Uuid,
    pub term: u64,
    pub is_final: bool,
    pub base: Option<Uuid>,
    pub plans: Vec<TransferPlan>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicatorSession {
    pub id: u64,
    pub node: NodeId,
    /// Of the last step.
    pub serial: u64,
    pub renewed_ms: u64,
}

impl ReplicatedGroup {
    pub fn new(name: String, role: SiteRole, peers: Vec<String>, settings: ReplicationSettings) -> ReplicatedGroup {
        ReplicatedGroup {
            name,
            role,
            term: 1,
            is_origin: role == SiteRole::Primary,
            peers,
            settings,
            members: BTreeMap::new(),
            points: Vec::new(),
            delivered: None,
            is_dirty: false,
            transfer: None,
            session: None,
            peer_role: None,
            suspended: None,
            problem: None,
            unshipped: None,
            since_ms: 0,
            revision: 0,
            sent_bytes: 0,
        }
    }

    pub fn volumes(&self) -> Vec<VolumeId> {
        self.members.values().map(|member| member.volume).collect()
    }

    /// The point with this id, unless it is in doubt.
    pub fn point(&self, id: Uuid) -> Option<&Point> {
        self.points.iter().find(|point| point.id == id && !point.is_doubtful)
    }

    pub fn next_term(&self) -> u64 {
        self.term + if (self.term % 2 == 1) == self.is_origin { 2 } else { 1 }
    }
}
