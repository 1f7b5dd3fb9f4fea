//! What all subjects work on: the records, the look-ups derived from them, and what a command is.
//!
//! Nothing in here knows a single command. Subjects (`placement`, `snapshots`, `volumes`, `cluster`) stand above.

mod admission;
mod answers;
mod change;
mod cold_infos;
mod doubts;
mod events;
mod failover_policy;
mod identities;
mod index;
mod invariants;
mod iscsi_infos;
mod labels;
mod level;
mod node_infos;
mod ordered_table;
mod plain_text;
mod public_names;
mod qos_infos;
mod quotas;
mod records;
mod refusals;
mod replicated_volumes;
mod replication_infos;
mod shard_counts;
mod snapshot_infos;
mod state;
mod state_file;
mod tallies;
mod volume_infos;
mod volume_keys;
mod volume_table;
mod volume_users;

pub use {
    admission::*, answers::*, change::*, level::*, qos_infos::*, records::*, state::*, state_file::*, volume_keys::*,
};
pub(crate) use {
    failover_policy::*, index::*, labels::*, plain_text::*, quotas::*, refusals::*, replicated_volumes::*,
    shard_counts::*, snapshot_infos::*, tallies::*, volume_users::*,
};
