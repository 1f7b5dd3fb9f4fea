//! The parts of data objects that were fetched for volumes that are being restored.
//!
//! An object has one download at a time, so nothing is fetched twice while it is cached. Objects that are in use stay.
//! Complete and partial objects have separate budgets: the background copy passes through complete ones at full speed,
//! and must not evict the frames that guests have fetched before it comes to them.

use crate::frames::Header;
use crate::hash::Hash;
use crate::limits::{BLOCK, CACHED_COMPLETE, CACHED_PARTIAL, KEPT_MAPS};
use crate::map::Map;
use crate::recent::Recent;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Shared by all repositories: equal names mean equal content.
pub struct Cache {
    pub(crate) maps: Recent<Map>,
    objects: Mutex<Objects>,
}

impl Default for Cache {
    fn default() -> Cache {
        Cache { maps: Recent::new(KEPT_MAPS), objects: Mutex::default() }
    }
}

#[derive(Default)]
pub struct Object {
    pub header: Option<Arc<Header>>,
    /// By their offset in the content. They do not overlap.
    pub segments: BTreeMap<usize, Bytes>,
    pub is_complete: bool,
}

impl Object {
    /// What is cached from this offset on, without a gap or a copy.
    pub fn at(&self, offset: usize) -> Option<Bytes> {
        let (start, segment) = self.segments.range(..=offset).next_back()?;
        (offset - start < segment.len()).then(|| segment.slice(offset - start..))
    }

    /// `None` if some of it is not cached.
    pub fn parts(&self, mut range: Range<usize>) -> Option<Vec<Bytes>> {
        let mut parts = vec![];
        while !range.is_empty() {
            let mut part = self.at(range.start)?;
            part.truncate(range.len());
            range.start += part.len();
            parts.push(part);
        }
        Some(parts)
    }
}

pub type Shared = Arc<tokio::sync::Mutex<Object>>;

#[derive(Default)]
struct Objects {
    entries: BTreeMap<Hash, Entry>,
    uses: u64,
    /// Bytes of the partial and of the complete objects.
    totals: [usize; 2],
}

#[derive(Default)]
struct Entry {
    object: Shared,
    last_use: u64,
    bytes: usize,
    is_complete: bool,
}

impl Cache {
    fn objects(&self) -> MutexGuard<'_, Objects> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// It is not evicted while the result lives.
    pub(crate) fn object(&self, name: Hash) -> Shared {
        let objects = &mut *self.objects();
        objects.uses += 1;
        let entry = objects.entries.entry(name).or_default();
        entry.last_use = objects.uses;
        entry.object.clone()
    }

    /// Call after a download, while the object is in use.
    pub(crate) fn account(&self, name: Hash, object: &Object) {
        let objects = &mut *self.objects();
        let Some(entry) = objects.entries.get_mut(&name) else { return };
        objects.totals[usize::from(entry.is_complete)] -= entry.bytes;
        // One block stands for the header and the bookkeeping.
        entry.bytes = BLOCK + object.segments.values().map(Bytes::len).sum::<usize>();
        entry.is_complete = object.is_complete;
        objects.totals[usize::from(entry.is_complete)] += entry.bytes;
        objects.evict(object.is_complete);
    }
}

impl Objects {
    fn evict(&mut self, is_complete: bool) {
        let budget = if is_complete { CACHED_COMPLETE } else { CACHED_PARTIAL };
        let total = &mut self.totals[usize::from(is_complete)];
        if *total <= budget {
            return;
        }
        let is_idle = |entry: &Entry| entry.is_complete == is_complete && Arc::strong_count(&entry.object) == 1;
        let mut idle: Vec<_> = self.entries.iter().filter(|(_, e)| is_idle(e)).map(|(n, e)| (e.last_use, *n)).collect();
        idle.sort_unstable();
        // With some room to spare, the next scan is not due at once.
        for (_, name) in idle {
            if *total <= budget / 8 * 7 {
                break;
            }
            *total -= self.entries.remove(&name).map_or(0, |entry| entry.bytes);
        }
    }
}
