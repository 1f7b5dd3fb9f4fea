//! The meta servers as a group: who is in it, and changes of that.
//!
//! | method and path | request | answer |
//! | --- | --- | --- |
//! | `GET /v1/members` | | [`Members`] |
//! | `POST /v1/members` | [`AddMember`] | [`Members`] (202: it is being given the log) |
//! | `DELETE /v1/members/{id}?force=` | | [`Members`] |
//! | `POST /v1/members/{id}/replace?force=` | [`ReplaceMember`] | [`Members`] (202) |
//! | `POST /v1/members/{id}/lead` | | [`Members`] |

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::ToSchema;
use uuid::Uuid;

/// The meta servers, as their leader sees them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Members {
    pub leader: u64,
    /// The feature level in use, which all members support.
    pub level: u32,
    /// The features of storage daemons that are enabled.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub features: BTreeSet<String>,
    /// Raft log index of the newest entry.
    pub last: u64,
    /// A membership change is in progress.
    pub changing: bool,
    #[serde(rename = "items")]
    pub members: Vec<MemberStatus>,
}

/// One meta server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberStatus {
    pub id: u64,
    /// `http://host:port`
    pub url: String,
    pub role: MemberRole,
    /// Whether it answered the leader lately.
    pub alive: bool,
    /// The highest feature level that it supports, if known.
    pub level: Option<u32>,
    /// Raft log index up to which it has all entries, if that is known.
    pub matched: Option<u64>,
    /// A description of its problem and the remedy, if it has one.
    pub trouble: Option<String>,
}

/// The role of a meta server in the Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MemberRole {
    /// Counts towards the quorum.
    Voter,
    /// Is catching up with the log, and becomes a voter afterwards.
    Learner,
}

/// Adds a meta server that runs with an empty directory and `--join`, or updates the address of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AddMember {
    /// Its `--id`; if absent, the meta server is asked.
    #[serde(default)]
    pub id: Option<u64>,
    /// Where it listens: `http://host:port`.
    pub url: String,
}

/// Re-adds a member that has lost its data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplaceMember {
    /// Its new address; absent: unchanged.
    #[serde(default)]
    pub url: Option<String>,
}

/// What a meta server says of itself to others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    pub id: u64,
    /// Identifies its data directory.
    pub folder: Uuid,
    /// The newest level that it knows.
    pub level: u32,
    pub cluster: Option<Uuid>,
    /// Whether it has no log: it was never in a group.
    pub fresh: bool,
    /// Who leads, if it knows.
    pub leader: Option<u64>,
    /// Ids of the members by the newest committed word.
    pub members: Vec<u64>,
    /// Raft log index of that word.
    pub members_at: u64,
}

/// The meta servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterInfo {
    pub cluster: Uuid,
    /// Raft id of the member that answers.
    pub member: u64,
    /// Raft id of the leader, if one is known.
    pub leader: Option<u64>,
    pub members: Vec<MemberInfo>,
    /// Raft log index that this member has applied.
    pub applied: u64,
    /// Milliseconds since this member last heard from a leader with a quorum; absent while there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaderless_ms: Option<u64>,
    /// Version of the responding meta server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The git commit that it was built from, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
}

/// One meta server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberInfo {
    pub id: u64,
    /// `http://host:port`
    pub url: String,
    /// Milliseconds since the responding member last heard from this one; absent for itself, and if it never has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_ms: Option<u64>,
}
