//! Who may use a volume over iSCSI, and what they have reserved.

use levee_proto::api::{InitiatorAccess, Reservations};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IscsiAccess {
    pub shared: bool,
    /// In order of their names.
    pub initiators: Vec<InitiatorAccess>,
    pub reservations: Reservations,
    /// That of the last claim by a target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenure: Option<u64>,
    /// Initiators not yet confirmed or removed since a recovery. While there are any, no target gets the volume.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<String>,
}
