//! An iSCSI target. Each volume is one target with one logical unit, which one process at a time serves.
//!
//! From the ground up: `unit` decides access, order, aborts and reservations, for any protocol; `scsi` executes
//! commands on it; `iscsi` carries them; `server` accepts connections and opens volumes. All of it runs on one thread.
#![forbid(unsafe_code)]

/// Whether a test has switched this rule off, to show that the simulation notices.
macro_rules! mutant {
    ($name:literal) => {{
        #[cfg(test)]
        let is_off = crate::tests::MUTANT.get() == $name;
        #[cfg(not(test))]
        let is_off = false;
        is_off
    }};
}

mod cluster;
mod iscsi;
pub mod limits;
mod scsi;
mod server;
#[cfg(test)]
mod tests;
mod unit;

pub use cluster::{Claim, Cluster, Directory, Medium, Placement, Tenure};
pub use server::serve;
