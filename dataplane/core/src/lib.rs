//! Levee's core: the log-structured store, and the replica's and the gateway's side of the
//! replication protocol. No runtime, clock, thread or socket: the world is reached through [`ports`].
//! Everything belongs to one executor, except what [`shared`] remembers for all of them.
#![forbid(unsafe_code)]

mod bitmap;
pub mod control;
pub mod gateway;
pub mod load;
mod pack;
pub mod replica;
pub mod shared;
pub mod store;
pub mod xts;

pub use levee_ports::{self as ports, sync};
pub use levee_probe::{self as probe, mutant, reached};
