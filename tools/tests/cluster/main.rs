//! Whole clusters of the real daemons, as `levee up` starts them, with verified load on a volume: what an
//! operator does, does wrong, and lives through. Needs the daemons beside `levee` (`cargo build --release`).

mod allocations;
mod backups;
mod bit_rot;
mod clones;
mod cluster;
mod crash;
mod diff_streams;
mod encryption;
mod front_ends;
mod groups;
mod guest;
mod images;
mod init;
mod large;
mod metas;
mod mirrors;
mod names;
mod nbd;
mod node_loss;
mod operations;
mod projects;
mod qos;
mod readers;
mod repair;
mod resize;
mod salvage;
mod security;
mod shared_reads;
mod slips;
mod snapshots;
mod space;
mod states;
#[path = "../support/mod.rs"]
mod support;
mod tide;
mod trash;
mod usage;
mod versions_faults;
mod wrong_input;
