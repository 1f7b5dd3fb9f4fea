//! A volume's cold policy, and the fragments that are reserved for it. A committed pack is part of its chunk.

use levee_proto::api::{ColdPolicy, DiskClass, PackInfo};
use levee_proto::{ChunkId, Epoch};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cold {
    /// The volume's own; without it, that of its type applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<ColdPolicy>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reserved: Option<Reservation>,
    /// The epoch of the last pass during which nobody used the volume. Nothing was written since, if it is the newest.
    pub passed: Epoch,
    /// The cold class of the last policy. Without a policy, packs stay there until the volume's class changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<DiskClass>,
    /// Why the last pass has left a chunk unpacked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// An operator has requested the pending pass.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub frees_all: bool,
}

/// Fragments that a gateway is writing. They count as placed on their disks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// No other epoch can commit it.
    pub epoch: Epoch,
    pub index: u32,
    /// The chunk that a new pack is to replace; none if one fragment of an existing pack moves.
    pub replaces: Option<ChunkId>,
    /// With only the reserved fragments.
    pub pack: PackInfo,
}
