//! Removes objects that no backup needs.

use crate::hash::Hash;
use crate::location::UNNAMED;
use crate::repository::{Kind, Repository};
use crate::users::User;
use anyhow::Result;
use std::collections::BTreeSet;

/// Objects that are deleted with one request, at most.
const BATCH: usize = 1000;

/// What was removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cleaned {
    pub objects: u64,
    /// As far as the repository tells their sizes.
    pub bytes: u64,
}

impl Repository {
    /// Removes what deleted backups and broken attempts have left. Nobody may work here meanwhile.
    pub async fn clean(&self) -> Result<Cleaned> {
        self.work(true, async |user| self.remove_needless(user).await).await
    }

    async fn remove_needless(&self, user: &User) -> Result<Cleaned> {
        // If a backup cannot be read, nothing is removed.
        let (mut maps, mut data) = (BTreeSet::new(), BTreeSet::new());
        let mut backups = self.backups().await?;
        backups.extend(self.restores(user.now().await?).await?);
        // A deleted backup must not come back after a power failure, without its objects.
        self.settle().await?;
        for backup in backups {
            for hash in backup.maps.values() {
                if maps.insert(*hash) {
                    data.extend(self.map(*hash).await?.objects());
                }
            }
        }
        let broken = self.operator.list(UNNAMED).await.map_err(|e| self.failed(&e))?;
        let broken: Vec<String> =
            broken.iter().map(|entry| entry.path().to_string()).filter(|p| p != UNNAMED).collect();
        self.operator.delete_iter(broken).await.map_err(|e| self.failed(&e))?;
        let mut cleaned = Cleaned::default();
        for (kind, needed) in [(Kind::Map, maps), (Kind::Data, data)] {
            let found = self.operator.list(kind.folder()).await.map_err(|e| self.failed(&e))?;
            let is_needless = |path: &str| {
                let name = path.strip_prefix(kind.folder()).and_then(|name| Hash::try_from(name.to_string()).ok());
                name.is_some_and(|hash| !needed.contains(&hash))
            };
            let needless: Vec<_> = found.into_iter().filter(|entry| is_needless(entry.path())).collect();
            for batch in needless.chunks(BATCH) {
                user.check().await?;
                let paths: Vec<String> = batch.iter().map(|entry| entry.path().to_string()).collect();
                self.operator.delete_iter(paths).await.map_err(|e| self.failed(&e))?;
                cleaned.objects += batch.len() as u64;
                cleaned.bytes += batch.iter().map(|entry| entry.metadata().content_length()).sum::<u64>();
            }
        }
        Ok(cleaned)
    }
}
