//! The messages between members that are not openraft's own types. Their JSON is that of all releases.

use super::types::{LogId, Meta, Vote};
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Header that names the member a Raft message is meant for: a wrong peer list must not mix up groups.
pub const TO_HEADER: &str = "levee-member";
/// Headers that name the member a message is from, its directory, and the newest level that it knows; answers carry the
/// latter two.
pub const FROM_HEADER: &str = "levee-from";
pub const FOLDER_HEADER: &str = "levee-folder";
pub const LEVEL_HEADER: &str = "levee-level";
/// Header that names the directory which the receiver is known to have.
pub const EXPECTED_HEADER: &str = "levee-expected-folder";
/// Header of requests and responses with the log id of the sender's newest membership, as JSON.
const MEMBERSHIP_HEADER: &str = "levee-membership";

/// The response to a pre-vote.
#[derive(Debug, Serialize, Deserialize)]
pub struct Canvass {
    /// It hears no leader.
    pub silent: bool,
    /// The newest entry of its log.
    pub last: Option<LogId>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum AppendResponse {
    Success,
    /// The follower accepted the entries up to this one.
    PartialSuccess(Option<LogId>),
    /// The follower lacks the entry that precedes them.
    Conflict,
    HigherVote(Vote),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SnapshotPiece {
    pub vote: Vote,
    pub meta: Meta,
    pub offset: u64,
    pub data: Vec<u8>,
    /// Whether it is the last piece.
    pub done: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct PieceResponse {
    pub vote: Vote,
}

/// Asks the leader to send the snapshot again from its start.
#[derive(Debug, Serialize)]
pub enum PieceError {
    SnapshotMismatch { expect: PieceId, got: PieceId },
}

#[derive(Debug, Serialize)]
pub struct PieceId {
    pub id: String,
    pub offset: u64,
}

/// Directory and level that a message's headers name.
pub(super) fn identity(headers: &HeaderMap) -> Option<(Uuid, u32)> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    Some((text(FOLDER_HEADER)?.parse().ok()?, text(LEVEL_HEADER)?.parse().ok()?))
}

/// None if the sender has no log.
pub(super) fn membership_id(headers: &HeaderMap) -> Option<LogId> {
    serde_json::from_slice(headers.get(MEMBERSHIP_HEADER)?.as_bytes()).ok()
}

pub(super) fn membership_header(id: Option<LogId>) -> HeaderMap {
    let value = id.and_then(|id| HeaderValue::try_from(serde_json::to_string(&id).ok()?).ok());
    value.map(|value| (HeaderName::from_static(MEMBERSHIP_HEADER), value)).into_iter().collect()
}

/// Length of the JSON (4 bytes, little-endian), the JSON, then the data as it is: bytes as JSON numbers
/// would be four times as large.
pub(super) fn pack_snapshot(mut rpc: SnapshotPiece) -> Result<Vec<u8>, serde_json::Error> {
    let data = std::mem::take(&mut rpc.data);
    let json = serde_json::to_vec(&rpc)?;
    let length = u32::try_from(json.len()).unwrap_or(u32::MAX);
    Ok([&length.to_le_bytes()[..], &json, &data].concat())
}

/// The reverse; none if it is malformed.
pub(super) fn unpack_snapshot(body: &[u8]) -> Option<SnapshotPiece> {
    let (length, rest) = body.split_first_chunk::<4>()?;
    let (json, data) = rest.split_at_checked(usize::try_from(u32::from_le_bytes(*length)).ok()?)?;
    let mut rpc: SnapshotPiece = serde_json::from_slice(json).ok()?;
    rpc.data = data.to_vec();
    Some(rpc)
}
