//! Restoring volumes that are in use already: whoever serves them reads from a backup what is needed, when it is.

mod cache;
mod object;
mod prefetch;
mod source;
#[cfg(test)]
mod tests;

pub use cache::Cache;

use crate::catalog::Event;
use crate::crew;
use crate::hash::Hash;
use crate::key::Key;
use crate::limits::*;
use crate::manifest::Backup;
use crate::map::Run;
use crate::repository::Repository;
use crate::store::Damaged;
use anyhow::{Context, Result};
use bytes::Bytes;
use object::{Object, frames_of};
use prefetch::Prefetcher;
use source::{ObjectRef, Source};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use uuid::Uuid;

/// A backup from which a volume is being restored.
pub struct Restore {
    source: Source,
    id: Uuid,
    backup: Backup,
    prefetcher: Arc<Prefetcher>,
    /// The uptime at which its record was last renewed, and the task that does it.
    renewal: Mutex<Option<(Duration, Option<JoinHandle<()>>)>>,
    /// The objects that it has reported as damaged.
    reported: std::sync::Mutex<BTreeSet<Hash>>,
}

/// Keeps its objects in the cache.
struct InUse {
    bytes: Bytes,
    _objects: Vec<Arc<Object>>,
}

impl AsRef<[u8]> for InUse {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Bytes of an object's content, and their offset in the result of a read.
type Wanted = (Range<usize>, usize);

impl Repository {
    /// `content` is the backup's [`Backup::content`].
    pub async fn restore(&self, id: Uuid, content: &str, cache: Arc<Cache>) -> Result<Restore> {
        let backup = self.restored_backup(id, content).await?;
        let source = Source { repository: self.clone(), cache };
        let prefetcher = Arc::new(Prefetcher::new(source.clone()));
        Ok(Restore { source, id, backup, prefetcher, renewal: Mutex::default(), reported: Default::default() })
    }
}

impl Restore {
    /// Opens a repository and a restore in it, both at once: a guest may be waiting.
    pub async fn open(location: &str, key: Option<Key>, id: Uuid, content: &str, cache: Arc<Cache>) -> Result<Restore> {
        let repository = Repository::at(location, key)?;
        let (checked, restore) = tokio::join!(repository.check(), repository.restore(id, content, cache));
        checked.and(restore)
    }

    /// Bytes of the disk: whole blocks, at most 16 MiB. No bytes at all: there are only zeros.
    pub async fn read(&self, offset: u64, len: u64) -> Result<Bytes> {
        self.read_with(offset, len, None).await
    }

    /// Like [`Restore::read`], for a guest: also fetches what it is likely to read next.
    pub async fn read_for_guest(&self, offset: u64, len: u64) -> Result<Bytes> {
        self.read_with(offset, len, Some(&self.prefetcher)).await
    }

    async fn read_with(&self, offset: u64, len: u64, prefetcher: Option<&Arc<Prefetcher>>) -> Result<Bytes> {
        let end = offset.checked_add(len).filter(|end| *end <= self.backup.disk.size && len <= MAX_READ);
        let is_whole = offset.is_multiple_of(BLOCK as u64) && len.is_multiple_of(BLOCK as u64);
        let end = end.filter(|_| is_whole).context("a backup cannot be read like that")?;
        self.renew().await;
        let mut reads = vec![];
        for (of, wanted) in self.locate(offset..end, prefetcher).await? {
            let (source, prefetcher) = (self.source.clone(), prefetcher.cloned());
            reads.push(async move { Ok((of.name, read_object(&source, of, wanted, prefetcher).await)) });
        }
        let (mut parts, mut objects) = (vec![], vec![]);
        for (name, read) in crew::all(reads).await? {
            let (object, found) = read.inspect_err(|error| self.report(name, error))?;
            parts.extend(found);
            objects.push(object);
        }
        let bytes = match &parts[..] {
            [] => return Ok(Bytes::new()),
            [(_, only)] if only.len() as u64 == len => only.clone(),
            parts => {
                let mut bytes = vec![0; len as usize];
                parts.iter().for_each(|(at, part)| bytes[*at..][..part.len()].copy_from_slice(part));
                bytes.into()
            }
        };
        Ok(Bytes::from_owner(InUse { bytes, _objects: objects }))
    }

    /// What a range of the disk needs of each object.
    async fn locate(
        &self,
        range: Range<u64>,
        prefetcher: Option<&Arc<Prefetcher>>,
    ) -> Result<BTreeMap<ObjectRef, Vec<Wanted>>> {
        let mut found = BTreeMap::<_, Vec<Wanted>>::new();
        for region in range.start / REGION..range.end.div_ceil(REGION) {
            let Some(name) = self.backup.maps.get(&(region / MAP_REGIONS)) else { continue };
            let map = self.source.map(*name).await.inspect_err(|error| self.report(*name, error))?;
            if let Some(prefetcher) = prefetcher {
                prefetcher.fetch_headers(*name, &map);
            }
            let block = |at: u64| (at.saturating_sub(region * REGION).min(REGION) / BLOCK as u64) as u16;
            let overlap = |run: &Run| run.part(run.block.max(block(range.start)), run.end().min(block(range.end)));
            for run in map.runs((region % MAP_REGIONS) as u16).iter().filter_map(overlap) {
                let target = (run.on_disk(region).start - range.start) as usize;
                found.entry(ObjectRef::of(&run)).or_default().push((run.in_object(), target));
            }
        }
        Ok(found)
    }

    /// Records damage once, so that the next backup heals it.
    fn report(&self, object: Hash, error: &anyhow::Error) {
        if Damaged::caused(error) && self.reported.lock().unwrap_or_else(PoisonError::into_inner).insert(object) {
            let repository = self.source.repository.clone();
            tokio::spawn(async move { repository.record_objects(Event::Damaged, &[object]).await });
        }
    }

    /// Renews its record now and then. No read waits for that, and a read-only repository does without.
    async fn renew(&self) {
        let (mut renewal, now) = (self.renewal.lock().await, self.source.repository.host.uptime());
        if renewal.as_ref().is_none_or(|(begun, _)| now.saturating_sub(*begun) >= RESTORE_RENEWAL) {
            let (repository, id, backup) = (self.source.repository.clone(), self.id, self.backup.clone());
            *renewal = Some((now, Some(tokio::spawn(async move { drop(repository.pin(id, &backup).await) }))));
        }
    }

    /// The volume has everything.
    pub async fn end(&self) -> Result<()> {
        let renewal = self.renewal.lock().await.replace((self.source.repository.host.uptime(), None));
        if let Some((_, Some(task))) = renewal {
            task.await?;
        }
        self.source.repository.end_restore(self.id).await
    }
}

/// Returns the cached object, and the wanted bytes by their offset in the result.
async fn read_object(
    source: &Source,
    of: ObjectRef,
    wanted: Vec<Wanted>,
    prefetcher: Option<Arc<Prefetcher>>,
) -> Result<(Arc<Object>, Vec<(usize, Bytes)>)> {
    let (object, needed) = (source.cached(of), wanted.iter().fold(0, |all, (range, _)| all | frames_of(range)));
    if let Some(prefetcher) = prefetcher {
        prefetcher.note_read(wanted.iter().map(|(range, _)| range.len()).sum());
        prefetcher.fetch(of, &object, needed).await?;
    } else {
        source.fetch(of, &object, needed, || 0).await?;
        source.account(of, true);
    }
    let mut found = vec![];
    for (range, mut target) in wanted {
        for part in object.parts(range).with_context(|| format!("object {} is shorter than a map says", of.name))? {
            target += part.len();
            found.push((target - part.len(), part));
        }
    }
    Ok((object, found))
}
