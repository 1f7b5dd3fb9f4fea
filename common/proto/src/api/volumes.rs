//! Volumes: creating, attaching and opening them.

use super::chunks::ChunkInfo;
use super::encryption::{DataKey, Encryption};
use super::jobs::{JobKind, VolumeJob};
use super::options::VolumeOptions;
use super::problem::{Problem, ProblemKind};
use super::qos::VolumeQos;
use super::report::VolumeReport;
use super::storage::{ClassChoice, StorageProgress, StorageSettings};
use super::topology::DiskClass;
use super::versions::{ParentInfo, ParentName, RestoreSource, VolumeVersions};
use crate::ids::{Epoch, Era, NodeId, Version, VolumeId};
use crate::units::Geometry;
use crate::view::View;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;
use uuid::Uuid;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreateVolume {
    pub name: String,
    /// Bytes: a multiple of 4096, at least 4096.
    pub size: u64,
    /// Copies of every block (R), 1 to 5. The default is 3, or 2 in a cluster with two storage nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<u8>,
    /// Copies that must be durable before a write is acknowledged (m), 1 to `copies`.
    #[serde(default = "default_min_copies")]
    pub min_copies: u8,
    /// Restricts the volume to disks of this class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<DiskClass>,
    #[serde(default, skip_serializing_if = "VolumeOptions::is_default")]
    pub options: VolumeOptions,
}

impl CreateVolume {
    /// A request without a class or options.
    pub fn new(name: impl Into<String>, size: u64, copies: impl Into<Option<u8>>, min_copies: u8) -> CreateVolume {
        let copies = copies.into();
        CreateVolume { name: name.into(), size, copies, min_copies, class: None, options: VolumeOptions::default() }
    }
}

/// The copies of a volume that names none, unless the cluster has two storage nodes.
pub const DEFAULT_COPIES: u8 = 3;

/// The copies of a volume that names none, given the nodes with disks. A single copy is never the default.
pub fn default_copies(storage_nodes: usize) -> u8 {
    if storage_nodes == 2 { 2 } else { DEFAULT_COPIES }
}

fn default_min_copies() -> u8 {
    super::default_min_copies(DEFAULT_COPIES)
}

/// Changes a volume or a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpdateVolume {
    /// Labels to set; null removes a label, and others are unchanged. Keys and values follow the rules for names.
    #[serde(default)]
    pub labels: BTreeMap<String, Option<String>>,
    /// Turns deletion protection on or off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protected: Option<bool>,
    /// Who may take over when its node is down: `any`, `none`, or names of nodes, zones and racks, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<String>,
    /// The disks that the volume may use. Its copies move there in the background.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<ClassChoice>,
    /// Copies of every block, from the volume's `min_copies` to 5. They are added or removed in the background.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<u8>,
    /// Copies that must be durable before a write is acknowledged. Without it, a volume that had a single copy gets 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_copies: Option<u8>,
    /// What guests identify the disk by. The volume must be detached, and have no initiators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Box<super::DiskIdentity>>,
}

impl UpdateVolume {
    pub fn storage(&self) -> StorageSettings {
        StorageSettings { class: self.class, copies: self.copies }
    }
}

/// Renames a volume or a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Rename {
    /// The new name. A volume stays in its project, and a snapshot with its volume.
    pub name: String,
}

/// Where a volume is attached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Attachment {
    pub node: NodeId,
    pub node_name: String,
    pub attachment: u64,
    /// The cluster has attached the volume to repair it; a user's attachment replaces this one.
    #[serde(default)]
    pub repair: bool,
    /// As last reported by the gateway; absent until it did.
    pub report: Option<VolumeReport>,
    /// The first attachment of the same user, if this is a later one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continues: Option<u64>,
    /// The node that it has failed over from, and returns to unless somebody claims it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<String>,
    /// Present if a command has attached the volume for its own work. A user who needs the volume must attach it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub temporary: Option<TemporaryUse>,
}

/// Marks an attachment as belonging to a command, such as a backup, until a user attaches the volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TemporaryUse {
    /// Chosen by the client, which passes it again when it detaches the volume.
    pub owner: Uuid,
    /// The command does not use the socket, so a user may move the volume to another node.
    #[serde(default)]
    pub movable: bool,
}

impl Attachment {
    /// Stays the same for as long as the volume has the same user.
    pub fn tenure(&self) -> u64 {
        self.continues.unwrap_or(self.attachment)
    }
}

/// The user of a volume continues on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResumeVolume {
    /// Name of the node.
    pub node: String,
    /// Of the attachment that the user had: `continues`, or else `attachment`.
    pub tenure: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeInfo {
    pub id: VolumeId,
    pub name: String,
    /// Bytes.
    pub size: u64,
    pub copies: u8,
    pub min_copies: u8,
    /// The newest attachment's epoch; 0 if it was never opened.
    pub epoch: Epoch,
    pub version: Version,
    pub geometry: Geometry,
    /// Chunks that have been allocated.
    pub chunks: u32,
    pub attachment: Option<Attachment>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<Box<super::MigrationInfo>>,
    /// The id of the newest migration, pending or not. Users whose tenure it has ended stop waiting for the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_migration: Option<u64>,
    /// What it was cloned from, unless it was flattened since.
    #[serde(default)]
    pub parent: Option<ParentName>,
    /// How many snapshots it has.
    #[serde(default)]
    pub snapshots: u32,
    /// It is being made independent of its parent.
    #[serde(default)]
    pub flattening: bool,
    /// The repository from which its parent, a backup, is still being restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restoring: Option<String>,
    /// It is a snapshot, attached for reading under the name `VOLUME@NAME`; while it is not attached, its `id` is 0.
    #[serde(default)]
    pub read_only: bool,
    /// The class of disks that the volume is restricted to, if any.
    #[serde(default)]
    pub class: Option<DiskClass>,
    /// Present until all chunks have the `class` and `copies` that were last set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_change: Option<Box<StorageProgress>>,
    /// An import or export that is in progress, or was interrupted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Box<VolumeJob>>,
    /// It is an image: it can be cloned (`NAME@image`), but not written.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub image: bool,
    /// Keys and values chosen by the user.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Absent if it is not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// Human-readable summary of its state, as lists show it.
    #[serde(default)]
    pub status: String,
    /// Deletion is refused while this is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protected: bool,
    /// Its type and its I/O limits, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qos: Option<Box<VolumeQos>>,
    /// Who may take over when its node is down; absent: nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<String>,
    /// How often it was taken from a user whose node was down. Front ends from before the last time are refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seizures: Option<u32>,
    /// The front end that wrote last, if known. Those that were connected before it wrote are refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<super::Writer>,
    /// Absent if no backup was recorded. The cluster does not know whether the repository still has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<Box<super::LastBackup>>,
    /// Present if the volume has a cold policy or packs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cold: Option<Box<super::ColdInfo>>,
    /// Present if the volume belongs to a replication group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replication: Option<Box<super::VolumeReplication>>,
    /// Present if the volume is shared, or has an iSCSI initiator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iscsi: Option<Box<super::IscsiInfo>>,
    /// Absent for a snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Box<super::DiskIdentity>>,
    /// Absent for a volume without chunks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redundancy: Option<super::VolumeRedundancy>,
    /// Only on request (`space=true`), and absent until all its chunks have been measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<Box<super::VolumeSpace>>,
}

impl VolumeInfo {
    /// Whether it has never held anything.
    pub fn is_fresh(&self) -> bool {
        self.chunks == 0 && self.parent.is_none()
    }

    /// The id of an import that is running, or was interrupted.
    pub fn unfinished_import(&self) -> Option<Uuid> {
        self.job.as_ref().filter(|job| job.kind == JobKind::Import).map(|job| job.id)
    }

    /// Fails if an import has begun or ended since the caller saw `expected` as the unfinished one.
    pub fn check_unfinished_import(&self, expected: Option<Uuid>) -> Result<(), Problem> {
        if self.unfinished_import() == expected {
            return Ok(());
        }
        let detail = format!("another command has written to volume '{}' meanwhile", self.name);
        Err(Problem::new(ProblemKind::Conflict, detail))
    }

    /// The command that owns the attachment, if it is a temporary one.
    pub fn attachment_owner(&self) -> Option<Uuid> {
        Some(self.attachment.as_ref()?.temporary?.owner)
    }

    /// Whether a host should freeze its user for this schedule. Commands and snapshots have nothing to freeze.
    pub fn is_frozen_by(&self, schedule: &super::Schedule) -> bool {
        let has_user = self.attachment.as_ref().is_some_and(|it| !it.repair && it.temporary.is_none());
        let is_writable = !self.read_only && !self.labels.contains_key(super::MOUNT_CLONE_LABEL);
        schedule.freeze && has_user && is_writable && schedule.covers(&self.name)
    }

    pub fn is_served_by_target(&self) -> bool {
        self.iscsi.as_ref().is_some_and(|iscsi| iscsi.served)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AttachVolume {
    /// Name of the node; the meta server picks one if absent.
    #[serde(default)]
    pub node: Option<String>,
    /// The id of the job on the volume; required while an import is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Uuid>,
    /// Makes a temporary attachment, unless a user has attached the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub temporary: Option<TemporaryUse>,
    /// The caller attaches the volume for a session, so its request does not count for `unless_kept` of a detach.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub session: bool,
}

impl AttachVolume {
    pub fn to(node: Option<&str>) -> AttachVolume {
        AttachVolume { node: node.map(String::from), ..AttachVolume::default() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpenedVolume {
    pub id: VolumeId,
    pub name: String,
    pub epoch: Epoch,
    /// As in [`VolumeEra`].
    #[serde(default)]
    pub era: Era,
    pub version: Version,
    pub size: u64,
    pub copies: u8,
    pub min_copies: u8,
    pub geometry: Geometry,
    /// The first allocated chunks as of the commit of `epoch`, in index order.
    pub chunks: Vec<ChunkInfo>,
    /// There are others: `GET /v1/maps/{volume}` has those behind the last one.
    #[serde(default)]
    pub more: bool,
    /// Of the head.
    #[serde(default)]
    pub view: View,
    /// Of the snapshots that are to be kept, oldest first.
    #[serde(default)]
    pub snapshots: Vec<View>,
    /// The highest version whose snapshot is complete; 0: none.
    #[serde(default)]
    pub sealed: Version,
    /// What it was cloned from.
    #[serde(default)]
    pub parent: Option<ParentInfo>,
    /// The backup that it is being restored from: what it does not hold is there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Box<RestoreSource>>,
    /// As of the commit of `epoch`; says the same of versions, views and size.
    #[serde(default)]
    pub versions: VolumeVersions,
    /// Present if it or an ancestor is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Box<OpenedEncryption>>,
    /// A snapshot that is attached for reading: all of it is the parent's, and chunks are refused.
    #[serde(default)]
    pub read_only: bool,
    /// As in [`VolumeInfo`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seizures: Option<u32>,
    /// Absent if the meta servers do not record writers yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<super::Writer>,
    /// Present while the volume is being salvaged: the dead disks that the operator has given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub salvage: Option<Vec<crate::ids::DiskId>>,
    /// The volume may have several users, so a gateway that was replaced must not return old data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirm_reads: bool,
    /// The serial number that guests see.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<String>,
    /// The last recorded state in which all copies were complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Box<super::Baseline>>,
}

/// What a gateway has to encrypt and decrypt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpenedEncryption {
    /// Those of the volume and its ancestors that are encrypted.
    pub volumes: Vec<VolumeId>,
    /// Their keys in the same order, which the leader adds after the commit. A gateway that only repairs gets none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<DataKey>,
    /// Why keys are missing although the gateway needs them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl OpenedEncryption {
    pub fn has_keys(&self) -> bool {
        self.keys.len() == self.volumes.len()
    }
}

/// The answer to an open. An encrypted volume has a shape that older daemons cannot parse: they would ignore a new
/// field, and serve the volume without encryption.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum OpenAnswer {
    Plain(OpenedVolume),
    Encrypted { encrypted: OpenedVolume },
}

impl From<OpenedVolume> for OpenAnswer {
    fn from(volume: OpenedVolume) -> OpenAnswer {
        if volume.encryption.is_some() {
            OpenAnswer::Encrypted { encrypted: volume }
        } else {
            OpenAnswer::Plain(volume)
        }
    }
}
