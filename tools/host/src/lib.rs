//! Uses volumes from a host, for the command line and the services.
//!
//! `session.rs` is the entry point. Nothing here parses arguments or prints results.
#![forbid(unsafe_code)]

pub mod attachment;
pub mod data_map;
pub mod diff;
pub mod errors;
pub mod follow;
pub mod gateway;
pub mod hold;
pub mod job;
pub mod leftovers;
pub mod limits;
pub mod log;
pub mod migration;
pub mod names;
pub mod nodes;
pub mod ownership;
pub mod progress;
pub mod served;
pub mod service;
pub mod session;
pub mod settings;
pub mod signals;
pub mod snapshot_mount;
pub mod snapshots;
pub mod temporary_attach;
pub mod tenure;
pub mod transfer;

#[cfg(test)]
mod tests;
