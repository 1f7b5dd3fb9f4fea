//! What a stopped ring tells the daemon that starts it for another QEMU, after a migration or a restore.
//!
//! QEMU transfers guest memory and the ring's index, but not the in-flight region. So two things are kept in parts of
//! the used ring that the guest does not read:
//!
//! - The heads of unfinished requests, in the entries that their completions will take. Those that were not taken yet
//!   are included, because cloud-hypervisor up to v50 starts a ring behind all that the guest has made available.
//! - A flag that is set while the ring runs. If it arrives set, QEMU moved the guest while its daemon was gone, and has
//!   lost dirty pages and requests. Such a guest must not write to its disk. The flags field is free only with
//!   EVENT_IDX, which the drivers of operating systems use.

use std::sync::atomic::Ordering::Acquire;

use virtio_queue::{Queue, QueueT};
use vm_memory::{Bytes, GuestAddress};

use crate::dirty::DirtyLog;
use crate::inflight::InflightQueue;
use crate::memory::GuestRegions;

const RUNNING: u16 = 0x8000u16.to_le();
/// Stands in an entry above the head of an unfinished request. No completion has this length.
const UNFINISHED: u64 = 0xffff_ffff_0000_0000;
const HEADER_LEN: u64 = 4;
const ENTRY_LEN: u64 = 8;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// Marks all of the used ring, including the event index behind its entries.
pub(crate) fn mark_used_ring(queue: &Queue, dirty: &DirtyLog) {
    dirty.mark(GuestAddress(queue.used_ring()), HEADER_LEN + ENTRY_LEN * u64::from(queue.size()) + 2);
}

pub(crate) fn used_entry(queue: &Queue, index: u16) -> GuestAddress {
    GuestAddress(queue.used_ring().saturating_add(HEADER_LEN + ENTRY_LEN * u64::from(index % queue.size())))
}

/// Prepares a ring that the front end has stopped for a start elsewhere.
pub(crate) fn park(queue: &Queue, mem: &GuestRegions, inflight: &InflightQueue) -> Result<()> {
    let (flags, used) = (GuestAddress(queue.used_ring()), queue.next_used());
    // After a reboot without a reset, the guest may use this memory for something else.
    if queue.used_idx(mem, Acquire)?.0 != used {
        return Ok(());
    }
    let taken = inflight.resume(queue.size(), used)?.unwrap_or_default();
    // The available ring is believed only with this flag: the used index of an unused ring is 0, as in reused memory.
    let is_running = mem.read_obj::<u16>(flags)? == RUNNING;
    let waiting = is_running.then(|| untaken(queue, mem, used.wrapping_add(taken.len() as u16)));
    for (head, n) in taken.into_iter().chain(waiting.into_iter().flatten()).zip(0..queue.size()) {
        mem.write_obj((UNFINISHED | u64::from(head)).to_le(), used_entry(queue, used.wrapping_add(n)))?;
    }
    if is_running {
        mem.write_obj(0u16, flags)?;
    }
    Ok(())
}

/// The heads in the available ring from the index `from` on, up to the first invalid one.
fn untaken<'a>(queue: &'a Queue, mem: &'a GuestRegions, from: u16) -> impl Iterator<Item = u16> + 'a {
    let count = queue.avail_idx(mem, Acquire).map_or(0, |end| end.0.wrapping_sub(from));
    (0..if count <= queue.size() { count } else { 0 }).map_while(move |n| {
        let at = queue.avail_ring().saturating_add(HEADER_LEN + 2 * u64::from(from.wrapping_add(n) % queue.size()));
        mem.read_obj(GuestAddress(at)).ok().map(u16::from_le).filter(|head| *head < queue.size())
    })
}

/// Refuses a ring that another QEMU has sent while it was running.
pub(crate) fn check_parked(queue: &Queue, mem: &GuestRegions, inflight: &InflightQueue) -> Result<()> {
    if inflight.is_new()? && mem.read_obj::<u16>(GuestAddress(queue.used_ring())).is_ok_and(|flags| flags == RUNNING) {
        return Err("the guest was migrated or saved while its storage daemon was down, so its memory is \
                    incomplete: continue it on the source, or reset it"
            .into());
    }
    Ok(())
}

/// Prepares a ring for its start. Returns whether it was parked under another QEMU.
pub(crate) fn unpark(queue: &Queue, mem: &GuestRegions, inflight: &InflightQueue) -> Result<bool> {
    let (flags, used) = (GuestAddress(queue.used_ring()), queue.used_idx(mem, Acquire)?.0);
    let mut has_arrived = false;
    if inflight.is_new()? {
        // The ring's index does not tell how many there are: QEMU resets it whenever it loses a daemon.
        let most = queue.avail_idx(mem, Acquire)?.0.wrapping_sub(used).min(queue.size());
        let head = |n| {
            let entry = u64::from_le(mem.read_obj(used_entry(queue, used.wrapping_add(n))).ok()?);
            u16::try_from(entry ^ UNFINISHED).ok()
        };
        let heads: Vec<u16> = (0..most).map_while(head).collect();
        if usize::from(queue.next_avail().wrapping_sub(used)) > heads.len() {
            return Err("the guest has arrived without its unfinished requests: reset it".into());
        }
        inflight.initialize(used, &heads)?;
        has_arrived = used != 0 || !heads.is_empty();
    }
    if queue.event_idx_enabled() {
        mem.write_obj(RUNNING, flags)?;
    }
    Ok(has_arrived)
}
