//! Which front end wrote to a volume last. See `docs/internals/decisions/0036-failover.md`.

use crate::ids::Epoch;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The front end that wrote to a volume last. All fields are 0 if none is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Writer {
    /// The random id in its in-flight region.
    pub front_end: u64,
    /// The epoch of the gateway that it wrote through.
    pub epoch: Epoch,
    /// Counts the writers of that gateway, from 1.
    pub turn: u32,
    /// A daemon that does not report writers has served the volume since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_uncertain: bool,
}

/// The identity of a front end, which it keeps in its in-flight region across connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FrontEndId {
    pub id: u64,
    /// The [`Writer::position`] of the volume's writer when the front end first connected.
    pub seen: u64,
}

impl Writer {
    /// Orders the writers of a volume.
    pub fn position(self) -> u64 {
        u64::from(self.epoch.0) << 32 | u64::from(self.turn)
    }

    /// What counts as seen by a front end without an identity. It comes from a daemon that does not report writers, so
    /// it can be the latest user only if such a daemon has served the volume since.
    pub fn seen_without_identity(self) -> u64 {
        if self.is_uncertain { self.position() } else { 0 }
    }

    /// Whether the front end may reconnect: no other one has written since it first connected.
    pub fn admits(self, front_end: FrontEndId) -> bool {
        self.front_end == front_end.id || self.position() <= front_end.seen
    }
}
