//! The manifests of a repository: reading, listing, publishing and deleting them.
//!
//! An error with one manifest affects only its backup, and files with other names are ignored.

use crate::catalog::{Catalog, Event};
use crate::crew;
use crate::limits::{MAP_REGIONS, MAX_MANIFEST, MAX_NAME, REGION};
use crate::manifest::{Backup, VERSIONS};
use crate::object_lock::Locked;
use crate::repository::{Repository, unless_damaged};
use crate::store::Version;
use anyhow::{Context, Result, anyhow, ensure};
use levee_format::Error;
use std::collections::BTreeSet;

const BACKUPS: &str = "backups/";

fn path_of(name: &str) -> Result<String> {
    ensure!(is_name(name), "'{name}' is not the name of a backup");
    Ok(format!("{BACKUPS}{name}.json"))
}

/// `VOLUME@SNAPSHOT`.
fn is_name(text: &str) -> bool {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-:@".contains(&byte));
    is_plain && text.len() <= MAX_NAME && text.contains('@') && !text.starts_with(['.', '@'])
}

/// A backup whose manifest is damaged, missing, unreachable or of a newer release.
#[derive(Debug)]
pub struct Unreadable {
    pub name: String,
    pub error: anyhow::Error,
    /// It has disappeared without being deleted by Levee.
    pub is_missing: bool,
}

/// All backups of a repository.
#[derive(Debug, Default)]
pub struct Inventory {
    /// The oldest snapshot first.
    pub backups: Vec<Backup>,
    pub unreadable: Vec<Unreadable>,
}

/// The backup of this name is deleted, but the catalog still expects it.
#[derive(Debug)]
pub struct Unrecorded(String);

impl Unrecorded {
    /// Whether the cause is a store that rejects all writes. A clean-up of such a store accepts the deletion.
    pub fn is_of_full_store(error: &anyhow::Error) -> bool {
        error.is::<Unrecorded>() && error.is::<crate::store::Rejected>()
    }
}

impl std::fmt::Display for Unrecorded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} is deleted, but that could not be recorded: delete it again", self.0)
    }
}

impl Repository {
    /// The backups that the listing or the catalog knows.
    pub async fn inventory(&self) -> Result<Inventory> {
        self.inventory_by(&self.catalog().await?).await
    }

    /// Like [`Self::inventory`], but relies on the listing alone if the catalog cannot be opened. Backups may then be
    /// missing unnoticed, which the error says. Nothing may be deleted on this basis.
    pub async fn readable_inventory(&self) -> Result<(Inventory, Option<anyhow::Error>)> {
        match self.catalog().await {
            Ok(catalog) => Ok((self.inventory_by(&catalog).await?, None)),
            Err(error) => {
                let doubt = error.context("backups may be missing unnoticed, because the catalog cannot be read");
                Ok((self.inventory_by(&Catalog::default()).await?, Some(doubt)))
            }
        }
    }

    pub(crate) async fn inventory_by(&self, catalog: &Catalog) -> Result<Inventory> {
        let listed = self.store.list(BACKUPS).await?;
        let listed = listed.iter().filter_map(|entry| entry.name.strip_suffix(".json"));
        let known =
            catalog.backups.keys().map(String::as_str).filter(|_| !mutant!("the listing of backups is trusted"));
        let names: BTreeSet<String> = listed.chain(known).filter(|name| is_name(name)).map(String::from).collect();
        let read = |(repository, name): (Repository, String)| async move {
            let found = repository.find(&name).await;
            Ok((name, found))
        };
        let reads: Vec<_> = names.into_iter().map(|name| read((self.clone(), name))).collect();
        let (mut inventory, mut missing) = (Inventory::default(), vec![]);
        for (name, found) in crew::all(reads).await? {
            match found {
                Ok(Some(backup)) => inventory.backups.push(backup),
                Ok(None) => missing.extend(catalog.expects(&name).then_some(name)),
                Err(error) => inventory.unreadable.push(Unreadable { name, error, is_missing: false }),
            }
        }
        if !missing.is_empty() {
            // They may have been deleted meanwhile.
            let catalog = self.catalog().await?;
            for name in missing.into_iter().filter(|name| catalog.expects(name)) {
                let error = anyhow!("{} is missing, although nobody deleted the backup", self.shown(&path_of(&name)?));
                inventory.unreadable.push(Unreadable { name, error, is_missing: true });
            }
        }
        inventory.backups.sort_by(|a, b| (a.disk.created_ms, &a.name).cmp(&(b.disk.created_ms, &b.name)));
        inventory.unreadable.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(inventory)
    }

    pub async fn backup(&self, name: &str) -> Result<Backup> {
        self.find(name).await?.with_context(|| format!("there is no backup {name} in {}", self.location))
    }

    /// `None`: there is no such backup.
    pub async fn find(&self, name: &str) -> Result<Option<Backup>> {
        let path = path_of(name)?;
        let Some(backup) = self.read_manifest(&path).await? else { return Ok(None) };
        ensure!(backup.name == name, Error::damaged(self.shown(&path), "it names another backup"));
        Ok(Some(backup))
    }

    pub(crate) async fn read_manifest(&self, path: &str) -> Result<Option<Backup>> {
        let Some(backup) = self.read_json::<Backup>(path, MAX_MANIFEST, VERSIONS).await? else { return Ok(None) };
        let maps = backup.disk.size.div_ceil(MAP_REGIONS * REGION);
        let is_whole = backup.disk.size < 1 << 62 && backup.maps.keys().all(|number| *number < maps);
        ensure!(is_whole, Error::damaged(self.shown(path), "it contradicts itself"));
        Ok(Some(backup))
    }

    pub async fn has(&self, name: &str) -> Result<bool> {
        Ok(self.store.stat(&path_of(name)?).await?.is_some())
    }

    /// Gives a backup its name, once all that it consists of is durable.
    pub(crate) async fn publish(&self, backup: &Backup) -> Result<()> {
        self.store.sync().await?;
        let path = path_of(&backup.name)?;
        let bytes = self.encode(&path, backup, VERSIONS)?;
        // Some stores ignore the condition of a write.
        let is_new = !self.has(&backup.name).await? && self.create_file(&path, bytes).await?;
        ensure!(is_new, "{} has another backup {}", self.location, backup.name);
        self.store.sync().await
    }

    /// Records that a published backup must exist, so that its loss is noticed.
    pub(crate) async fn expect(&self, name: &str) -> Result<()> {
        self.record(vec![Event::Written(name.into())]).await?;
        // A deletion may have been recorded before this entry.
        if self.has(name).await? { Ok(()) } else { self.record(vec![Event::Deleting(name.into())]).await }
    }

    /// Also deletes a damaged or missing backup. Its objects stay until a [clean-up](Self::clean).
    pub async fn delete(&self, name: &str) -> Result<()> {
        self.check_deletable(name).await?;
        self.withdraw(name).await
    }

    /// Fails with [`Locked`] while Object Lock protects the backup.
    pub async fn check_deletable(&self, name: &str) -> Result<()> {
        let Some(version) = self.store.version(&path_of(name)?).await?.filter(Version::is_locked) else {
            return Ok(());
        };
        let until_ms = version.retained.filter(|_| !version.has_legal_hold).map(|retained| retained.until_ms);
        Err(Locked { name: name.into(), until_ms }.into())
    }

    /// Deletes a backup regardless of Object Lock, under which its manifest stays as an old version.
    pub(crate) async fn withdraw(&self, name: &str) -> Result<()> {
        if let Some(None) = unless_damaged(self.find(name).await)? {
            ensure!(self.catalog().await?.expects(name), "there is no backup {name} in {}", self.location);
        }
        // A full repository of 0.2.0 has no reserve, and a needless entry would take the room that the deletion makes.
        let is_needed = self.has_reserve().await? || self.catalog().await?.expects(name);
        let record = || self.record(vec![Event::Deleting(name.into())]);
        let is_recorded = is_needed && self.with_reserve(record).await.is_ok();
        // A repository without any room gets some this way.
        self.remove(&path_of(name)?).await?;
        if !is_recorded && self.catalog().await?.expects(name) {
            record().await.with_context(|| Unrecorded(name.into()))?;
        }
        Ok(())
    }
}
