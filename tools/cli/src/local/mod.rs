//! A whole cluster on one machine, in one directory: `levee up` and `levee down`.
//!
//! The directory holds `cluster.json` (what the cluster consists of), one directory per daemon, `log/`,
//! `pid/` and `run/` (the volumes' sockets), and `admin.token` and `ca.pem` unless the cluster is open.
//! One command at a time changes it, under a lock.

pub mod credentials;
mod disks;
pub mod down;
mod keeper;
pub mod layout;
mod lock;
mod place;
pub mod plan;
mod process;
#[allow(unsafe_code)]
mod spawn;
mod start;
pub mod up;

pub use place::Network;
pub use spawn::rerun_detached;
