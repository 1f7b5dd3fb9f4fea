//! One block's entry in memory, and where its data is.

use levee_proto::wire::{BlockEntry, BlockKind};
use levee_proto::{Seq, Version};

/// Where the data of an entry is: a block number within the shard, or that there is none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Place(pub u32);

impl Place {
    /// No entry.
    pub const ABSENT: Place = Place(u32::MAX);
    /// A Zero entry: no data.
    pub const ZERO: Place = Place(u32::MAX - 1);
    /// A Data entry whose data was found corrupt, or is on no copy any more; a repair brings it back.
    pub const LOST: Place = Place(u32::MAX - 2);

    /// The block number, if there is data.
    pub fn location(self) -> Option<u32> {
        (self.0 < Self::LOST.0).then_some(self.0)
    }

    /// That of a block `blocks` after this one which was written together with it.
    pub fn plus(self, blocks: u32) -> Place {
        self.location().map_or(self, |first| Place(first + blocks))
    }

    pub fn kind(self) -> BlockKind {
        match self {
            Place::ABSENT => BlockKind::Absent,
            Place::ZERO => BlockKind::Zero,
            _ => BlockKind::Data,
        }
    }
}

/// One block's entry, as it is found and changed; most are kept [packed](super::packed).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Slot {
    seq_high: u32,
    seq_low: u32,
    pub version: Version,
    pub crc: u32,
    pub place: Place,
}
const _: () = assert!(size_of::<Slot>() == 20);

impl Slot {
    pub const ABSENT: Slot = Slot { seq_high: 0, seq_low: 0, version: Version(0), crc: 0, place: Place::ABSENT };

    pub fn new(version: Version, seq: Seq, crc: u32, place: Place) -> Slot {
        Slot { seq_high: (seq.0 >> 32) as u32, seq_low: seq.0 as u32, version, crc, place }
    }

    /// The same entry, with its data elsewhere.
    pub fn moved_to(self, place: Place) -> Slot {
        Slot { place, ..self }
    }

    pub fn seq(&self) -> Seq {
        Seq((u64::from(self.seq_high) << 32) | u64::from(self.seq_low))
    }

    /// Whether `next`, of the block behind, was written together with this one and lies behind it on the disk.
    pub fn is_followed_by(&self, next: &Slot) -> bool {
        (self.place.plus(1), self.version, self.seq()) == (next.place, next.version, next.seq())
    }

    pub fn entry(&self, block: u32) -> BlockEntry {
        BlockEntry { block, kind: self.place.kind(), version: self.version, seq: self.seq(), crc: self.crc }
    }
}

pub fn is_data(s: Slot) -> bool {
    s.place.kind() == BlockKind::Data
}

/// Hears where live data appears and disappears.
pub trait Ledger {
    fn change(&mut self, old: Place, new: Place);

    /// What is there is not needed any more, but for a restart before the next checkpoint is durable.
    fn retire(&mut self, place: Place) {
        self.change(place, Place::ABSENT);
    }

    /// Whether the image of a page stays live when the page changes. That takes format version 3, and memory.
    fn keeps_changed_images(&self) -> bool {
        false
    }
}

/// A ledger, while one record is applied.
pub struct Applying<'a, L> {
    pub ledger: &'a mut L,
    pub keeps_changed_images: bool,
}

impl<L: Ledger> Ledger for Applying<'_, L> {
    #[inline]
    fn change(&mut self, old: Place, new: Place) {
        self.ledger.change(old, new);
    }

    fn retire(&mut self, place: Place) {
        self.ledger.retire(place);
    }

    fn keeps_changed_images(&self) -> bool {
        self.keeps_changed_images
    }
}
