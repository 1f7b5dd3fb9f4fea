//! The cluster as a whole: who is in it, what it tells each node and its operators, and how it goes on after a loss.

pub mod clock;
pub mod conditions;
pub mod expected_nodes;
pub mod features;
pub mod found_chunks;
mod found_packs;
pub mod founding;
pub mod generations;
pub mod histories;
pub mod intents;
pub mod inventory;
pub mod maintenance;
pub mod meta_backups;
pub mod meta_servers;
pub mod missing_copies;
pub mod registration;
pub mod restore;
pub mod unknown_volumes;
mod vanished_chunks;
