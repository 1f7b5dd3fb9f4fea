//! Registered memory in slots, each of which belongs either to the device or to the program.

use super::device::{Device, Registration};
use rdma_sys::{ibv_access_flags, ibv_sge};
use std::io;
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;
use std::sync::Arc;

/// Memory that the device may use. It is released in the order of the fields.
struct Region {
    registration: Registration,
    start: NonNull<u8>,
    slot_size: usize,
    _memory: Vec<u8>,
    _device: Arc<Device>,
}

// SAFETY: verbs may be called by any thread, and each slot's part of the memory belongs to who has the slot.
unsafe impl Send for Region {}
// SAFETY: as above.
unsafe impl Sync for Region {}

/// A part of registered memory that the device does not use: who posts it gives it away.
pub(super) struct Slot {
    region: Arc<Region>,
    index: usize,
}

impl Slot {
    /// Registers memory for `count` slots of `size` bytes. Only this program writes to it, and what it posts receives
    /// for.
    pub fn register(device: &Arc<Device>, count: usize, size: usize) -> io::Result<Vec<Slot>> {
        let mut memory = vec![0; count * size];
        let start = NonNull::from(&mut *memory).cast::<u8>();
        let access = ibv_access_flags::IBV_ACCESS_LOCAL_WRITE.0 as i32;
        // SAFETY: the memory is there until the registration is given up: see the order of the region's fields. It
        // stays where it is when the vector is moved.
        let registration = unsafe { Registration::new(device.domain(), start.as_ptr(), memory.len(), access) }?;
        let region =
            Arc::new(Region { registration, start, slot_size: size, _memory: memory, _device: device.clone() });
        Ok((0..count).map(|index| Slot { region: region.clone(), index }).collect())
    }

    /// A part of it, for a work request.
    pub fn piece(&self, start: usize, len: usize) -> ibv_sge {
        let part = &self[start..start + len];
        ibv_sge { addr: part.as_ptr() as u64, length: len as u32, lkey: self.region.registration.key() }
    }
}

impl Deref for Slot {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        let Region { start, slot_size, .. } = *self.region;
        // SAFETY: there is one slot of each index, whose part of the initialised memory nobody else has. The device has
        // given it back, or never had it.
        unsafe { std::slice::from_raw_parts(start.as_ptr().add(self.index * slot_size), slot_size) }
    }
}

impl DerefMut for Slot {
    fn deref_mut(&mut self) -> &mut [u8] {
        let Region { start, slot_size, .. } = *self.region;
        // SAFETY: as for reading.
        unsafe { std::slice::from_raw_parts_mut(start.as_ptr().add(self.index * slot_size), slot_size) }
    }
}
