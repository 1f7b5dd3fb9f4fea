//! Replication groups: see [`crate::replication`].

use levee_proto::api::{MissingVolume, ReplicationSettings, SiteRole, TransferPlan, VerificationCursor};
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
    /// Both sites knew version 2 of the protocol at the last contact.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_protocol_2: bool,
    /// The other site's highest term that this site's last promotion has replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_term: Option<u64>,
    /// The term of the other site, if both were promoted independently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rival_term: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<MissingVolume>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verification {
    pub started_ms: u64,
    /// Absent at the end. Members are visited in the order of their keys.
    pub next: Option<VerificationCursor>,
    pub differing_bytes: BTreeMap<Uuid, u64>,
    pub problem: Option<String>,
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
    /// The sizes at the primary of the volumes that are larger here.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub smaller: BTreeMap<Uuid, u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicatorSession {
    pub id: u64,
    pub node: NodeId,
    /// Of the last step.
    pub serial: u64,
    pub renewed_ms: u64,
    /// How often a demoted site has confirmed its final point in this session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmations: Option<u64>,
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
            has_protocol_2: false,
            replaced_term: None,
            rival_term: None,
            missing: Vec::new(),
            verification: None,
        }
    }

    pub fn volumes(&self) -> Vec<VolumeId> {
        self.members.values().map(|member| member.volume).collect()
    }

    pub fn keyed_volumes(&self) -> Vec<(Uuid, VolumeId)> {
        self.members.iter().map(|(key, member)| (*key, member.volume)).collect()
    }

    /// The point with this id, unless it is in doubt.
    pub fn point(&self, id: Uuid) -> Option<&Point> {
        self.points.iter().find(|point| point.id == id && !point.is_doubtful)
    }

    pub fn is_own_term(&self, term: u64) -> bool {
        (term % 2 == 1) == self.is_origin
    }

    /// Begins a term of this site above all that it knows of.
    pub fn raise_term(&mut self, records_replaced: bool) {
        let rival = self.rival_term.take();
        let replaced = Some(self.term).filter(|term| !self.is_own_term(*term)).max(rival).max(self.replaced_term);
        let known = self.term.max(rival.unwrap_or(0));
        self.term = known + if self.is_own_term(known) { 2 } else { 1 };
        self.replaced_term = records_replaced.then_some(replaced.unwrap_or(0));
    }

    pub fn is_contested(&self) -> bool {
        self.role.sends() && self.rival_term.is_some()
    }
}
