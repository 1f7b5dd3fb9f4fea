//! The data objects that were fetched for volumes that are being restored.
//!
//! Objects that are in use stay. Those that were copied into a volume have a budget of their own: the background copy
//! passes through them at full speed, and must not evict what guests have fetched before it comes to that.

use super::object::Object;
use crate::hash::Hash;
use crate::limits::{BLOCK, CACHED_COPIED, CACHED_FOR_GUESTS, KEPT_MAPS};
use crate::map::Map;
use crate::recent::Recent;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Shared by all repositories, whose entries are kept apart: see `Source::cache_key`.
pub struct Cache {
    pub(super) maps: Recent<Map>,
    objects: Mutex<Objects>,
}

impl Default for Cache {
    fn default() -> Cache {
        Cache { maps: Recent::new(KEPT_MAPS), objects: Mutex::default() }
    }
}

#[derive(Default)]
struct Objects {
    entries: BTreeMap<Hash, Entry>,
    uses: u64,
    /// Bytes of the objects that were not copied yet, and of the others.
    totals: [usize; 2],
}

#[derive(Default)]
struct Entry {
    object: Arc<Object>,
    last_use: u64,
    bytes: usize,
    is_copied: bool,
}

impl Cache {
    fn objects(&self) -> MutexGuard<'_, Objects> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// It is not evicted while the result lives.
    pub(super) fn object(&self, key: Hash) -> Arc<Object> {
        let objects = &mut *self.objects();
        objects.uses += 1;
        let entry = objects.entries.entry(key).or_default();
        entry.last_use = objects.uses;
        entry.object.clone()
    }

    /// Call after a download or a copy, while the object is in use.
    pub(super) fn account(&self, key: Hash, is_copied: bool) {
        let objects = &mut *self.objects();
        let Some(entry) = objects.entries.get_mut(&key) else { return };
        objects.totals[usize::from(entry.is_copied)] -= entry.bytes;
        // One block stands for the header and the bookkeeping.
        entry.bytes = BLOCK + entry.object.cached_bytes();
        entry.is_copied |= is_copied;
        let is_copied = entry.is_copied;
        objects.totals[usize::from(is_copied)] += entry.bytes;
        objects.evict(is_copied);
    }
}

impl Objects {
    fn evict(&mut self, is_copied: bool) {
        let budget = if is_copied { CACHED_COPIED } else { CACHED_FOR_GUESTS };
        let total = &mut self.totals[usize::from(is_copied)];
        if *total <= budget {
            return;
        }
        let is_idle = |entry: &Entry| entry.is_copied == is_copied && Arc::strong_count(&entry.object) == 1;
        let mut idle: Vec<_> = self.entries.iter().filter(|(_, e)| is_idle(e)).map(|(n, e)| (e.last_use, *n)).collect();
        idle.sort_unstable();
        // With some room to spare, the next scan is not due at once.
        for (_, key) in idle {
            if *total <= budget / 8 * 7 {
                break;
            }
            *total -= self.entries.remove(&key).map_or(0, |entry| entry.bytes);
        }
    }
}
