//! Where things lie in guest memory.
//!
//! ```text
//! region 0, guest physical 0x0010_0000:  rings of queue 0, 1, …; control areas of all slots
//! region 1, guest physical 0x8000_0000:  data buffers of all slots
//! ```
//!
//! Two regions with a hole between, and guest physical addresses unlike the user addresses, so that a
//! daemon which confuses them is found out. Both lie in one memfd, one after the other.

use crate::limits::{MAX_SLOTS, SLOT_DESCRIPTORS};

const PAGE: usize = 4096;
const REGION_ADDRESSES: [u64; 2] = [0x0010_0000, 0x8000_0000];

/// Bytes of the largest descriptor table, avail ring and used ring, the rings with their flags and indexes.
const MAX_RING: usize = MAX_SLOTS * SLOT_DESCRIPTORS as usize;
const TABLE_SIZE: usize = (16 * MAX_RING).next_multiple_of(PAGE);
const AVAIL_SIZE: usize = (6 + 2 * MAX_RING).next_multiple_of(PAGE);
const RINGS_SIZE: usize = TABLE_SIZE + AVAIL_SIZE + (6 + 8 * MAX_RING).next_multiple_of(PAGE);
/// Bytes of one slot's control area: header, status, range of a discard, indirect table.
const CONTROL_SIZE: usize = 1024;

/// A region as the daemon is told about it.
#[derive(Clone, Copy, Debug)]
pub struct Region {
    pub guest_address: u64,
    /// Bytes from the start of the memfd.
    pub offset: usize,
    pub len: usize,
}

/// Offsets into guest memory for a given number of queues.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    queues: usize,
    slots_per_queue: usize,
    /// Bytes of each slot's data buffer.
    slot_data: usize,
}

/// Offsets of one slot's parts.
#[derive(Clone, Copy, Debug)]
pub struct SlotPlace {
    pub header: usize,
    pub range: usize,
    pub status: usize,
    pub table: usize,
    pub data: usize,
}

impl Layout {
    pub fn new(queues: usize, slots_per_queue: usize, slot_data: usize) -> Layout {
        assert!(slots_per_queue.is_power_of_two() && slots_per_queue <= MAX_SLOTS, "no ring has that size");
        Layout { queues, slots_per_queue, slot_data }
    }

    pub fn slots(&self) -> usize {
        self.queues * self.slots_per_queue
    }

    /// Descriptors in each virtqueue.
    pub fn ring_size(&self) -> u16 {
        self.slots_per_queue as u16 * SLOT_DESCRIPTORS
    }

    fn control_start(&self) -> usize {
        self.queues * RINGS_SIZE
    }

    fn data_start(&self) -> usize {
        (self.control_start() + self.slots() * CONTROL_SIZE).next_multiple_of(PAGE)
    }

    /// Bytes of guest memory.
    pub fn size(&self) -> usize {
        self.data_start() + self.slots() * self.slot_data
    }

    pub fn regions(&self) -> [Region; 2] {
        let split = self.data_start();
        [
            Region { guest_address: REGION_ADDRESSES[0], offset: 0, len: split },
            Region { guest_address: REGION_ADDRESSES[1], offset: split, len: self.size() - split },
        ]
    }

    /// The guest physical address of an offset.
    pub fn guest_address(&self, offset: usize) -> u64 {
        let region = self.regions()[usize::from(offset >= self.data_start())];
        region.guest_address + (offset - region.offset) as u64
    }

    pub fn descriptors(&self, queue: usize) -> usize {
        queue * RINGS_SIZE
    }

    pub fn avail(&self, queue: usize) -> usize {
        queue * RINGS_SIZE + TABLE_SIZE
    }

    pub fn used(&self, queue: usize) -> usize {
        queue * RINGS_SIZE + TABLE_SIZE + AVAIL_SIZE
    }

    pub fn slot(&self, queue: usize, slot: usize) -> SlotPlace {
        let index = queue * self.slots_per_queue + slot;
        let control = self.control_start() + index * CONTROL_SIZE;
        SlotPlace {
            header: control,
            range: control + 16,
            status: control + 48,
            table: control + 64,
            data: self.data_start() + index * self.slot_data,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{MAX_PIECES, SLOTS_PER_QUEUE};

    #[test]
    fn slots_do_not_overlap_and_addresses_follow_the_regions() {
        const DATA: usize = 8192;
        let l = Layout::new(3, SLOTS_PER_QUEUE, DATA);
        let (a, b) = (l.slot(0, SLOTS_PER_QUEUE - 1), l.slot(1, 0));
        assert!(a.table + 16 * (MAX_PIECES + 2) <= b.header);
        assert_eq!(a.data + DATA, b.data);
        assert!(l.used(2) + PAGE <= l.slot(0, 0).header);
        assert_eq!(l.slot(2, SLOTS_PER_QUEUE - 1).data + DATA, l.size());
        assert_eq!(l.guest_address(0), REGION_ADDRESSES[0]);
        assert_eq!(l.guest_address(l.slot(0, 0).data), REGION_ADDRESSES[1]);
    }
}
