//! What two replicators send each other. The sender's messages but `Data` each get one response.

use levee_proto::api::{Greeting, MissingVolume, Offer, ReplicationSettings, SiteState, TransferPlan};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The version of these messages. Each site states its own in its [`SiteState`], and version 1 is refused.
pub const FORMAT: u32 = 3;
/// From this version on, a receiver knows [`Message::Forecast`], and a sender [`Message::Full`].
pub const FORECASTS: u32 = 3;
/// The version that opens a connection. Every release accepts it, so that a refused site learns the reason.
pub const OLDEST_FORMAT: u32 = 1;
/// Data in one batch.
pub const MAX_BATCH_BYTES: u64 = 2 << 20;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Message {
    Hello(Greeting),
    Welcome(SiteState),
    Begin(Offer),
    Plans(Vec<TransferPlan>),
    Data(Batch),
    /// All data was sent. Ages instead of times, because the sites' clocks may differ.
    Commit {
        age_ms: u64,
    },
    /// Nothing was written after the point, until this long ago.
    Confirm {
        point: Uuid,
        age_ms: u64,
        settings: ReplicationSettings,
    },
    Done,
    /// The session ends for this reason.
    Failed(String),
    /// Precedes the plans: the transfer goes on without these volumes.
    Missing(Vec<MissingVolume>),
    /// Requests the checksums of a volume from an offset on. In a transfer, everything below it has been sent.
    Checksum {
        key: Uuid,
        from: u64,
    },
    Checksums(Checksums),
    /// Follows the plans: what the transfer is going to write. The response is `Done` or `Full`. If bounds do not fit,
    /// an exact forecast follows, and the checksums that are requested for it say nothing about what has been sent.
    Forecast {
        volumes: Vec<Growth>,
        is_exact: bool,
    },
    /// The transfer does not fit, for this reason.
    Full(String),
}

/// The bytes of data that a transfer writes to one volume.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Growth {
    pub key: Uuid,
    pub bytes: u64,
    /// The data that the volume holds afterwards; absent in a forecast of bounds.
    pub held: Option<u64>,
}

impl Message {
    /// What the link carries beside the JSON.
    pub fn data(&mut self) -> Option<&mut Vec<u8>> {
        match self {
            Message::Data(Batch { data, .. }) | Message::Checksums(Checksums { data, .. }) => Some(data),
            _ => None,
        }
    }
}

/// The blocks that are not zero in a part of a volume.
#[derive(Debug, Serialize, Deserialize)]
pub struct Checksums {
    /// Where the part ends; absent at the end of the volume.
    pub end: Option<u64>,
    /// For each block in order: its offset as a little-endian `u64`, and the first 16 bytes of its SHA-256.
    #[serde(skip)]
    pub data: Vec<u8>,
}

/// Changes of one volume, in ascending order.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Batch {
    pub key: Uuid,
    pub runs: Vec<Run>,
    /// The bytes of the runs with data. The link carries them beside the JSON.
    #[serde(skip)]
    pub data: Vec<u8>,
}

/// An offset and a length in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Run {
    Data(u64, u64),
    Zeros(u64, u64),
}

impl Run {
    pub fn bounds(self) -> (u64, u64) {
        let (Run::Data(offset, length) | Run::Zeros(offset, length)) = self;
        (offset, offset.saturating_add(length))
    }
}
