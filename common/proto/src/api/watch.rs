//! Following what changes, without asking for everything again and again.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The kinds of objects that can be watched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ThingKind {
    /// Settings of the whole cluster.
    Cluster,
    Node,
    Disk,
    Volume,
    /// Named `VOLUME@NAME`.
    Snapshot,
}

/// What happened to the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeKind {
    Created,
    Changed,
    Deleted,
}

/// A change of one object. Read the object to get its new state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Change {
    /// The revision of the change; several changes may share one.
    pub revision: u64,
    pub kind: ThingKind,
    /// Name of the node, volume or snapshot, number of the disk, or of a node that was removed; empty for the cluster.
    pub name: String,
    pub change: ChangeKind,
}

/// What changed since a revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Changes {
    /// The `after` of the request that follows.
    pub revision: u64,
    /// No revision was given, or it is too old: read all lists again, and continue from `revision`.
    pub reset: bool,
    /// In order. Reports of daemons, such as load and whether a node is up, do not count as changes.
    pub changes: Vec<Change>,
}
