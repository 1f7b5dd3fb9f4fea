//! What a backup holds.

use crate::crew::Crew;
use crate::hash::Hash;
use crate::limits::{BLOCK, DOWNLOADS, MAP_REGIONS, REGION};
use crate::manifest::Backup;
use crate::map::Run;
use crate::repository::{Kind, Repository};
use anyhow::{Context, Result};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::mpsc::Sender;

/// Whole blocks of a disk that are not zero.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Bytes from the disk's start.
    pub offset: u64,
    pub bytes: Vec<u8>,
}

impl Repository {
    /// Hands over all that is not zero, in any order. It ends early if nobody wants the rest.
    pub async fn read_backup(&self, backup: &Backup, pieces: Sender<Piece>) -> Result<()> {
        let work = async |_: &_| {
            let mut crew = Crew::new(DOWNLOADS);
            for (number, hash) in &backup.maps {
                for (region, runs) in self.map(*hash).await?.regions() {
                    let start = (number * MAP_REGIONS + u64::from(region)) * REGION;
                    crew.start(self.clone().read_region(start, runs.to_vec(), pieces.clone())).await?;
                }
            }
            while crew.next().await?.is_some() {}
            Ok(())
        };
        self.work(false, work).await
    }

    async fn read_region(self, start: u64, runs: Vec<Run>, pieces: Sender<Piece>) -> Result<()> {
        let mut by_object: BTreeMap<Hash, Vec<Run>> = BTreeMap::new();
        runs.into_iter().for_each(|run| by_object.entry(run.object).or_default().push(run));
        for (object, runs) in by_object {
            let content = self.get(Kind::Data, object).await?;
            for run in runs {
                let from = usize::from(run.at) * BLOCK;
                let bytes = content.get(from..from + usize::from(run.count) * BLOCK);
                let bytes = bytes.with_context(|| format!("object {object} is shorter than a map says"))?.to_vec();
                let offset = start + u64::from(run.block) * BLOCK as u64;
                if pieces.send(Piece { offset, bytes }).await.is_err() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Reads all that backups consist of, once. What is wrong, one line each.
    pub async fn verify(&self, backups: &[Backup]) -> Result<Vec<String>> {
        self.work(false, async |_| self.find_damage(backups).await).await
    }

    async fn find_damage(&self, backups: &[Backup]) -> Result<Vec<String>> {
        let (mut wrong, mut seen) = (vec![], BTreeSet::new());
        let mut crew = Crew::new(DOWNLOADS);
        for backup in backups {
            for hash in backup.maps.values() {
                let map = match self.map(*hash).await {
                    Ok(map) => map,
                    Err(e) => {
                        wrong.push(format!("{}: {e:#}", backup.name));
                        continue;
                    }
                };
                for object in map.objects() {
                    if seen.insert(object) {
                        let (repository, name) = (self.clone(), backup.name.clone());
                        let look = async move {
                            let found = repository.get(Kind::Data, object).await;
                            Ok(found.err().map(|e| format!("{name}: {e:#}")))
                        };
                        wrong.extend(crew.start(look).await?.flatten());
                    }
                }
            }
        }
        while let Some(found) = crew.next().await? {
            wrong.extend(found);
        }
        Ok(wrong)
    }
}
