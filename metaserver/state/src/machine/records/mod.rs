//! The records that make up the state. Their serialised form is the snapshot: fields are only added, with a serde
//! default.

pub(super) mod chunk_map;
pub(super) mod doubts;
pub(super) mod encryption;
pub(super) mod events;
pub(super) mod history;
pub(super) mod iscsi;
pub(super) mod keys;
pub(super) mod maintenance;
pub(super) mod nodes;
pub(super) mod packs;
pub(super) mod projects;
pub(super) mod qos;
pub(super) mod rebalance;
pub(super) mod recovery;
pub(super) mod relocations;
pub(super) mod replication;
pub(super) mod schedules;
pub(super) mod security;
pub(super) mod tables;
pub(super) mod volumes;

pub use {
    chunk_map::*, doubts::*, encryption::*, events::*, history::*, iscsi::*, keys::*, nodes::*, packs::*, qos::*,
    schedules::*, volumes::*,
};
pub(crate) use {
    maintenance::*, projects::*, rebalance::*, recovery::*, relocations::*, replication::*, security::*, tables::*,
};
