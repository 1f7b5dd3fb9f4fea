//! The space that [bulk writers](super::bulk) were granted lately, and those that were refused it.

use crate::Moment;
use crate::limits::{GRANT_LIFE, GRANT_SLOT};
use levee_proto::VolumeId;
use std::collections::{BTreeMap, VecDeque};

#[derive(Default)]
pub struct Grants {
    /// Bytes, by the start of their [`GRANT_SLOT`].
    granted: VecDeque<(Moment, u64)>,
    /// When each volume last got nothing because its disks are at the limit.
    paused: BTreeMap<VolumeId, Moment>,
}

impl Grants {
    pub fn paused(&self) -> impl Iterator<Item = VolumeId> {
        self.paused.keys().copied()
    }

    pub fn is_paused(&self, id: VolumeId) -> bool {
        self.paused.contains_key(&id)
    }

    pub(super) fn set_paused(&mut self, id: VolumeId, is_paused: bool, now: Moment) {
        _ = if is_paused { self.paused.insert(id, now) } else { self.paused.remove(&id) };
    }

    /// The bytes that reports may not show yet.
    pub(super) fn recent(&self) -> u64 {
        self.granted.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add)
    }

    pub(super) fn add(&mut self, bytes: u64, now: Moment) {
        match self.granted.back_mut().filter(|(at, _)| now < *at + GRANT_SLOT) {
            Some((_, sum)) => *sum = sum.saturating_add(bytes),
            None => self.granted.push_back((now, bytes)),
        }
    }

    pub(crate) fn expire(&mut self, now: Moment) {
        self.granted.retain(|(at, _)| now < *at + GRANT_LIFE);
        self.paused.retain(|_, at| now < *at + GRANT_LIFE);
    }
}
