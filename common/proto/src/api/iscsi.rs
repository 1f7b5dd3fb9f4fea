//! Volumes that are served over iSCSI: who may log in, persistent reservations, and the requests of targets.

use super::identity::unit_number;
use crate::ids::VolumeId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;
use utoipa::ToSchema;
use uuid::Uuid;

/// Initiators of a shared volume.
pub const MAX_INITIATORS: usize = 16;
/// Reservation keys of a volume: each path of each initiator has its own.
pub const MAX_REGISTRATIONS: usize = 64;
/// Bytes of an iSCSI name, as in RFC 7143.
pub const MAX_ISCSI_NAME: usize = 223;
/// Bytes of a CHAP secret. The RFC demands 96 bits.
pub const SECRET_LENGTHS: RangeInclusive<usize> = 12..=128;
/// Addresses of one target.
pub const MAX_TARGET_ADDRESSES: usize = 4;
/// Portals that a volume lists.
pub const MAX_LISTED_PORTALS: usize = 16;

const TARGET_PREFIX: &str = "iqn.2026-12.levee:";

/// The name of a volume's target. It stays the same on all nodes, and when the volume is renamed.
pub fn target_name(cluster: Uuid, volume: VolumeId) -> String {
    format!("{TARGET_PREFIX}{:032x}", unit_number(cluster, volume))
}

/// Checks an initiator's name, and returns it in lower case.
pub fn initiator_name(name: &str) -> Result<String, String> {
    let name = name.to_ascii_lowercase();
    let rest = ["iqn.", "eui.", "naa."].into_iter().find_map(|prefix| name.strip_prefix(prefix));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".:-_".contains(&byte);
    if name.len() <= MAX_ISCSI_NAME && rest.is_some_and(|rest| !rest.is_empty() && rest.bytes().all(is_allowed)) {
        return Ok(name);
    }
    Err(format!(
        "an initiator's name begins with `iqn.`, `eui.` or `naa.`, and has at most {MAX_ISCSI_NAME} letters, digits \
         and `.:-_`, as in iqn.2026-01.com.example:db1"
    ))
}

/// A CHAP secret: 12 to 128 printable ASCII characters, without spaces.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct ChapSecret(pub String);

impl ChapSecret {
    pub fn check(&self) -> Result<(), String> {
        if SECRET_LENGTHS.contains(&self.0.len()) && self.0.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Ok(());
        }
        let (least, most) = SECRET_LENGTHS.into_inner();
        Err(format!("a secret has {least} to {most} printable ASCII characters, without spaces"))
    }
}

impl fmt::Debug for ChapSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// How a volume is served over iSCSI.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IscsiInfo {
    /// The iSCSI name of its target. The volume is LUN 0.
    pub target: String,
    /// Addresses of up to 16 targets. Each of them accepts a login, or redirects it.
    pub portals: Vec<String>,
    /// It may have up to 16 initiators instead of one.
    pub shared: bool,
    pub initiators: Vec<InitiatorInfo>,
    pub reservations: Reservations,
    /// The volume's attachment belongs to a target.
    pub served: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InitiatorInfo {
    pub name: String,
    /// As in [`AllowInitiator`].
    pub by_name: bool,
}

/// Lets an initiator log in, or changes its settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AllowInitiator {
    /// If absent, a new initiator gets a random secret, and a known one keeps its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<ChapSecret>,
    /// All its sessions count as one, so that its reservations survive a reconnect or a migration of QEMU. Only its
    /// newest session can write, so this is not for multipath. If absent, a known initiator keeps its setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_name: Option<bool>,
}

/// All that an initiator needs to log in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IscsiLogin {
    pub target: String,
    /// As in [`IscsiInfo`].
    pub portals: Vec<String>,
    pub initiator: String,
    pub secret: ChapSecret,
    pub by_name: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetSharing {
    /// Whether the volume may have several initiators.
    pub shared: bool,
}

/// The SCSI-3 persistent reservations of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reservations {
    /// Counts all changes.
    pub revision: u64,
    /// Counts changes of registrations, as SCSI reports it.
    pub generation: u32,
    pub registrations: Vec<KeyRegistration>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reservation: Option<ReservationType>,
    /// An initiator has asked for persistence through power loss. Levee keeps the table either way.
    #[serde(default)]
    pub persist: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyRegistration {
    pub initiator: String,
    /// The session id (ISID) in hexadecimal. Absent if the initiator is known by its name alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isid: Option<String>,
    /// 16 hexadecimal digits.
    pub key: String,
    /// It holds the reservation, alone or with all others.
    pub holder: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ReservationType {
    WriteExclusive,
    ExclusiveAccess,
    WriteExclusiveRegistrantsOnly,
    ExclusiveAccessRegistrantsOnly,
    WriteExclusiveAllRegistrants,
    ExclusiveAccessAllRegistrants,
}

impl ReservationType {
    pub fn is_held_by_all(self) -> bool {
        matches!(self, Self::WriteExclusiveAllRegistrants | Self::ExclusiveAccessAllRegistrants)
    }

    pub fn text(self) -> &'static str {
        match self {
            Self::WriteExclusive => "write exclusive",
            Self::ExclusiveAccess => "exclusive access",
            Self::WriteExclusiveRegistrantsOnly => "write exclusive, registrants only",
            Self::ExclusiveAccessRegistrantsOnly => "exclusive access, registrants only",
            Self::WriteExclusiveAllRegistrants => "write exclusive, all registrants",
            Self::ExclusiveAccessAllRegistrants => "exclusive access, all registrants",
        }
    }
}

impl Reservations {
    /// Whether the table is bounded, has no nexus twice, and has the holders that its reservation needs.
    pub fn is_valid(&self) -> bool {
        let all = &self.registrations;
        let is_hex = |text: &str, len| text.len() == len && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let is_well_formed = |(index, one): (usize, &KeyRegistration)| {
            is_hex(&one.key, 16)
                && one.isid.as_ref().is_none_or(|isid| is_hex(isid, 12))
                && initiator_name(&one.initiator).is_ok_and(|name| name == one.initiator)
                && all[..index].iter().all(|other| (&other.initiator, &other.isid) != (&one.initiator, &one.isid))
        };
        let holders = all.iter().filter(|one| one.holder).count();
        let has_holders = match self.reservation {
            None => holders == 0,
            Some(kind) if kind.is_held_by_all() => holders == all.len() && holders > 0,
            Some(_) => holders == 1,
        };
        all.len() <= MAX_REGISTRATIONS && has_holders && all.iter().enumerate().all(is_well_formed)
    }
}

/// Where a node's target listens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetPortal {
    /// `IP:PORT`. Null removes the portal.
    pub address: Option<String>,
    /// Its addresses on up to three further networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_addresses: Vec<String>,
}

/// Names the node whose target is to serve a volume that no target has claimed yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TargetChoice {
    pub node: String,
}

/// How many further sessions a target can take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TargetLoad {
    #[default]
    Low,
    /// It would exceed its limit if one more volume came, and each had a session for every portal.
    High,
    Full,
}

/// A target takes a volume as a new user, which fences every earlier target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClaimForTarget {
    pub volume: VolumeId,
    /// Name of the target's node.
    pub node: String,
    /// The attachment of an earlier target, if the volume has one. The claim is refused if that has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<u64>,
}

/// A target detaches a volume, unless another user has it by now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseFromTarget {
    pub tenure: u64,
}

/// Replaces the table by its next revision. It may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetReservations {
    /// Of the target's attachment.
    pub tenure: u64,
    pub reservations: Reservations,
}

/// What the target of a node has to know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TargetDirectory {
    /// Changes whenever `volumes` does.
    pub tag: String,
    /// Absent if the caller has named the current tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<Vec<ExportedVolume>>,
    pub portals: Vec<Portal>,
    /// The volumes that a target has attached to this node.
    pub served: Vec<ServedVolume>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
pub struct ExportedVolume {
    pub id: VolumeId,
    pub name: String,
    pub target: String,
    pub initiators: Vec<InitiatorAccess>,
    /// Name of the node whose target has claimed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<super::DiskIdentity>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
pub struct InitiatorAccess {
    pub name: String,
    pub secret: ChapSecret,
    pub by_name: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Portal {
    /// Name of the node.
    pub node: String,
    pub address: String,
    /// The node counts as down, or cannot connect to most others.
    pub down: bool,
    /// The node and its target are up, and may serve further volumes.
    pub takes_volumes: bool,
    /// The target does not report: it is dead, hangs, is cut off, or its token is refused.
    #[serde(default)]
    pub silent: bool,
    /// As in [`SetPortal`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_addresses: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<TargetLoad>,
}

impl Portal {
    pub fn addresses(&self) -> impl Iterator<Item = &String> {
        [&self.address].into_iter().chain(&self.other_addresses)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServedVolume {
    pub id: VolumeId,
    pub tenure: u64,
}
