//! Live migration: for a while two nodes have a socket for a volume, and one of them serves it.

use super::Writer;
use crate::ids::{NodeId, VolumeId};
use crate::view::View;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

/// Prepares another node to take an attached volume over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MigrateVolume {
    /// The name of the target.
    pub node: String,
}

/// One of the two nodes of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationSide {
    Source,
    Target,
}

/// Ends a migration. If none is pending, nothing changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EndMigration {
    /// The node that has the volume afterwards.
    pub keep: MigrationSide,
    /// Only the migration with this id is ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<u64>,
}

/// A migration whose target has not taken over yet. The volume is attached to the target while that reads it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MigrationInfo {
    /// Also the id that the target's attachments continue.
    pub id: u64,
    pub source: String,
    /// The id that the source's attachments continue.
    pub source_tenure: u64,
    pub target: String,
    /// The socket on the target, as soon as it accepts connections.
    pub socket: Option<String>,
}

/// A volume for which a node keeps a socket while the other node of its migration serves it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StandbyIntent {
    pub volume: VolumeId,
    pub name: String,
    pub tenure: Tenure,
    /// Bytes.
    pub size: u64,
    pub view: View,
    /// As in [`super::VolumeInfo`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seizures: Option<u32>,
    /// As in [`super::VolumeInfo`]. Absent on the target, whose user starts before the source's has stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<Writer>,
    /// The serial number that guests see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,
}

/// One user's use of a volume, which may last for several attachments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tenure {
    pub id: u64,
    /// The socket has another name, because the usual one was in use on the same host.
    pub second_socket: bool,
}

/// What a node tells the meta servers about the use of a volume. All but `writer` concern a migration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Claim {
    /// This socket accepts connections.
    Listening(String),
    /// A read waits. The target only borrows the volume for it.
    Read,
    /// A modification waits. On the target it ends the migration.
    Write,
    /// A guest has arrived that the source has stopped. This ends the migration.
    Arrival,
    /// A front end is about to write. The node must have the volume already.
    Writer(Writer),
}

/// A node claims a volume. The request may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClaimVolume {
    pub node: NodeId,
    /// Only the node's newest process may ask.
    pub incarnation: Uuid,
    /// The id from the node's intent.
    pub tenure: u64,
    pub claim: Claim,
}

/// How a volume is attached after a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Claimed {
    pub attachment: u64,
    /// Its node may only read, and has to ask again for each request.
    pub borrowed: bool,
}
