//! openraft's generic types, instantiated for this server.

use super::batch::Batch;
use levee_meta_state::Outcome;
use openraft::type_config::alias;
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(
    /// What openraft is instantiated with.
    pub Types: D = Batch, R = Vec<Outcome>
);

pub type Entry = alias::EntryOf<Types>;
pub type LeaderId = alias::LeaderIdOf<Types>;
pub type LogId = alias::LogIdOf<Types>;
pub type Membership = alias::StoredMembershipOf<Types>;
pub type Vote = alias::VoteOf<Types>;

/// The id of the entry that `node_id` appended at `index` as the leader of `term`.
pub fn log_id(term: u64, node_id: u64, index: u64) -> LogId {
    LogId::new(LeaderId { term, node_id }, index)
}

/// Describes a snapshot on disk and on the wire. Unlike openraft's own type, it names the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Meta {
    pub last_log_id: Option<LogId>,
    pub last_membership: Membership,
    pub snapshot_id: String,
}
