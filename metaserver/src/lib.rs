//! The meta server: a Raft group that holds what the cluster should be, behind an HTTP API.
//!
//! - [`raft`]: consensus. The log and the vote are in one redb file, and snapshots in files beside it. The replicated
//!   state is `levee-meta-state`, kept in memory and rebuilt from snapshot and log at start. [`raft::Proposer`] packs
//!   requests that wait into one entry; [`raft::Barrier`] shares one leadership check among the reads that wait.
//! - [`leader`]: runs [`levee_leader`], which observes daemons, derives health and decides on background work.
//! - [`api`]: HTTP. Any member takes requests; those that are not the leader pass them on.
#![forbid(unsafe_code)]

pub mod admin_token;
mod api;
mod app;
pub mod args;
pub mod check;
mod clock;
mod dashboard_port;
mod error;
mod files;
mod health;
mod identity;
mod keys;
mod leader;
mod limits;
mod measurement;
mod members;
mod oidc;
mod origin;
mod raft;
pub mod recover;
pub mod server;
mod systemd;
mod traffic;
mod witnesses;
