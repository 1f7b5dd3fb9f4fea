//! How many copies a disk may hold.
//!
//! Chunks are thin-provisioned, so a disk accepts more copies than would fit as whole chunks, as long as it reports
//! free bytes.
//!
//! Invariants:
//! - Reports never lower the limit below the whole chunks that fit. Only a full disk refuses those.
//! - Reports never raise it above those times the policy's `chunk_overcommit`.

use crate::machine::{Disk, OVERCOMMIT, State};
use levee_proto::api::DEFAULT_CHUNK_OVERCOMMIT;

impl State {
    /// The most copies that the disk may hold, however small they are.
    pub(crate) fn max_slots(&self, disk: &Disk) -> u64 {
        let factor = self.tables.placement.chunk_overcommit.unwrap_or(DEFAULT_CHUNK_OVERCOMMIT);
        disk.slots() * if self.level() < OVERCOMMIT { 1 } else { u64::from(factor) }
    }

    /// How many copies the disk may hold if its free bytes allow `by_bytes`. `reserve`: including the share that is
    /// kept for repairs.
    pub fn slot_limit(&self, disk: &Disk, by_bytes: u64, reserve: bool) -> u64 {
        // Older members know of no reserve.
        let percent = if reserve || self.level() < 2 { 0 } else { self.tables.placement.reserve_percent };
        let usable = |slots: u64| slots - slots * u64::from(percent) / 100;
        by_bytes.min(usable(self.max_slots(disk))).max(usable(disk.slots()))
    }
}
