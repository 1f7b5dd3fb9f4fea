//! Restoring volumes that are in use already: whoever serves them reads from a backup what is needed, when it is.
//!
//! For each such volume the backup is described once more, in `restores/`. So it can be deleted meanwhile, and a
//! clean-up leaves what the volume needs.

use crate::crew::Crew;
use crate::hash::Hash;
use crate::key::Key;
use crate::limits::*;
use crate::manifest::Backup;
use crate::map::{Map, Run};
use crate::recent::Recent;
use crate::repository::{Kind, Repository};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Instant, SystemTime};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use uuid::Uuid;

const RESTORES: &str = "restores/";

fn path_of(id: Uuid) -> String {
    format!("{RESTORES}{id}")
}

/// What was read last, of all repositories: what has the same name has the same content.
pub struct Cache {
    maps: Recent<Map>,
    regions: Recent<Vec<u8>>,
}

impl Default for Cache {
    fn default() -> Cache {
        Cache { maps: Recent::new(KEPT_MAPS), regions: Recent::new(KEPT_REGIONS) }
    }
}

/// A region that is in use.
struct Cached(Arc<Vec<u8>>);

impl AsRef<[u8]> for Cached {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// A backup from which a volume is being restored.
pub struct Restore {
    repository: Repository,
    id: Uuid,
    backup: Backup,
    cache: Arc<Cache>,
    /// When the repository was last told that the backup is needed, and the task that tells it.
    renewal: Mutex<Option<(Instant, Option<JoinHandle<()>>)>>,
}

impl Repository {
    /// Keeps what a volume needs that is about to be restored from a backup.
    pub async fn begin_restore(&self, name: &str) -> Result<(Uuid, Backup)> {
        let id = Uuid::new_v4();
        let keep = async |_: &_| {
            // Nobody cleans up from here on, so a backup that is found has all of its objects.
            let backup = self.backup(name).await?;
            self.describe(&path_of(id), &backup).await?;
            Ok((id, backup))
        };
        self.work(false, keep).await
    }

    /// The volume has everything, or was never made.
    pub async fn end_restore(&self, id: Uuid) -> Result<()> {
        self.operator.delete(&path_of(id)).await.map_err(|e| self.failed(&e))
    }

    pub async fn restore(&self, id: Uuid, cache: Arc<Cache>) -> Result<Restore> {
        let backup = self.described(&path_of(id)).await?;
        let backup = backup.with_context(|| format!("{} has forgotten the restore {id}", self.address()))?;
        Ok(Restore { repository: self.clone(), id, backup, cache, renewal: Mutex::default() })
    }

    /// The backups that volumes are being restored from.
    pub(crate) async fn restores(&self, now: SystemTime) -> Result<Vec<Backup>> {
        let (mut needed, mut stale) = (vec![], vec![]);
        for entry in self.operator.list(RESTORES).await.map_err(|e| self.failed(&e))? {
            let path = entry.path();
            let Some(at) = self.marked_at(path).await?.filter(|_| !path.ends_with('/')) else { continue };
            if now.duration_since(at).is_ok_and(|age| age > RESTORE_STALE) {
                self.check_deletable(path).await?;
                stale.push(path.to_string());
            } else {
                needed.extend(self.described(path).await?);
            }
        }
        self.operator.delete_iter(stale).await.map_err(|e| self.failed(&e))?;
        Ok(needed)
    }
}

impl Restore {
    /// Opens a repository and a restore in it, both at once: a guest may be waiting.
    pub async fn open(location: &str, key: Option<Key>, id: Uuid, cache: Arc<Cache>) -> Result<Restore> {
        let repository = Repository::existing(location, key)?;
        let (checked, restore) = tokio::join!(repository.check(), repository.restore(id, cache));
        checked.and(restore)
    }

    /// Bytes of the disk: whole blocks, at most 16 MiB. No bytes at all: there are only zeros.
    pub async fn read(&self, offset: u64, len: u64) -> Result<Bytes> {
        let end = offset.checked_add(len).filter(|end| *end <= self.backup.disk.size && len <= MAX_READ);
        let is_whole = offset.is_multiple_of(BLOCK as u64) && len.is_multiple_of(BLOCK as u64);
        let end = end.filter(|_| is_whole).context("a backup cannot be read like that")?;
        self.renew().await;
        let mut bytes = vec![];
        for region in offset / REGION..end.div_ceil(REGION) {
            let start = region * REGION;
            let part = offset.saturating_sub(start) as usize..(end - start).min(REGION) as usize;
            let Some(found) = self.read_region(region, part).await? else { continue };
            if found.len() as u64 == len {
                return Ok(found);
            }
            bytes.resize(len as usize, 0);
            bytes[start.saturating_sub(offset) as usize..][..found.len()].copy_from_slice(&found);
        }
        Ok(bytes.into())
    }

    /// Bytes of a region, which stays in the cache as long as they are used; none: they are zeros.
    async fn read_region(&self, region: u64, part: Range<usize>) -> Result<Option<Bytes>> {
        let Some(map) = self.map(region / MAP_REGIONS).await? else { return Ok(None) };
        let runs = map.runs((region % MAP_REGIONS) as u16);
        let overlaps =
            |run: &Run| usize::from(run.block) * BLOCK < part.end && part.start < usize::from(run.end()) * BLOCK;
        if !runs.iter().any(overlaps) {
            return Ok(None);
        }
        let content = self.cache.regions.get(name_of(runs), self.assemble(runs)).await?;
        Ok(Some(Bytes::from_owner(Cached(content)).slice(part)))
    }

    /// Downloads the objects of a region, several at a time, and puts their blocks in place.
    async fn assemble(&self, runs: &[Run]) -> Result<Vec<u8>> {
        let too_short = |object: Hash| format!("object {object} is shorter than a map says");
        if let [Run { count: REGION_BLOCKS, object, .. }] = *runs {
            let content = self.repository.get(Kind::Data, object).await?;
            ensure!(content.len() as u64 == REGION, too_short(object));
            return Ok(content);
        }
        let (mut crew, mut region) = (Crew::new(MAX_OBJECTS), vec![0; REGION as usize]);
        let mut place = |(object, content): (Hash, Vec<u8>)| {
            for run in runs.iter().filter(|run| run.object == object) {
                let [from, to, len] = [run.at, run.block, run.count].map(|blocks| usize::from(blocks) * BLOCK);
                region[to..to + len].copy_from_slice(content.get(from..from + len).with_context(|| too_short(object))?);
            }
            anyhow::Ok(())
        };
        for object in runs.iter().map(|run| run.object).collect::<BTreeSet<_>>() {
            let repository = self.repository.clone();
            let read = async move { Ok((object, repository.get(Kind::Data, object).await?)) };
            crew.start(read).await?.map(&mut place).transpose()?;
        }
        while let Some(read) = crew.next().await? {
            place(read)?;
        }
        Ok(region)
    }

    async fn map(&self, number: u64) -> Result<Option<Arc<Map>>> {
        let Some(hash) = self.backup.maps.get(&number) else { return Ok(None) };
        self.cache.maps.get(*hash, self.repository.map(*hash)).await.map(Some)
    }

    /// Says now and then that it goes on. No read waits for the repository to take that in.
    async fn renew(&self) {
        let mut renewal = self.renewal.lock().await;
        if renewal.as_ref().is_none_or(|(begun, _)| begun.elapsed() >= RESTORE_RENEWAL) {
            let (repository, path, backup) = (self.repository.clone(), path_of(self.id), self.backup.clone());
            // Whoever may only read the repository has thirty days to read all of it.
            let task = tokio::spawn(async move { drop(repository.describe(&path, &backup).await) });
            *renewal = Some((Instant::now(), Some(task)));
        }
    }

    /// The volume has everything.
    pub async fn end(&self) -> Result<()> {
        let renewal = self.renewal.lock().await.replace((Instant::now(), None));
        if let Some((_, Some(task))) = renewal {
            task.await?;
        }
        self.repository.end_restore(self.id).await
    }
}

/// Regions with the same name have the same content.
fn name_of(runs: &[Run]) -> Hash {
    let mut bytes = vec![];
    for run in runs {
        bytes.extend([run.block, run.count, run.at].map(u16::to_le_bytes).as_flattened());
        bytes.extend(run.object.bytes());
    }
    Hash::of(&bytes)
}
