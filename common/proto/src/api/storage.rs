//! The storage settings of a volume, its disk class and its number of copies, and their change while it is in use.

use super::DiskClass;
use crate::ids::NodeId;
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// The most copies that a volume can have.
pub const MAX_COPIES: u8 = 5;

/// The `min_copies` of a volume with so many copies, unless another is requested.
pub fn default_min_copies(copies: u8) -> u8 {
    copies.min(2)
}

/// The `min_copies` of a volume that gets `copies` in place of the copies and `min_copies` in `before`. A single copy
/// has left no choice, so its `min_copies` is not inherited.
pub fn inherited_min_copies(before: (u8, u8), copies: u8) -> u8 {
    match before {
        (1, _) => default_min_copies(copies),
        (_, min_copies) => min_copies.min(copies),
    }
}

/// Whether a volume with so many copies goes on with one of them, once the other is recorded as behind.
pub fn is_pair(copies: u8) -> bool {
    copies == 2
}

/// The disks that a volume may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ClassChoice {
    Any,
    Ssd,
    Hdd,
}

impl ClassChoice {
    pub fn of(class: Option<DiskClass>) -> ClassChoice {
        match class {
            None => ClassChoice::Any,
            Some(DiskClass::Ssd) => ClassChoice::Ssd,
            Some(DiskClass::Hdd) => ClassChoice::Hdd,
        }
    }

    /// The class that a volume is restricted to.
    pub fn restriction(self) -> Option<DiskClass> {
        match self {
            ClassChoice::Any => None,
            ClassChoice::Ssd => Some(DiskClass::Ssd),
            ClassChoice::Hdd => Some(DiskClass::Hdd),
        }
    }

    pub fn name(self) -> &'static str {
        self.restriction().map_or("any", DiskClass::name)
    }

    pub fn parse(name: &str) -> Option<ClassChoice> {
        [ClassChoice::Any, ClassChoice::Ssd, ClassChoice::Hdd].into_iter().find(|choice| choice.name() == name)
    }
}

/// A disk class and a number of copies. An absent setting is left to each volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StorageSettings {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<ClassChoice>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<u8>,
}

impl StorageSettings {
    pub fn is_empty(&self) -> bool {
        *self == StorageSettings::default()
    }

    /// These settings, with the absent ones taken from `other`.
    pub fn or(self, other: StorageSettings) -> StorageSettings {
        StorageSettings { class: self.class.or(other.class), copies: self.copies.or(other.copies) }
    }

    /// The class of a volume that has `own` before these settings apply.
    pub fn class_or(&self, own: Option<DiskClass>) -> Option<DiskClass> {
        self.class.map_or(own, ClassChoice::restriction)
    }
}

/// For example "class hdd and 2 copies".
impl fmt::Display for StorageSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = self.class.map(|class| format!("class {}", class.name()));
        let copies = self.copies.map(|copies| crate::units::counted(copies.into(), "copy", "copies"));
        f.write_str(&class.into_iter().chain(copies).collect::<Vec<_>>().join(" and "))
    }
}

/// The progress of a change of class or copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StorageProgress {
    #[serde(rename = "started_at", with = "super::rfc3339")]
    #[schema(value_type = String, format = DateTime)]
    pub started_ms: u64,
    /// Chunks with a copy that is still to be moved, added or removed. Lists omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chunks_left: Option<u32>,
    /// Why the change cannot continue at present.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<String>,
}

/// The failure domains of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeDomains {
    pub node: NodeId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
}
