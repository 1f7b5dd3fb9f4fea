//! A backup in the making.
//!
//! A backup that is committed refers to no object that is recorded as damaged.

use crate::catalog::Event;
use crate::crew::Crew;
use crate::hash::Hash;
use crate::limits::{BLOCK, FRAME, MAP_REGIONS, REGION, REGION_BLOCKS, UPLOADS};
use crate::manifest::{Backup, Disk, Owner};
use crate::map::{Map, Run};
use crate::objects::Put;
use crate::repository::Repository;
use crate::store::Damaged;
use crate::users::{Purpose, User};
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::mpsc::Receiver;

/// What has changed of a region.
#[derive(Clone, Debug)]
pub struct Change {
    /// Its number on the disk.
    pub region: u64,
    /// Blocks that may have changed, counted in the region.
    pub changed: Vec<Range<u16>>,
    /// Those of them that are not zero: the first, and their content; in any order.
    pub data: Vec<(u16, Vec<u8>)>,
}

/// The fields of a manifest that the caller knows, and how to write the backup.
#[derive(Clone, Debug)]
pub struct NewBackup {
    pub name: String,
    pub disk: Disk,
    pub owner: Option<Owner>,
    pub settings: serde_json::Value,
    /// Uploads objects even if they exist, which heals damage that nobody has found yet.
    pub rewrite: bool,
}

impl NewBackup {
    pub fn plain(name: &str, disk: Disk) -> NewBackup {
        NewBackup { name: name.into(), disk, owner: None, settings: serde_json::Value::Null, rewrite: false }
    }
}

/// All that a backup consists of is stored. It is there once it is [committed](Written::commit).
pub struct Written {
    repository: Repository,
    user: User,
    backup: Backup,
    objects: Objects,
}

#[derive(Default)]
struct Objects {
    /// Those that a backup has written or found, by path. Those of its base are not among them.
    put: BTreeMap<String, Hash>,
    /// The damaged ones that it has written again.
    healed: BTreeSet<Hash>,
}

impl Written {
    /// Only whoever knows that all changes were handed over can say that it is complete.
    pub async fn commit(self) -> Result<Backup> {
        let published = self.publish().await;
        self.user.leave().await;
        published.map(|()| self.backup)
    }

    async fn publish(&self) -> Result<()> {
        let Written { repository, user, backup, objects: Objects { put, healed } } = self;
        repository.store.sync().await?;
        repository.confirm_objects(put, healed).await?;
        repository.record_objects(Event::Healed, &Vec::from_iter(healed.iter().copied())).await?;
        repository.check_undamaged(backup).await?;
        repository.extend_retention(backup, &user.path()).await?;
        if !mutant!("a backup outlives its lock") {
            user.check().await?;
        }
        repository.publish(backup).await?;
        if !user.is_valid() && !mutant!("a backup outlives its lock") {
            // The process was suspended after the check, and a clean-up may have run meanwhile.
            repository.withdraw(&backup.name).await.context("the backup has lost its lock, and must be deleted")?;
            bail!("the backup has lost its lock on the repository: try again");
        }
        repository.confirm_manifest(backup).await?;
        // The backup is safe without this: its name was recorded with the lock.
        let _ = repository.expect(&backup.name).await;
        Ok(())
    }

    /// Leaves what was stored to the next attempt, or to a clean-up.
    pub async fn abandon(self) {
        self.user.leave().await;
    }
}

/// A change that is stored.
struct Stored {
    region: u64,
    changed: Vec<Range<u16>>,
    runs: Vec<Run>,
    objects: Vec<Put>,
}

/// What the uploads of one backup share.
struct Uploads {
    repository: Repository,
    rewrite: bool,
    damaged: BTreeSet<Hash>,
}

/// The maps that have changed, and the totals so far.
#[derive(Default)]
struct Progress {
    maps: BTreeMap<u64, Map>,
    read: u64,
    added: u64,
    objects: Objects,
}

impl Progress {
    fn count(&mut self, put: &Put, damaged: &BTreeSet<Hash>) {
        self.added += put.added;
        self.objects.put.insert(put.path.clone(), put.name);
        self.objects
            .healed
            .extend(damaged.get(&put.name).filter(|_| put.added > 0 || mutant!("damaged objects are reused")));
    }

    fn take(&mut self, stored: Stored, damaged: &BTreeSet<Hash>) {
        stored.objects.iter().for_each(|put| self.count(put, damaged));
        let map = self.maps.entry(stored.region / MAP_REGIONS).or_default();
        stored.changed.into_iter().for_each(|blocks| map.clear(in_map(stored.region), blocks));
        map.put(in_map(stored.region), stored.runs);
    }
}

impl Repository {
    /// Stores changes, in any order, each region once. What has not changed is as in the backup `since`; without one,
    /// it is zero.
    pub async fn write(&self, new: NewBackup, since: Option<&Backup>, changes: Receiver<Change>) -> Result<Written> {
        self.repair_description().await?;
        self.keep_reserve().await?;
        let (user, catalog) = self.enter(Purpose::Backup(&new.name)).await?;
        // A damaged map hides the damage of its objects from `verify`, so no object is trusted while any is damaged.
        let rewrite = new.rewrite || !catalog.damaged.is_empty() && !mutant!("damaged objects are reused");
        let uploads = Arc::new(Uploads { repository: self.clone(), rewrite, damaged: catalog.damaged });
        match self.store_all(&uploads, new, since, changes).await {
            Ok((backup, objects)) => Ok(Written { repository: self.clone(), user, backup, objects }),
            Err(e) => {
                user.leave().await;
                Err(e)
            }
        }
    }

    async fn store_all(
        &self,
        uploads: &Arc<Uploads>,
        new: NewBackup,
        since: Option<&Backup>,
        mut changes: Receiver<Change>,
    ) -> Result<(Backup, Objects)> {
        if let Some(since) = since.filter(|_| !mutant!("a deleted backup may be a base")) {
            // From here on nobody cleans up. What it consists of may have gone before.
            let is_there = self.find(&since.name).await?.as_ref() == Some(since);
            ensure!(is_there, "backup {}, on which this one builds, was deleted meanwhile: try again", since.name);
        }
        let NewBackup { name, disk, owner, settings, .. } = new;
        let mut progress = Progress { maps: self.cut(since, disk.size).await?, ..Progress::default() };
        let mut crew = Crew::new(UPLOADS);
        while let Some(change) = changes.recv().await {
            progress.read += change.changed.iter().map(|blocks| blocks.len() as u64 * BLOCK as u64).sum::<u64>();
            let number = change.region / MAP_REGIONS;
            if let Entry::Vacant(place) = progress.maps.entry(number) {
                place.insert(self.map_of(since, number).await?);
            }
            if let Some(stored) = crew.start(uploads.clone().store(change)).await? {
                progress.take(stored, &uploads.damaged);
            }
        }
        while let Some(stored) = crew.next().await? {
            progress.take(stored, &uploads.damaged);
        }
        let mut maps = since.map(|backup| backup.maps.clone()).unwrap_or_default();
        maps.retain(|number, _| number * MAP_REGIONS * REGION < disk.size);
        for (number, map) in std::mem::take(&mut progress.maps) {
            maps.remove(&number);
            if !map.is_empty() {
                let put = self.put_map(&map, uploads.rewrite).await?;
                progress.count(&put, &uploads.damaged);
                maps.insert(number, put.name);
            }
        }
        let (since, Progress { read, added, objects, .. }) = (since.map(|backup| backup.name.clone()), progress);
        Ok((Backup { name, disk, since, read, added, owner, settings, maps }, objects))
    }

    async fn map_of(&self, backup: Option<&Backup>, number: u64) -> Result<Map> {
        let Some(name) = backup.and_then(|backup| backup.maps.get(&number)) else { return Ok(Map::default()) };
        let map = self.map(*name).await;
        if map.as_ref().is_err_and(Damaged::caused) {
            // The next attempt does without this base.
            self.record_objects(Event::Damaged, &[*name]).await?;
        }
        map
    }

    /// The map in which a disk ends that has become smaller: what was behind its end is zero if it grows again.
    async fn cut(&self, since: Option<&Backup>, size: u64) -> Result<BTreeMap<u64, Map>> {
        let Some(since) = since.filter(|backup| backup.disk.size > size) else { return Ok(BTreeMap::new()) };
        let number = size / REGION / MAP_REGIONS;
        let mut map = self.map_of(Some(since), number).await?;
        for region in size / REGION..(number + 1) * MAP_REGIONS {
            let first = size.saturating_sub(region * REGION).div_ceil(BLOCK as u64) as u16;
            map.clear(in_map(region), first..REGION_BLOCKS);
        }
        Ok([(number, map)].into())
    }

    /// Damage may have been found since the backup was planned.
    async fn check_undamaged(&self, backup: &Backup) -> Result<()> {
        let damaged = self.catalog().await?.damaged;
        for (number, name) in backup.maps.iter().filter(|_| !damaged.is_empty()).collect::<Vec<_>>() {
            let is_damaged =
                damaged.contains(name) || !self.map_of(Some(backup), *number).await?.objects().is_disjoint(&damaged);
            ensure!(!is_damaged, "damage was found in objects that this backup shares: the next attempt heals them");
        }
        Ok(())
    }
}

impl Uploads {
    async fn store(self: Arc<Self>, Change { region, changed, mut data }: Change) -> Result<Stored> {
        // Neither the object nor its runs may depend on how the blocks were read: equal content is stored once.
        data.sort_unstable_by_key(|(block, _)| *block);
        let content = Bytes::from(data.iter().map(|(_, bytes)| &bytes[..]).collect::<Vec<_>>().concat());
        ensure!(content.len() as u64 <= REGION, "a region has more blocks than fit");
        let (mut runs, mut at, frames) = (Vec::<Run>::new(), 0, content.len().div_ceil(FRAME) as u8);
        if content.is_empty() {
            return Ok(Stored { region, changed, runs, objects: vec![] });
        }
        let mut objects = vec![self.repository.put_data(content.clone(), self.rewrite).await?];
        if !self.damaged.is_empty() {
            objects.extend(self.repository.heal_unframed(content, &self.damaged).await?);
        }
        for (block, bytes) in data {
            let count = (bytes.len() / BLOCK) as u16;
            match runs.last_mut().filter(|last| last.end() == block) {
                Some(last) => last.count += count,
                None => runs.push(Run { block, count, at, object: objects[0].name, frames }),
            }
            at += count;
        }
        Ok(Stored { region, changed, runs, objects })
    }
}

/// The number of a region in its map.
fn in_map(region: u64) -> u16 {
    (region % MAP_REGIONS) as u16
}
