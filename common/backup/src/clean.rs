//! Deletes objects that no backup needs, in two runs.
//!
//! A run marks what it finds unreferenced in `garbage.json`. It deletes only what an earlier run has marked at least a
//! grace period ago, and every run since has found unreferenced too. A run that cannot read every manifest and map
//! changes nothing, because it cannot know what they refer to.

use crate::backups::Inventory;
use crate::catalog::{Catalog, Event};
use crate::crew;
use crate::document::Versions;
use crate::hash::Hash;
use crate::host::Moment;
use crate::limits::{DELETE_BATCH, GRACE, MARKED_FILE_BYTES, MAX_MARKED, MAX_REFUSED, STALE};
use crate::manifest::Backup;
use crate::objects::{DATA, MAPS};
use crate::repository::{Repository, is_damage, unless_damaged};
use crate::store::{Rejected, UNNAMED};
use crate::users::{Purpose, User};
use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const GARBAGE: &str = "garbage.json";
/// Marks that fit into a file of 4 KiB.
const FEWEST_MARKED: usize = 40;
const FORMAT: u32 = 1;
const VERSIONS: Versions = Versions { newest: FORMAT, checked_from: 1 };

#[derive(Clone, Copy, Debug)]
pub struct CleanOptions {
    /// The least time between marking an object and deleting it.
    pub grace: Duration,
    /// Clean although the repository has no backups.
    pub allow_empty: bool,
    /// Count backups that have disappeared as deleted.
    pub allow_missing: bool,
}

impl Default for CleanOptions {
    fn default() -> CleanOptions {
        CleanOptions { grace: GRACE, allow_empty: false, allow_missing: false }
    }
}

/// Files, and their bytes as far as the store reports them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub objects: u64,
    pub bytes: u64,
}

impl Amount {
    pub(crate) fn add(&mut self, bytes: u64) {
        (self.objects, self.bytes) = (self.objects + 1, self.bytes.saturating_add(bytes));
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cleaned {
    pub deleted: Amount,
    /// What a later run may delete.
    pub marked: Amount,
    /// What was due, but is protected by Object Lock. It stays marked.
    pub locked: Amount,
    /// What was due, but the store refuses to delete. It stays marked.
    pub refused: Amount,
    /// Deleted objects stay as old versions, so no space is freed yet.
    pub keeps_versions: bool,
    /// Nothing was done, because the repository has no backups.
    pub skipped: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct Garbage {
    runs: Vec<Marked>,
}

/// The files that one run was the first to find unreferenced.
#[derive(Clone, Serialize, Deserialize)]
struct Marked {
    at: Moment,
    paths: Vec<String>,
}

impl Repository {
    /// Fails while a backup is being written.
    pub async fn clean(&self, options: CleanOptions) -> Result<Cleaned> {
        let cleaned = async {
            match self.enter(Purpose::CleanUp).await {
                Err(error) if error.is::<Rejected>() => self.clean_full(options).await,
                entered => self.clean_and_leave(entered?, options).await,
            }
        };
        let cleaned = cleaned.await;
        // If there is no room for it yet, the next backup tries again.
        let _ = self.keep_reserve().await;
        cleaned
    }

    pub(crate) async fn clean_and_leave(
        &self,
        (user, catalog): (User, Catalog),
        options: CleanOptions,
    ) -> Result<Cleaned> {
        let cleaned = self.clean_locked(&user, catalog, options).await;
        user.leave().await;
        cleaned
    }

    async fn clean_locked(&self, user: &User, mut catalog: Catalog, options: CleanOptions) -> Result<Cleaned> {
        let mut backups = self.live_backups(&mut catalog, options).await?;
        if backups.is_empty() && !options.allow_empty {
            return Ok(Cleaned { skipped: true, ..Cleaned::default() });
        }
        // After the backups: one that was deleted meanwhile has its restores by now.
        let now = user.now().await?;
        let restores = self.restores(Some(now), &mut catalog).await?;
        backups.extend(restores.running);
        // A deleted backup must not come back after a power failure, without its objects.
        self.store.sync().await?;
        let needed = self.referenced(&backups).await?;
        let mut unreferenced = self.unreferenced(&needed).await?;
        unreferenced.extend(restores.expired.into_iter().map(|path| (path, 0)));

        let earlier = self.read_json::<Garbage>(GARBAGE, MAX_MARKED * MARKED_FILE_BYTES * 2, VERSIONS).await;
        // The lost part of a catalog may have named a backup, so the marks start over.
        let earlier = unless_damaged(earlier)?.flatten().filter(|_| !catalog.has_gaps).unwrap_or_default();
        let (due, mut garbage) = earlier.advance(&unreferenced, now, options.grace);
        let (mut cleaned, mut gone) = (Cleaned::default(), BTreeSet::new());
        for batch in due.chunks(DELETE_BATCH) {
            gone.extend(self.delete_batch(batch, &unreferenced, &mut cleaned, || user.check()).await?);
        }
        garbage.runs.iter_mut().for_each(|run| run.paths.retain(|path| !gone.contains(path)));
        let (saved, due) = (self.save_garbage(garbage).await?, BTreeSet::from_iter(due));
        let waiting = saved.runs.iter().flat_map(|run| &run.paths).filter(|path| !due.contains(*path));
        waiting.for_each(|path| cleaned.marked.add(unreferenced[path]));
        self.delete_leftovers(now).await?;
        self.forget_deleted_damage(&mut catalog, &needed).await?;
        user.check().await?;
        // A full repository may have no room for it before its second run.
        let compacted = self.with_reserve(|| self.compact(&catalog)).await;
        compacted.or_else(|error| if cleaned.marked.objects > 0 { Ok(()) } else { Err(error) })?;
        Ok(cleaned)
    }

    /// Deletes and counts what the store allows, and returns those paths. `check` precedes each deletion.
    pub(crate) async fn delete_batch<F: Future<Output = Result<()>>>(
        &self,
        batch: &[String],
        sizes: &BTreeMap<String, u64>,
        cleaned: &mut Cleaned,
        check: impl Fn() -> F,
    ) -> Result<Vec<String>> {
        let locked = self.locked(batch).await?;
        locked.iter().for_each(|path| cleaned.locked.add(sizes[path]));
        cleaned.keeps_versions = self.store.keeps_versions();
        let mut gone: Vec<String> = batch.iter().filter(|path| !locked.contains(*path)).cloned().collect();
        check().await?;
        match self.store.delete(&gone).await {
            Err(error) if error.is::<Rejected>() => {
                // One protected object must not keep all others.
                for path in std::mem::take(&mut gone) {
                    check().await?;
                    match self.remove(&path).await {
                        Err(error) if error.is::<Rejected>() => cleaned.refused.add(sizes[&path]),
                        removed => removed.map(|()| gone.push(path))?,
                    }
                }
                if cleaned.refused.objects >= MAX_REFUSED {
                    return Err(error.context("the store refuses to delete objects"));
                }
            }
            deleted => deleted?,
        }
        gone.iter().for_each(|path| cleaned.deleted.add(sizes[path]));
        Ok(gone)
    }

    /// Reads all manifests, and leaves exactly their names in the catalog.
    async fn live_backups(&self, catalog: &mut Catalog, options: CleanOptions) -> Result<Vec<Backup>> {
        let Inventory { backups, unreadable } = self.inventory_by(catalog).await?;
        let mut forgotten = vec![];
        for backup in unreadable {
            let name = backup.name;
            if backup.is_missing && options.allow_missing {
                forgotten.push(Event::Deleting(name));
            } else if backup.is_missing {
                bail!(
                    "nothing was deleted: {}. If its disk is not mounted, mount it; otherwise run `levee backup \
                     delete {name}`, or clean with --allow-missing",
                    backup.error
                );
            } else if !mutant!("unreadable backups count as deleted") {
                return Err(refusal(&name, backup.error));
            }
        }
        for event in forgotten {
            self.with_reserve(|| self.record(vec![event.clone()])).await?;
        }
        // Names that are new to the catalog are of 0.2.0.
        let is_expected = |name: &String| catalog.backups.get(name).copied().unwrap_or(true);
        catalog.backups = backups.iter().map(|backup| (backup.name.clone(), is_expected(&backup.name))).collect();
        Ok(backups)
    }

    /// The maps and data objects of these backups.
    pub(crate) async fn referenced(&self, backups: &[Backup]) -> Result<BTreeSet<Hash>> {
        let maps: BTreeMap<Hash, &String> =
            backups.iter().flat_map(|backup| backup.maps.values().map(|map| (*map, &backup.name))).collect();
        let (mut needed, mut crew) = (maps.keys().copied().collect::<BTreeSet<_>>(), crew::Crew::downloads());
        for (map, name) in maps {
            let (repository, name) = (self.clone(), name.clone());
            let read = async move { repository.map(map).await.map(|map| map.objects()).map_err(|e| refusal(&name, e)) };
            needed.extend(crew.start(read).await?.into_iter().flatten());
        }
        while let Some(objects) = crew.next().await? {
            needed.extend(objects);
        }
        Ok(needed)
    }

    /// Paths and sizes.
    pub(crate) async fn unreferenced(&self, needed: &BTreeSet<Hash>) -> Result<BTreeMap<String, u64>> {
        let mut found = BTreeMap::new();
        for directory in [MAPS, DATA] {
            for entry in self.store.list(directory).await? {
                if Hash::try_from(entry.name.clone()).is_ok_and(|hash| !needed.contains(&hash)) {
                    found.insert(format!("{directory}{}", entry.name), entry.len);
                }
            }
        }
        Ok(found)
    }

    /// Returns what was saved. In a full repository, that is only what fits into part of the reserve, or else into one
    /// block.
    async fn save_garbage(&self, mut garbage: Garbage) -> Result<Garbage> {
        garbage.truncate(MAX_MARKED);
        let has_room = self.keep_reserve().await.is_ok();
        if !has_room || self.store.write(GARBAGE, self.encode(GARBAGE, &garbage, VERSIONS)?).await.is_err() {
            garbage.truncate(self.reserve / 4 / MARKED_FILE_BYTES);
            let bytes = self.encode(GARBAGE, &garbage, VERSIONS)?;
            if self.with_reserve(|| self.store.write(GARBAGE, bytes.clone())).await.is_err() {
                // A repository of 0.2.0 has no reserve. Deleting these makes room for the other marks.
                garbage.truncate(FEWEST_MARKED);
                self.store.write(GARBAGE, self.encode(GARBAGE, &garbage, VERSIONS)?).await?;
            }
        }
        Ok(garbage)
    }

    /// Deletes the files of interrupted writes. Recent ones may belong to commands that need no lock.
    async fn delete_leftovers(&self, now: Moment) -> Result<()> {
        for entry in self.store.list(UNNAMED).await? {
            let path = format!("{UNNAMED}{}", entry.name);
            let is_old = |store_ms| now.is_apart(&Moment { store_ms, host_ms: None }, STALE);
            if !entry.name.starts_with(['.', '@']) && self.modified_ms(&path).await?.is_some_and(is_old) {
                self.remove(&path).await?;
            }
        }
        Ok(())
    }

    async fn forget_deleted_damage(&self, catalog: &mut Catalog, needed: &BTreeSet<Hash>) -> Result<()> {
        let if_gone = |(repository, object): (Repository, Hash)| async move {
            let map = repository.store.stat(&format!("{MAPS}{object}")).await?;
            let data = repository.store.stat(&format!("{DATA}{object}")).await?;
            Ok(map.or(data).is_none().then_some(object))
        };
        let checks: Vec<_> =
            catalog.damaged.difference(needed).map(|object| if_gone((self.clone(), *object))).collect();
        for object in crew::all(checks).await?.into_iter().flatten() {
            catalog.damaged.remove(&object);
        }
        Ok(())
    }
}

pub(crate) fn refusal(name: &str, error: anyhow::Error) -> anyhow::Error {
    let advice = if is_damage(&error) { format!(" (`levee backup delete {name}` gives it up)") } else { String::new() };
    error.context(format!("nothing was deleted, because it is unknown what backup {name} needs{advice}"))
}

impl Garbage {
    /// Returns the paths to delete now, and the marks, which still include those.
    fn advance(self, unreferenced: &BTreeMap<String, u64>, now: Moment, grace: Duration) -> (Vec<String>, Garbage) {
        let (mut fresh, mut due, mut runs) = (unreferenced.keys().collect::<BTreeSet<_>>(), vec![], vec![]);
        for Marked { at, mut paths } in self.runs {
            paths.retain(|path| fresh.remove(path));
            if now.is_apart(&at, grace) || mutant!("there is no grace period") {
                due.extend(paths.iter().cloned());
            }
            runs.push(Marked { at, paths });
        }
        runs.push(Marked { at: now, paths: fresh.into_iter().cloned().collect() });
        (due, Garbage { runs })
    }

    /// Keeps the oldest marks.
    fn truncate(&mut self, mut most: usize) {
        for run in &mut self.runs {
            run.paths.truncate(most);
            most -= run.paths.len();
        }
        self.runs.retain(|run| !run.paths.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Call, Entry, Extent, Stat, Store};
    use bytes::Bytes;
    use std::sync::Arc;

    /// The store refuses to delete an object with this content.
    const PROTECTED: &[u8] = b"protected";

    /// Has room only for small files, or else rejects all.
    struct Full(Arc<dyn Store>, bool);

    fn rejection<'a>() -> Call<'a, ()> {
        Box::pin(async { Err(Rejected("the quota is used up".into()).into()) })
    }

    impl Store for Full {
        fn read<'a>(&'a self, path: &'a str, extent: Extent) -> Call<'a, Option<Vec<u8>>> {
            self.0.read(path, extent)
        }

        fn stat<'a>(&'a self, path: &'a str) -> Call<'a, Option<Stat>> {
            self.0.stat(path)
        }

        fn write<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
            if self.1 {
                rejection()
            } else if bytes.len() > 4096 {
                Box::pin(async { bail!("full") })
            } else {
                self.0.write(path, bytes)
            }
        }

        fn create<'a>(&'a self, path: &'a str, bytes: Bytes) -> Call<'a, ()> {
            if self.1 { rejection() } else { self.0.create(path, bytes) }
        }

        fn list<'a>(&'a self, directory: &'a str) -> Call<'a, Vec<Entry>> {
            self.0.list(directory)
        }

        fn delete<'a>(&'a self, paths: &'a [String]) -> Call<'a, ()> {
            let is_protected = paths.contains(&format!("{DATA}{}", Hash::of(PROTECTED)));
            if is_protected { rejection() } else { self.0.delete(paths) }
        }

        fn sync(&self) -> Call<'_, ()> {
            Box::pin(async { Ok(()) })
        }
    }

    #[tokio::test]
    async fn a_full_repository_without_a_reserve_is_cleaned_in_steps() {
        let dir = tempfile::tempdir().unwrap();
        let repository = Repository::at(dir.path().to_str().unwrap(), None).unwrap();
        let repository = Repository { store: Arc::new(Full(repository.store.clone(), false)), ..repository };
        repository.initialize().await.unwrap();
        std::fs::create_dir(dir.path().join(DATA)).unwrap();
        for number in 0..100 {
            std::fs::write(dir.path().join(format!("{DATA}{}", Hash::of(&[number]))), "unused").unwrap();
        }
        let (options, mut deleted) =
            (CleanOptions { grace: Duration::ZERO, allow_empty: true, allow_missing: false }, 0);
        for _ in 0..4 {
            deleted += repository.clean(options).await.unwrap().deleted.objects;
        }
        assert_eq!(deleted, 100);
    }

    #[tokio::test]
    async fn a_refused_deletion_keeps_only_its_own_object() {
        let dir = tempfile::tempdir().unwrap();
        let repository = Repository::at(dir.path().to_str().unwrap(), None).unwrap();
        let refusing = Repository { store: Arc::new(Full(repository.store.clone(), false)), ..repository.clone() };
        repository.initialize().await.unwrap();
        for content in [PROTECTED, b"first", b"second"] {
            repository.store.write(&format!("{DATA}{}", Hash::of(content)), "unused".into()).await.unwrap();
        }
        let options = CleanOptions { grace: Duration::ZERO, allow_empty: true, allow_missing: false };
        assert_eq!(refusing.clean(options).await.unwrap().marked.objects, 3);
        let Cleaned { deleted, refused, marked, .. } = refusing.clean(options).await.unwrap();
        assert_eq!((deleted.objects, refused.objects, marked.objects), (2, 1, 0));
        assert_eq!(repository.clean(options).await.unwrap().deleted.objects, 1);
    }

    #[tokio::test]
    async fn a_store_that_rejects_all_writes_is_cleaned_unless_somebody_holds_a_lock() {
        let dir = tempfile::tempdir().unwrap();
        let writable = Repository::at(dir.path().to_str().unwrap(), None).unwrap();
        writable.initialize().await.unwrap();
        let full = Repository { store: Arc::new(Full(writable.store.clone(), true)), ..writable.clone() };
        writable.store.write(&format!("{DATA}{}", Hash::of(b"unused")), "unused".into()).await.unwrap();
        let options = CleanOptions { allow_empty: true, ..CleanOptions::default() };
        let (backup, _) = writable.enter(Purpose::Backup("v@1")).await.unwrap();
        assert!(full.clean(options).await.unwrap_err().to_string().contains("is in use"));
        backup.leave().await;
        assert!(full.clean(CleanOptions::default()).await.unwrap().skipped);
        assert_eq!(full.clean(options).await.unwrap().deleted, Amount { objects: 1, bytes: 6 });
    }
}
