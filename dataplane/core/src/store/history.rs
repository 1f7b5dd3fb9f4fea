//! The histories of volumes: their live snapshots and rollbacks, as gateways last sent them.
//!
//! Only the recovery of the meta servers reads them. Like fences, they outlive the replicas of their volumes.
//!
//! Invariants:
//! - A history is queued before any write, repair or pruning that depends on it. The log keeps that order, so a shard
//!   never holds the effects of a rollback or a deletion without its history.
//! - Histories reach the disk only after its superblock has format version 2. Until then they are kept in memory.

use levee_proto::api::HeldHistory;
use levee_proto::{Version, View, VolumeId};
use std::collections::BTreeMap;
use zerocopy::little_endian::{U16, U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// Followed by the first and last version of each hidden range, then by the versions of the snapshots.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawHistory {
    volume: U64,
    version: U32,
    freed_at: U32,
    hidden: U16,
    snapshots: U16,
}

pub fn encoded_len(history: &HeldHistory) -> usize {
    size_of::<RawHistory>() + 8 * history.head.hidden.len() + 4 * history.snapshots.len()
}

pub fn encode(history: &HeldHistory) -> Vec<u8> {
    let HeldHistory { volume, head, snapshots, freed_at } = history;
    let raw = RawHistory {
        volume: volume.0.into(),
        version: head.version.0.into(),
        freed_at: freed_at.0.into(),
        hidden: (head.hidden.len() as u16).into(),
        snapshots: (snapshots.len() as u16).into(),
    };
    let versions = head.hidden.iter().flat_map(|(first, last)| [first, last]).chain(snapshots);
    raw.as_bytes().iter().copied().chain(versions.flat_map(|version| version.0.to_le_bytes())).collect()
}

/// Decodes one history, and returns the bytes after it; `None` if it is malformed.
pub fn decode(bytes: &[u8]) -> Option<(HeldHistory, &[u8])> {
    let (raw, rest) = RawHistory::read_from_prefix(bytes).ok()?;
    let (hidden, rest) = <[[U32; 2]]>::ref_from_prefix_with_elems(rest, raw.hidden.get().into()).ok()?;
    let (snapshots, rest) = <[U32]>::ref_from_prefix_with_elems(rest, raw.snapshots.get().into()).ok()?;
    let version = |raw: &U32| Version(raw.get());
    let hidden = hidden.iter().map(|[first, last]| (version(first), version(last))).collect();
    let history = HeldHistory {
        volume: VolumeId(raw.volume.get()),
        head: View { version: version(&raw.version), hidden },
        snapshots: snapshots.iter().map(version).collect(),
        freed_at: version(&raw.freed_at),
    };
    history.is_valid().then_some((history, rest))
}

/// The newest history of each volume.
#[derive(Default)]
pub struct Histories {
    by_volume: BTreeMap<VolumeId, HeldHistory>,
    /// Their encoded length in bytes.
    len: u64,
    /// The disk is known to have format version 2.
    pub are_stored: bool,
}

impl Histories {
    /// Returns whether the history adds to what was known.
    pub fn merge(&mut self, history: &HeldHistory) -> bool {
        let before = self.by_volume.get(&history.volume).map(encoded_len);
        let known = self.by_volume.entry(history.volume).or_insert_with(|| history.clone());
        let is_changed = known.merge(history) || before.is_none();
        self.len = self.len + encoded_len(known) as u64 - before.unwrap_or(0) as u64;
        is_changed
    }

    /// Applies a history from the log or a checkpoint.
    pub fn apply(&mut self, history: &HeldHistory) {
        self.are_stored = true;
        self.merge(history);
    }

    /// Applies a piece of a checkpoint; `None` if it is malformed.
    pub fn load(&mut self, mut payload: &[u8]) -> Option<()> {
        while !payload.is_empty() {
            let (history, rest) = decode(payload)?;
            self.apply(&history);
            payload = rest;
        }
        Some(())
    }

    pub fn all(&self) -> impl Iterator<Item = &HeldHistory> {
        self.by_volume.values()
    }

    /// The histories that a checkpoint holds, encoded.
    pub fn to_store(&self) -> impl Iterator<Item = Vec<u8>> + '_ {
        self.by_volume.values().filter(|_| self.are_stored).map(encode)
    }

    pub fn encoded_len(&self) -> u64 {
        self.len
    }
}
