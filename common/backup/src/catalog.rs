//! The catalog: which backups, restores and locks a repository has, and which objects are damaged.
//!
//! A listing cannot prove that a file does not exist. So commands announce their files in a log whose entries are
//! numbered without gaps, and readers ask for each number until one is missing. A clean-up folds the entries into
//! `catalog.json` and deletes them. Whoever has used the log therefore reads that file again afterwards.
//!
//! The catalog is a second witness beside the listing, and no restore needs it. It lacks the files of 0.2.0 until a
//! clean-up has seen them, and on a store without conditional writes one of two simultaneous entries can be lost.

use crate::crew;
use crate::document::Versions;
use crate::hash::Hash;
use crate::limits::{CATALOG_ATTEMPTS, MAX_CATALOG, MAX_ENTRY, MAX_ENTRY_OBJECTS};
use crate::repository::{Repository, unless_damaged};
use anyhow::{Result, bail};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};
use uuid::Uuid;

const CATALOG: &str = "catalog.json";
const LOG: &str = "log/";
const DIGITS: usize = 16;
const FORMAT: u32 = 1;
const VERSIONS: Versions = Versions { newest: FORMAT, checked_from: 1 };

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// This lock file was written.
    Locked {
        lock: Uuid,
        exclusive: bool,
    },
    /// A manifest of this name may appear while the author holds its lock.
    Writing(String),
    /// The manifest must exist from now on.
    Written(String),
    /// The manifest may disappear.
    Deleting(String),
    /// The record of this restore was written.
    Restoring(Uuid),
    Damaged(Vec<Hash>),
    Healed(Vec<Hash>),
}

#[derive(Serialize, Deserialize)]
struct Entry {
    /// Distinguishes entries with equal events.
    id: Uuid,
    events: Vec<Event>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Catalog {
    /// The first entry of the log that it does not include.
    pub next: u64,
    /// Backups that may exist, and whether each must.
    pub backups: BTreeMap<String, bool>,
    pub restores: BTreeSet<Uuid>,
    /// Locks that may exist, and whether each is exclusive.
    pub locks: BTreeMap<Uuid, bool>,
    pub damaged: BTreeSet<Hash>,
    /// Parts of it were damaged or missing.
    #[serde(skip)]
    pub has_gaps: bool,
}

impl Catalog {
    fn apply(&mut self, event: Event) {
        match event {
            Event::Locked { lock, exclusive } => _ = self.locks.insert(lock, exclusive),
            Event::Writing(name) => _ = self.backups.entry(name).or_insert(false),
            Event::Written(name) => _ = self.backups.insert(name, true),
            Event::Deleting(name) => _ = self.backups.insert(name, false),
            Event::Restoring(id) => _ = self.restores.insert(id),
            Event::Damaged(objects) => self.damaged.extend(objects),
            Event::Healed(objects) => objects.iter().for_each(|object| _ = self.damaged.remove(object)),
        }
    }

    pub fn expects(&self, name: &str) -> bool {
        self.backups.get(name) == Some(&true)
    }
}

fn entry_path(number: u64) -> String {
    format!("{LOG}{number:0DIGITS$}")
}

impl Repository {
    /// Includes every entry that was complete before the call.
    pub(crate) async fn catalog(&self) -> Result<Catalog> {
        for _ in 0..CATALOG_ATTEMPTS {
            let (catalog, listed) = tokio::try_join!(biased; self.checkpoint(), self.listed_entries())?;
            let first = catalog.next;
            let catalog = self.replay(catalog, listed).await?;
            if self.checkpoint().await?.next == first {
                return Ok(catalog);
            }
        }
        bail!("{} changes too often: try again", self.shown(CATALOG))
    }

    async fn checkpoint(&self) -> Result<Catalog> {
        let found = unless_damaged(self.read_json::<Catalog>(CATALOG, MAX_CATALOG, VERSIONS).await)?;
        let found = found.map(Option::unwrap_or_default).filter(|catalog| catalog.next < 10_u64.pow(DIGITS as u32));
        Ok(found.unwrap_or(Catalog { has_gaps: true, ..Catalog::default() }))
    }

    async fn listed_entries(&self) -> Result<BTreeSet<u64>> {
        let names = self.store.list(LOG).await?.into_iter().map(|entry| entry.name);
        Ok(names.filter(|name| name.len() == DIGITS).filter_map(|name| name.parse().ok()).collect())
    }

    fn cached_entries(&self) -> MutexGuard<'_, BTreeMap<u64, Bytes>> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None`: there is none. One that cannot be read is empty.
    async fn read_entry(self, number: u64) -> Result<Option<Bytes>> {
        if let Some(bytes) = self.cached_entries().get(&number) {
            return Ok(Some(bytes.clone()));
        }
        let Some(found) = unless_damaged(self.read(&entry_path(number), MAX_ENTRY).await)? else {
            return Ok(Some(Bytes::new()));
        };
        let found = found.map(Bytes::from);
        self.cached_entries().extend(found.clone().map(|bytes| (number, bytes)));
        Ok(found)
    }

    async fn replay(&self, mut catalog: Catalog, listed: BTreeSet<u64>) -> Result<Catalog> {
        self.cached_entries().retain(|number, _| *number >= catalog.next);
        // The listing only lets the entries be read in parallel.
        let reads: Vec<_> = listed.range(catalog.next..).map(|number| self.clone().read_entry(*number)).collect();
        crew::all(reads).await?;
        loop {
            let Some(bytes) = self.clone().read_entry(catalog.next).await? else {
                let Some(later) = listed.range(catalog.next + 1..).next() else { return Ok(catalog) };
                (catalog.next, catalog.has_gaps) = (*later, true);
                continue;
            };
            match unless_damaged(self.decode::<Entry>(&entry_path(catalog.next), bytes.into(), VERSIONS))? {
                Some(entry) => entry.events.into_iter().for_each(|event| catalog.apply(event)),
                None => catalog.has_gaps = true,
            }
            catalog.next += 1;
        }
    }

    /// Adds an entry. After an error, it may have been added or not.
    pub(crate) async fn record(&self, events: Vec<Event>) -> Result<()> {
        let entry = Entry { id: self.host.new_id(), events };
        let (catalog, listed) = tokio::try_join!(biased; self.checkpoint(), self.listed_entries())?;
        let (mut number, mut conflicts) = (catalog.next.max(listed.last().map_or(0, |last| last + 1)), 0);
        while conflicts < CATALOG_ATTEMPTS {
            let path = entry_path(number);
            // Some stores ignore the condition of a write.
            if self.store.stat(&path).await?.is_some() {
                number += 1;
                continue;
            }
            let is_written = self.create_file(&path, self.encode(&path, &entry, VERSIONS)?).await?;
            // The number may have been free only because a clean-up had deleted its entry.
            let first = self.checkpoint().await?.next;
            if is_written && (number >= first || mutant!("an entry below the checkpoint counts")) {
                return Ok(());
            }
            (number, conflicts) = (number.max(first), conflicts + 1);
        }
        bail!("{} is too busy: try again", self.location)
    }

    /// Records objects as [`Event::Damaged`] or [`Event::Healed`].
    pub(crate) async fn record_objects(&self, event: fn(Vec<Hash>) -> Event, objects: &[Hash]) -> Result<()> {
        for some in objects.chunks(MAX_ENTRY_OBJECTS) {
            self.record(vec![event(some.to_vec())]).await?;
        }
        Ok(())
    }

    /// Replaces the entries that `catalog` includes. Needs the exclusive lock.
    pub(crate) async fn compact(&self, catalog: &Catalog) -> Result<()> {
        self.store.write(CATALOG, self.encode(CATALOG, catalog, VERSIONS)?).await?;
        self.store.sync().await?;
        // The last one stays, so that the numbering survives damage to the checkpoint.
        let listed = self.listed_entries().await?;
        let old: Vec<String> = listed.range(..catalog.next.saturating_sub(1)).map(|n| entry_path(*n)).collect();
        self.store.delete(&old).await
    }
}
