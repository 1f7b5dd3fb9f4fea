//! On which disks the copies of chunks are, and what they may come to take there.
//!
//! `choose_disks` decides where each new copy goes. `new_chunks` and `replica_changes` ask it for gateways; `moves`
//! carries out a `balance_plan`, or the steps of `local_copies` and `storage_changes`. `disk_service` and `leaving` say
//! which disks copies have to leave.

pub mod balance_plan;
pub mod capacity;
pub mod choose_disks;
pub mod copysets;
pub mod deletions;
pub mod disk_service;
pub mod leaving;
pub mod local_copies;
pub mod moves;
pub mod new_chunks;
pub mod overcommit;
pub mod packs;
pub mod quorums;
pub mod relocations;
pub mod replica_changes;
pub mod respread;
pub mod retired;
pub mod salvage;
mod salvage_plan;
mod shard_bytes;
pub mod spread;
pub mod spread_room;
pub mod storage_changes;
mod storage_forecast;
pub mod what_if;
