//! Consensus: types, storage and transport for openraft.
//!
//! A [`Batch`] of commands is one log entry; its response has one outcome per command. Members talk
//! JSON over HTTP under `/raft`, on the same port as the API; each message says between whom, and from
//! which directories, so that neither a wrong address nor a directory that was lost mixes promises up. What makes
//! no sense does not reach openraft (`validate`, `gate`, `receive`).

pub mod backup;
mod barrier;
mod batch;
mod database;
mod directory;
mod election;
mod gate;
mod level;
mod log;
mod machine;
mod messages;
mod network;
mod pins;
mod positions;
mod proposer;
mod receive;
mod recent_changes;
mod refuse;
mod routes;
mod send_snapshot;
mod snapshot_file;
mod snapshot_folder;
mod types;
mod validate;

pub use barrier::Barrier;
pub use batch::Batch;
pub use database::Database;
pub use directory::{Directory, Identity};
pub use election::{Contact, run as elect};
pub use gate::Gate;
pub use level::{entry_level, too_old, unsupported};
pub use log::LogStore;
pub use machine::{Machine, Replay, Replicated};
pub use messages::{EXPECTED_HEADER, FOLDER_HEADER, FROM_HEADER, LEVEL_HEADER, TO_HEADER};
pub use network::{Network, Peer};
pub use pins::Pins;
pub use proposer::Proposer;
pub use receive::Receiver;
pub use refuse::Refusals;
pub use routes::{Local, router};
pub use snapshot_folder::Snapshots;
pub use types::{Entry, LeaderId, LogId, Membership, Meta, Types, Vote};

use crate::limits::*;
use openraft::{Config, SnapshotPolicy};

pub type Raft = openraft::Raft<Types, Machine>;

pub fn config(snapshot_every: u64) -> anyhow::Result<Config> {
    let config = Config {
        cluster_name: "levee".into(),
        heartbeat_interval: HEARTBEAT_MS,
        // The larger one is the time for which a member that heard the leader votes for nobody else.
        election_timeout_min: VOTE_MS,
        election_timeout_max: LEASE_MS,
        // See `election`.
        enable_elect: false,
        // A former leader would stand at its start without a pre-vote, and depose its successor.
        enable_leader_restore: Some(false),
        // `Peer` reports a follower that has lost entries; if one gets past that check, the leader must not panic.
        allow_log_reversion: Some(true),
        install_snapshot_timeout: SNAPSHOT_CHUNK_MS,
        max_payload_entries: MAX_ENTRIES_PER_MESSAGE,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_every),
        // A member that was away shortly catches up from the log rather than by a snapshot.
        max_in_snapshot_log_to_keep: snapshot_every / 4,
        replication_lag_threshold: snapshot_every,
        ..Config::default()
    };
    Ok(config.validate()?)
}
