//! Damage that this gateway knows of without knowing the blocks.

use crate::gateway::chunk::{Chunk, ChunkTable};
use levee_proto::VolumeId;
use levee_proto::api::{AncestorChunk, ChunkRange, MAX_DAMAGED_RANGES, ScrubOrders};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a failed read of an ancestor is reported. The leader records it within a second or two.
const REPORT_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Suspects {
    /// That of the last orders.
    serial: Cell<Option<u64>>,
    /// The chunks in which other gateways or the takeover have found damage, and whether their reachable copies were
    /// scrubbed since.
    pub chunks: RefCell<BTreeMap<u32, bool>>,
    /// Each with the end of its report.
    ancestors: RefCell<BTreeMap<AncestorChunk, Duration>>,
}

impl Suspects {
    /// Orders with a known serial number only repeat what this gateway has reported.
    pub fn follow(&self, orders: Option<&ScrubOrders>, chunks: &ChunkTable) {
        let Some(orders) = orders.filter(|orders| self.serial.get() < Some(orders.serial)) else { return };
        self.serial.set(Some(orders.serial));
        for range in orders.damaged.iter().filter(|_| !crate::mutant!("a new gateway forgets known damage")) {
            let all = chunks.borrow();
            let named = all.iter().flatten().filter(|chunk| range.contains(ChunkRange::of(chunk.index)));
            self.chunks.borrow_mut().extend(named.map(|chunk| (chunk.index, false)));
        }
    }

    /// Whether unreadable blocks were found in the chunk or its pack, by any gateway.
    pub fn is_damaged(&self, chunk: &Chunk) -> bool {
        chunk.has_damage() || self.chunks.borrow().contains_key(&chunk.index)
    }

    /// Whether the meta servers record findings and retire replaced copies. Only then do they send orders.
    pub fn are_recorded(&self) -> bool {
        self.serial.get().is_some()
    }

    pub fn serial(&self) -> u64 {
        self.serial.get().unwrap_or(0)
    }

    pub fn note_ancestor(&self, volume: VolumeId, index: u32, now: Duration) {
        let mut all = self.ancestors.borrow_mut();
        if all.len() < MAX_DAMAGED_RANGES {
            all.entry(AncestorChunk { volume, index }).or_insert(now + REPORT_TIME);
        }
    }

    pub fn ancestors(&self, now: Duration) -> Vec<AncestorChunk> {
        let mut all = self.ancestors.borrow_mut();
        all.retain(|_, until| *until > now);
        all.keys().copied().collect()
    }
}
