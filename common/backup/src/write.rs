//! A backup in the making.

use crate::crew::Crew;
use crate::limits::{BLOCK, MAP_REGIONS, REGION, REGION_BLOCKS, UPLOADS};
use crate::manifest::{Backup, Disk};
use crate::map::{Map, Run};
use crate::repository::{Kind, Repository};
use crate::users::User;
use anyhow::{Result, ensure};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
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

/// All that a backup consists of is stored. It is there once it is [committed](Written::commit).
pub struct Written {
    repository: Repository,
    user: User,
    backup: Backup,
}

impl Written {
    /// Only whoever knows that all changes were handed over can say that it is complete.
    pub async fn commit(self) -> Result<Backup> {
        let published = match self.user.check().await {
            Ok(()) => self.repository.publish(&self.backup).await,
            late => late,
        };
        self.user.leave().await;
        published.map(|()| self.backup)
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
    added: u64,
}

impl Repository {
    /// What has to be read of a disk of which `changed` has changed since a backup, bytes: all of a region whose blocks
    /// are in too many objects.
    pub async fn widen(&self, since: &Backup, changed: &[Range<u64>]) -> Result<Vec<Range<u64>>> {
        let (mut wide, mut known): (Vec<Range<u64>>, Option<(u64, Map)>) = (vec![], None);
        for range in changed {
            let mut at = range.start;
            while at < range.end {
                let region = at / REGION;
                let end = range.end.min((region + 1) * REGION);
                let number = region / MAP_REGIONS;
                if known.as_ref().is_none_or(|(n, _)| *n != number) {
                    known = Some((number, self.map_of(Some(since), number).await?));
                }
                let is_scattered = known.as_ref().is_some_and(|(_, map)| map.is_scattered(in_map(region)));
                let next = if is_scattered { region * REGION..(region + 1) * REGION } else { at..end };
                match wide.last_mut().filter(|last| last.end >= next.start) {
                    Some(last) => last.end = last.end.max(next.end),
                    None => wide.push(next),
                }
                at = end;
            }
        }
        Ok(wide)
    }

    async fn map_of(&self, backup: Option<&Backup>, number: u64) -> Result<Map> {
        match backup.and_then(|backup| backup.maps.get(&number)) {
            Some(hash) => self.map(*hash).await,
            None => Ok(Map::default()),
        }
    }

    /// Stores changes, in any order, each region once. What has not changed is as in the backup `since`; without one,
    /// it is zero.
    pub async fn write(
        &self,
        name: &str,
        disk: Disk,
        since: Option<&Backup>,
        changes: Receiver<Change>,
    ) -> Result<Written> {
        let user = self.enter(false).await?;
        match self.store_all(name, disk, since, changes).await {
            Ok(backup) => Ok(Written { repository: self.clone(), user, backup }),
            Err(e) => {
                user.leave().await;
                Err(e)
            }
        }
    }

    async fn store_all(
        &self,
        name: &str,
        disk: Disk,
        since: Option<&Backup>,
        mut changes: Receiver<Change>,
    ) -> Result<Backup> {
        if let Some(since) = since {
            // From here on nobody cleans up. What it consists of may have gone before.
            let is_there = self.has(&since.name).await? && self.backup(&since.name).await? == *since;
            ensure!(is_there, "backup {}, on which this one builds, was deleted meanwhile: try again", since.name);
        }
        let mut maps = self.cut(since, disk.size).await?;
        let (mut crew, mut read, mut added) = (Crew::new(UPLOADS), 0, 0);
        let mut take = |stored: Stored, maps: &mut BTreeMap<u64, Map>| {
            added += stored.added;
            let map = maps.entry(stored.region / MAP_REGIONS).or_default();
            stored.changed.into_iter().for_each(|blocks| map.clear(in_map(stored.region), blocks));
            map.put(in_map(stored.region), stored.runs);
        };
        while let Some(change) = changes.recv().await {
            read += change.changed.iter().map(|blocks| blocks.len() as u64 * BLOCK as u64).sum::<u64>();
            let number = change.region / MAP_REGIONS;
            if let Entry::Vacant(place) = maps.entry(number) {
                place.insert(self.map_of(since, number).await?);
            }
            if let Some(stored) = crew.start(self.clone().store(change)).await? {
                take(stored, &mut maps);
            }
        }
        while let Some(stored) = crew.next().await? {
            take(stored, &mut maps);
        }
        let mut hashes = since.map(|backup| backup.maps.clone()).unwrap_or_default();
        hashes.retain(|number, _| number * MAP_REGIONS * REGION < disk.size);
        for (number, map) in maps {
            hashes.remove(&number);
            if !map.is_empty() {
                let (hash, size) = self.put(Kind::Map, map.encode()?).await?;
                added += size;
                hashes.insert(number, hash);
            }
        }
        let since = since.map(|backup| backup.name.clone());
        Ok(Backup { name: name.into(), disk, since, read, added, maps: hashes })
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

    async fn store(self, Change { region, changed, mut data }: Change) -> Result<Stored> {
        // Neither the object nor its runs may depend on how the blocks were read: equal content is stored once.
        data.sort_unstable_by_key(|(block, _)| *block);
        let content = data.iter().map(|(_, bytes)| &bytes[..]).collect::<Vec<_>>().concat();
        ensure!(content.len() as u64 <= REGION, "a region has more blocks than fit");
        let (mut runs, mut at) = (Vec::<Run>::new(), 0);
        if content.is_empty() {
            return Ok(Stored { region, changed, runs, added: 0 });
        }
        let (object, added) = self.put(Kind::Data, content).await?;
        for (block, bytes) in data {
            let count = (bytes.len() / BLOCK) as u16;
            match runs.last_mut().filter(|last| last.end() == block) {
                Some(last) => last.count += count,
                None => runs.push(Run { block, count, at, object }),
            }
            at += count;
        }
        Ok(Stored { region, changed, runs, added })
    }
}

/// The number of a region in its map.
fn in_map(region: u64) -> u16 {
    (region % MAP_REGIONS) as u16
}
