//! A command with all of its data.

use super::cdb::Cdb;
use super::sense::{Failure, INVALID_FIELD, OUT_OF_RANGE};
use crate::unit::{Lock, Needs, Permit, Task, Unit};
use levee_export::limits::SECTOR;
use std::ops::Range;

/// The data for the initiator, or why there is none.
pub type Response = Result<Vec<u8>, Failure>;

pub struct Request<'a> {
    pub unit: &'a Unit,
    pub task: &'a Task,
    pub cdb: Cdb,
    /// From the initiator: what the command takes, or less if less was offered.
    pub data: Vec<u8>,
    /// Bytes that the initiator has offered.
    pub offered: u64,
}

impl<'a> Request<'a> {
    pub async fn admit(&self, needs: Needs, lock: Lock) -> Result<Permit<'a>, Failure> {
        Ok(self.unit.admit(self.task, needs, lock).await?)
    }

    /// The bytes of `count` blocks from `first` on, if they are within the volume.
    pub fn range(&self, first: u64, count: u64) -> Result<Range<u64>, Failure> {
        let blocks = self.unit.medium.size() / SECTOR;
        let end = first.checked_add(count).filter(|end| *end <= blocks).ok_or(OUT_OF_RANGE)?;
        Ok(first * SECTOR..end * SECTOR)
    }

    /// The bytes that the command names, up to `most` blocks. There is no protection information.
    pub fn named_range(&self, most: u64) -> Result<Range<u64>, Failure> {
        let (first, count) = self.cdb.blocks();
        if self.cdb.flags() >> 5 != 0 {
            return Err(INVALID_FIELD);
        }
        let range = self.range(first, count)?;
        if count <= most { Ok(range) } else { Err(INVALID_FIELD) }
    }
}
