//! What a backup is of, and the maps that it consists of.

use crate::document::Versions;
use crate::hash::Hash;
use anyhow::Result;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

/// Version of a manifest, and of the maps and data objects that it refers to.
pub(crate) const FORMAT: u32 = 2;
pub(crate) const VERSIONS: Versions = Versions { newest: FORMAT, checked_from: 2 };

/// The disk of a backup: a snapshot of a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// The cluster, the volume's number in it, and the version that the snapshot froze.
    pub cluster: Uuid,
    pub volume: u64,
    pub version: u64,
    /// Bytes.
    pub size: u64,
    /// When the snapshot was taken, milliseconds since 1970.
    pub created_ms: u64,
    /// The volume was encrypted, and so are those that are restored from the backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub encrypted: bool,
    /// Absent in the backups of 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_uuid: Option<Uuid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_uuid: Option<Uuid>,
}

impl Disk {
    /// Names do not count: they can be changed and used again.
    pub fn is_of_same_volume(&self, other: &Disk) -> bool {
        (self.cluster, self.volume) == (other.cluster, other.volume)
    }
}

/// Whose retention rules apply to a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Owner {
    /// `levee backup run VOLUME`.
    Run,
    Schedule(String),
}

/// A complete backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// `VOLUME@SNAPSHOT`.
    pub name: String,
    pub disk: Disk,
    /// The backup since which changes were read; none: everything was.
    pub since: Option<String>,
    /// Bytes that were read.
    pub read: u64,
    /// Bytes that came to the repository, compressed.
    pub added: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// Those of the volume and its project, which the command line defines. Null in the backups of 0.2.0.
    #[serde(default, skip_serializing_if = "serde_json::Value::is_null")]
    pub settings: serde_json::Value,
    /// By GiB of the disk; what has none is zero.
    pub(crate) maps: BTreeMap<u64, Hash>,
}

impl Backup {
    /// Names what it holds, in hexadecimal digits: backups with the same name of it hold the same.
    pub fn content(&self) -> Result<String> {
        Ok(Hash::of(&serde_json::to_vec(&(self.disk.size, &self.maps))?).to_string())
    }
}
