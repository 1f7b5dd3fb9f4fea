//! Volumes: creating, cloning, resizing and deleting them, and who may open them.

pub mod accept_loss;
pub mod attach;
pub mod clones;
pub mod create;
pub mod delete;
pub mod encryption;
pub mod eras;
pub mod failover;
pub mod flatten;
pub mod images;
pub mod jobs;
pub mod last_backup;
pub mod maps;
pub mod migration;
pub mod open;
pub mod qos;
pub mod readers;
pub mod reassign;
pub mod rename;
pub mod resize;
pub mod restore;
pub mod temporary;
pub mod trash;
mod trash_space;
pub mod unused;
pub mod update;
mod writers;
