//! Restoring volumes that are in use already: whoever serves them reads from a backup what is needed, when it is.

use crate::cache::{Cache, Object, Shared};
use crate::catalog::Event;
use crate::crew;
use crate::frames::{Header, header_len};
use crate::hash::Hash;
use crate::key::Key;
use crate::limits::*;
use crate::manifest::Backup;
use crate::map::Run;
use crate::objects::{DATA, compute};
use crate::repository::Repository;
use crate::store::{Damaged, Extent};
use anyhow::{Context, Result};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use uuid::Uuid;

/// A backup from which a volume is being restored.
pub struct Restore {
    repository: Repository,
    id: Uuid,
    backup: Backup,
    cache: Arc<Cache>,
    /// The uptime at which its record was last renewed, and the task that does it.
    renewal: Mutex<Option<(Duration, Option<JoinHandle<()>>)>>,
    /// The objects that it has reported as damaged.
    reported: std::sync::Mutex<BTreeSet<Hash>>,
}

/// Keeps its objects in the cache.
struct InUse {
    bytes: Bytes,
    _objects: Vec<Shared>,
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
        let (repository, backup) = (self.clone(), self.restored_backup(id, content).await?);
        Ok(Restore { repository, id, backup, cache, renewal: Mutex::default(), reported: Default::default() })
    }

    /// Fetches what the cache lacks of these frames.
    async fn fetch(&self, name: Hash, count: usize, frames: &BTreeSet<usize>, object: &mut Object) -> Result<()> {
        let missing: Vec<usize> = frames.iter().copied().filter(|frame| object.at(frame * FRAME).is_none()).collect();
        if missing.is_empty() || object.is_complete {
            return Ok(());
        }
        // Objects of 0.2.0 have no frames. For a tiny one, a second round trip would cost more than it saves.
        if count == 0 || object.segments.is_empty() && count <= missing.len() + 1 {
            match self.data_object(name).await {
                // The damage may be in the one frame that is not needed.
                Err(error) if count > missing.len() && Damaged::caused(&error) => {}
                content => {
                    (object.segments, object.is_complete) = ([(0, content?.into())].into(), true);
                    return Ok(());
                }
            }
        }
        // It is kept only after a success: an object that was healed may have another one.
        let header = match object.header.take() {
            Some(header) => header,
            None => {
                let stored = self.read_range(name, 0..header_len(self.key.as_deref(), count)).await?;
                Arc::new(Header::decode(self.key.as_deref(), name, &stored).ok_or_else(|| self.damaged_data(name))?)
            }
        };
        let runs = missing.chunk_by(|a, b| a + 1 == *b).map(|run| run[0]..run[0] + run.len());
        let reads: Vec<_> = runs.map(|frames| self.clone().fetch_frames(name, header.clone(), frames)).collect();
        object.segments.extend(crew::all(reads).await?);
        object.is_complete = (0..header.frames()).all(|frame| object.at(frame * FRAME).is_some());
        object.header = Some(header);
        Ok(())
    }

    /// Returns their offset in the content, too.
    async fn fetch_frames(self, name: Hash, header: Arc<Header>, frames: Range<usize>) -> Result<(usize, Bytes)> {
        let place = header.locate(&frames).filter(|place| !place.is_empty()).ok_or_else(|| self.damaged_data(name))?;
        let (stored, key, offset) = (self.read_range(name, place).await?, self.key.clone(), frames.start * FRAME);
        let decoded = compute(stored.len(), move || header.decode_frames(key.as_deref(), frames, &stored)).await??;
        if decoded.lost.is_empty() { Ok((offset, decoded.content.into())) } else { Err(self.damaged_data(name)) }
    }

    async fn read_range(&self, name: Hash, range: Range<usize>) -> Result<Vec<u8>> {
        let path = format!("{DATA}{name}");
        let found = self.store.read(&path, Extent::Range(range.start as u64..range.end as u64)).await?;
        found.ok_or_else(|| self.damaged(&path, "is missing"))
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
        let end = offset.checked_add(len).filter(|end| *end <= self.backup.disk.size && len <= MAX_READ);
        let is_whole = offset.is_multiple_of(BLOCK as u64) && len.is_multiple_of(BLOCK as u64);
        let end = end.filter(|_| is_whole).context("a backup cannot be read like that")?;
        self.renew().await;
        let mut reads = vec![];
        for ((name, count), wanted) in self.locate(offset..end).await? {
            let (repository, cache) = (self.repository.clone(), self.cache.clone());
            reads.push(async move { Ok((name, read_object(&repository, &cache, name, count, wanted).await)) });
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

    /// What a range of the disk needs of each object, by its name and number of frames.
    async fn locate(&self, range: Range<u64>) -> Result<BTreeMap<(Hash, u8), Vec<Wanted>>> {
        let mut found = BTreeMap::<_, Vec<Wanted>>::new();
        for region in range.start / REGION..range.end.div_ceil(REGION) {
            let Some(name) = self.backup.maps.get(&(region / MAP_REGIONS)) else { continue };
            let map = self.cache.maps.get(*name, self.repository.map(*name)).await;
            let map = map.inspect_err(|error| self.report(*name, error))?;
            let block = |at: u64| (at.saturating_sub(region * REGION).min(REGION) / BLOCK as u64) as u16;
            let overlap = |run: &Run| run.part(run.block.max(block(range.start)), run.end().min(block(range.end)));
            for run in map.runs((region % MAP_REGIONS) as u16).iter().filter_map(overlap) {
                let target = (run.on_disk(region).start - range.start) as usize;
                found.entry((run.object, run.frames)).or_default().push((run.in_object(), target));
            }
        }
        Ok(found)
    }

    /// Records damage once, so that the next backup heals it.
    fn report(&self, object: Hash, error: &anyhow::Error) {
        if Damaged::caused(error) && self.reported.lock().unwrap_or_else(PoisonError::into_inner).insert(object) {
            let repository = self.repository.clone();
            tokio::spawn(async move { repository.record_objects(Event::Damaged, &[object]).await });
        }
    }

    /// Renews its record now and then. No read waits for that, and a read-only repository does without.
    async fn renew(&self) {
        let (mut renewal, now) = (self.renewal.lock().await, self.repository.host.uptime());
        if renewal.as_ref().is_none_or(|(begun, _)| now.saturating_sub(*begun) >= RESTORE_RENEWAL) {
            let (repository, id, backup) = (self.repository.clone(), self.id, self.backup.clone());
            *renewal = Some((now, Some(tokio::spawn(async move { drop(repository.pin(id, &backup).await) }))));
        }
    }

    /// The volume has everything.
    pub async fn end(&self) -> Result<()> {
        let renewal = self.renewal.lock().await.replace((self.repository.host.uptime(), None));
        if let Some((_, Some(task))) = renewal {
            task.await?;
        }
        self.repository.end_restore(self.id).await
    }
}

/// Returns the cached object, and the wanted bytes by their offset in the result.
async fn read_object(
    repository: &Repository,
    cache: &Cache,
    name: Hash,
    count: u8,
    wanted: Vec<Wanted>,
) -> Result<(Shared, Vec<(usize, Bytes)>)> {
    let frames: BTreeSet<usize> =
        wanted.iter().flat_map(|(range, _)| range.start / FRAME..range.end.div_ceil(FRAME)).collect();
    let shared = cache.object(name);
    let mut object = shared.lock().await;
    let missing = frames.iter().filter(|frame| object.at(*frame * FRAME).is_none());
    let ahead =
        missing.flat_map(|frame| *frame..usize::from(count).min(frame + FETCHED_FRAMES).max(frame + 1)).collect();
    let mut fetched = repository.fetch(name, count.into(), &ahead, &mut object).await;
    if fetched.as_ref().is_err_and(Damaged::caused) {
        // The damage may be in a frame that is not needed.
        fetched = repository.fetch(name, count.into(), &frames, &mut object).await;
    }
    cache.account(name, &object);
    fetched?;
    let mut found = vec![];
    for (range, mut target) in wanted {
        for part in object.parts(range).with_context(|| format!("object {name} is shorter than a map says"))? {
            target += part.len();
            found.push((target - part.len(), part));
        }
    }
    drop(object);
    Ok((shared, found))
}
