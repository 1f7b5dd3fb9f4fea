//! An iSCSI target. Each volume is one target with one logical unit, which one process at a time serves.
//!
//! From the ground up: `unit` decides access, order, aborts and reservations, for any protocol; `scsi` executes
//! commands on it; `iscsi` carries them; `server` accepts connections and opens volumes; `service` claims them
//! from the cluster. All of it runs on one thread.
#![forbid(unsafe_code)]

#[macro_use(mutant)]
extern crate levee_probe;

/// The timers of units, which tests control.
mod clock {
    #[cfg(test)]
    pub use crate::tests::clock::{now, sleep};
    #[cfg(not(test))]
    pub use tokio::time::sleep;

    #[cfg(not(test))]
    pub fn now() -> std::time::Instant {
        std::time::Instant::now()
    }
}

mod cluster;
mod iscsi;
pub mod limits;
mod scsi;
mod server;
pub mod service;
#[cfg(test)]
mod tests;
mod unit;

pub use cluster::{Claim, Cluster, Directory, Medium, Placement, Tenure};
pub use server::serve;
