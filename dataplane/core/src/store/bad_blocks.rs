//! Bad blocks that the store has found by itself: in compaction, defragmentation or recovery.
//!
//! No gateway sees these errors, and the volume may have none. So the daemon reports the chunks to the meta servers'
//! record of findings, and a gateway scrubs them. A needless report costs one such scrub.
//!
//! The list is not stored. An entry whose data was given up is, and each start reports it again. A block that was left
//! in place is found again by the next attempt to read it.

use super::slot::{Ledger, Place};
use levee_proto::ChunkId;
use std::collections::BTreeSet;

/// The chunks with bad blocks that have not been reported yet.
#[derive(Default)]
pub struct BadChunks(BTreeSet<ChunkId>);

impl BadChunks {
    pub fn note(&mut self, chunk: ChunkId) {
        if !crate::mutant!("a store keeps bad blocks to itself") {
            self.0.insert(chunk);
        }
    }

    pub fn pop(&mut self) -> Option<ChunkId> {
        self.0.pop_first()
    }

    pub fn forget(&mut self, chunk: ChunkId) {
        self.0.remove(&chunk);
    }
}

/// A ledger that notices entries without data while entries are loaded.
pub struct Loading<'a, L> {
    ledger: &'a mut L,
    pub has_lost_entry: bool,
}

impl<'a, L> Loading<'a, L> {
    pub fn new(ledger: &'a mut L) -> Self {
        Loading { ledger, has_lost_entry: false }
    }
}

impl<L: Ledger> Ledger for Loading<'_, L> {
    fn change(&mut self, old: Place, new: Place) {
        self.has_lost_entry |= new == Place::LOST;
        self.ledger.change(old, new);
    }

    fn retire(&mut self, place: Place) {
        self.ledger.retire(place);
    }

    fn keeps_changed_images(&self) -> bool {
        self.ledger.keeps_changed_images()
    }
}
