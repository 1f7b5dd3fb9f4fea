//! Volumes for users that do not speak vhost-user.
//!
//! Everything here translates requests for a [`Disk`], which uses a volume's socket as a guest does. So there is no
//! second data path, and a restart of the storage daemon is only a pause. This crate knows nothing about clusters.
#![deny(unsafe_code)]

mod batching;
pub mod buffers;
mod data_area;
pub mod device;
mod disk;
mod inline;
mod job;
pub mod limits;
mod line;
pub mod nbd;
mod pump;

pub use disk::Disk;
pub use job::{Command, Kind, Outcome};
pub use levee_frontend::Identity;
pub use line::{Link, Route};
