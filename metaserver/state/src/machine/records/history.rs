//! The records of a volume's versions: its snapshots, what its head does not see, and what its gateway still has to do
//! about them. Most volumes have none of it, and pay nothing for it.

use levee_proto::api::{ImageInfo, RestoreSource, SnapshotState};
use levee_proto::{Epoch, Version, View, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// What became of a volume's versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// Moves whenever something else that the gateway follows does.
    pub number: u64,
    /// What the head does not see, as in [`View::hidden`].
    pub hidden: Vec<(Version, Version)>,
    /// Hidden ranges of which no copy has entries: see [`crate::snapshots::hidden`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub empty: BTreeSet<(Version, Version)>,
    /// By the version that each freezes.
    pub snapshots: BTreeMap<Version, Snapshot>,
    /// Every chunk has enough replicas that hold all up to here for ever.
    pub sealed: Version,
    /// The number from which on there is something to drop; none once the gateway has dropped it.
    pub prune: Option<u64>,
    /// What ancestors have, or the backup, is being copied into the volume.
    pub flatten: bool,
    /// The number from which on all chunks are to be packed; none once the gateway has done so.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pack: Option<u64>,
    /// The backup that it holds, or will: see [`crate::volumes::restore`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<Box<RestoreSource>>,
    /// Deleted, and kept for clones of its snapshots.
    pub deleted: bool,
    /// The snapshot that it mirrors: see [`crate::snapshots::mirrors`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirror: Option<Parent>,
    /// The group in which a snapshot is being taken.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<Grouped>,
}

/// A volume's part in a group of snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grouped {
    pub group: u64,
    /// That its snapshot freezes.
    pub version: Version,
}

/// For volumes without.
pub(crate) static NO_HISTORY: History = History {
    number: 0,
    hidden: Vec::new(),
    empty: BTreeSet::new(),
    snapshots: BTreeMap::new(),
    sealed: Version(0),
    prune: None,
    flatten: false,
    pack: None,
    restore: None,
    deleted: false,
    mirror: None,
    group: None,
};

/// A frozen version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub name: String,
    /// What it does not see, as in [`View::hidden`].
    #[serde(default)]
    pub hidden: Vec<(Version, Version)>,
    /// The volume's size, bytes.
    pub size: u64,
    pub state: SnapshotState,
    pub created_ms: u64,
    /// Volumes whose parent it is.
    pub children: u64,
    /// The volume that serves it for reading, while it is attached.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reader: Option<VolumeId>,
    /// Volumes that hold all that it shows once more.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<VolumeId>,
    /// What it was made of, if it is an image.
    #[serde(default)]
    pub image: Option<Box<ImageInfo>>,
    /// Keys and values chosen by the user.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Deletion is refused while this is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protected: bool,
    /// See [`levee_proto::api::SnapshotInfo::content`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content: Option<Uuid>,
    /// Part of a recovery point, which users neither see nor change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_point: bool,
}

/// The snapshot that a volume continues from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Parent {
    pub volume: VolumeId,
    pub version: Version,
}

impl Snapshot {
    /// One that hides nothing, and that nobody uses.
    pub(crate) fn new(name: String, size: u64, state: SnapshotState, created_ms: u64) -> Snapshot {
        Snapshot {
            name,
            hidden: Vec::new(),
            size,
            state,
            created_ms,
            children: 0,
            reader: None,
            mirrors: Vec::new(),
            labels: BTreeMap::new(),
            protected: false,
            content: None,
            is_point: false,
            image: None,
        }
    }

    pub fn view(&self, version: Version) -> View {
        View { version, hidden: self.hidden.clone().into() }
    }
}

impl History {
    /// Whether it is a backup of which not everything is there, on enough copies.
    pub fn is_restoring(&self) -> bool {
        self.restore.is_some() && self.sealed < Version::FIRST
    }

    /// The highest version that a snapshot which is not complete freezes.
    pub fn pending(&self) -> Option<Version> {
        if self.is_restoring() {
            return (!self.flatten).then_some(Version::FIRST);
        }
        let pending = |snapshot: &Snapshot| snapshot.state == SnapshotState::Pending;
        self.snapshots.iter().rev().find(|(_, s)| pending(s)).map(|(version, _)| *version)
    }

    /// Whether a gateway has something to do that nobody waits for in front of a screen.
    pub fn has_chores(&self) -> bool {
        self.prune.is_some() || self.flatten || self.pack.is_some() || self.pending().is_some()
    }

    /// The number of snapshots that users see.
    pub fn listed_snapshots(&self) -> u32 {
        self.snapshots.values().filter(|snapshot| !snapshot.is_point).count() as u32
    }

    pub fn named(&self, name: &str) -> Option<(Version, &Snapshot)> {
        self.snapshots.iter().find(|(_, s)| s.name == name).map(|(version, s)| (*version, s))
    }

    /// Completes the snapshots up to `version`, but for one that others of its group are not ready for.
    pub fn seal(&mut self, version: Version) {
        self.sealed = self.sealed.max(version);
        let waits = self.group.map(|g| g.version);
        for (at, snapshot) in self.snapshots.range_mut(..=version) {
            if snapshot.state == SnapshotState::Pending && waits != Some(*at) {
                snapshot.state = SnapshotState::Done;
            }
        }
    }
}

/// A group of snapshots that is not complete: see `snapshots/groups.rs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    pub members: BTreeMap<VolumeId, Member>,
}

/// A volume of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// That is frozen.
    pub version: Version,
    /// Of the gateway that cuts it; none until one is known.
    pub epoch: Option<Epoch>,
    pub stage: Stage,
}

/// How far one volume has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// It may still be written at the frozen version.
    Asked,
    /// What is written is newer, and is not answered.
    Moved,
    /// Enough copies hold what is frozen.
    Sealed,
}

impl Group {
    pub(crate) fn has_come_to(&self, stage: Stage) -> bool {
        self.members.values().all(|m| m.stage >= stage)
    }
}
