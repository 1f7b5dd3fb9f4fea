//! Creating and opening a repository.
//!
//! Every command needs the description, so it is stored twice, and either copy is enough.

use crate::document::{self, Versions};
use crate::key::Key;
use crate::limits::MAX_DESCRIPTION;
use crate::repository::{Repository, is_damage};
use crate::store::{DESCRIPTION, DESCRIPTION_COPY as COPY};
use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

const KIND: &str = "levee-backups";
/// Of new repositories. An existing one keeps its version.
const FORMAT: u32 = 2;
const VERSIONS: Versions = Versions { newest: FORMAT, checked_from: 2 };

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Description {
    /// Written by `document::encode`.
    #[serde(skip_serializing)]
    format: u32,
    kind: String,
    id: Uuid,
    /// Of the key, if the repository is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_check: Option<String>,
}

/// What file systems and file managers put into directories.
fn is_system_file(name: &str) -> bool {
    name.starts_with(['.', '@', '#']) || ["lost+found", "Thumbs.db", "System Volume Information"].contains(&name)
}

impl Repository {
    /// Makes a new one, in a directory or under a prefix where nothing is; encrypted, if there is a key.
    pub async fn create(location: &str, key: Option<Key>) -> Result<Repository> {
        let repository = Repository::at(location, key)?;
        repository.initialize().await?;
        Ok(repository)
    }

    pub(crate) async fn initialize(&self) -> Result<()> {
        let location = &self.location;
        ensure!(self.store.list("").await?.iter().all(|entry| is_system_file(&entry.name)), "{location} is not empty");
        let id = *self.id.get_or_init(|| self.host.new_id());
        let description = Description { format: FORMAT, kind: KIND.into(), id, key_check: self.key_check() };
        let bytes = document::encode(&description, FORMAT)?;
        let is_new = self.create_file(DESCRIPTION, bytes.clone().into()).await?;
        ensure!(is_new, "{location} was just initialized by another command");
        // The first backup repeats both. After an error here, the caller would delete a new key that is now needed.
        if self.store.write(COPY, bytes.into()).await.is_ok() {
            let _ = self.keep_reserve().await;
        }
        self.store.sync().await
    }

    pub async fn open(location: &str, key: Option<Key>) -> Result<Repository> {
        let repository = Repository::at(location, key)?;
        repository.check().await?;
        Ok(repository)
    }

    fn key_check(&self) -> Option<String> {
        self.key.as_ref().map(|key| key.check.clone())
    }

    /// Fails unless it is a repository of a known format, with this key.
    pub(crate) async fn check(&self) -> Result<()> {
        let (location, (found, _)) = (&self.location, self.description().await?);
        ensure!(found.kind == KIND, "{location} holds something else: '{}'", found.kind);
        match (&found.key_check, self.key_check()) {
            (Some(_), None) => bail!("{location} is encrypted: name its key with --key-file"),
            (None, Some(_)) => bail!("{location} is not encrypted: omit --key-file"),
            (wanted, has) => ensure!(*wanted == has, "{location} is encrypted with another key"),
        }
        self.id.get_or_init(|| found.id);
        Ok(())
    }

    /// Writes a missing or damaged copy again. Fails if both are gone, as on a disk that is no longer mounted.
    pub(crate) async fn repair_description(&self) -> Result<()> {
        let (description, bad) = self.description().await?;
        let Some(path) = bad else { return Ok(()) };
        self.store.write(path, document::encode(&description, description.format)?.into()).await
    }

    /// With the file that lacks it, if one does.
    async fn description(&self) -> Result<(Description, Option<&'static str>)> {
        let (first, copy) = tokio::join!(self.read_description(DESCRIPTION), self.read_description(COPY));
        match (first, copy) {
            (Err(error), _) if !is_damage(&error) => Err(error),
            (Ok(Some((first, _))), Ok(Some((copy, _)))) if first == copy => Ok((first, None)),
            (Ok(Some((first, true))), _) => Ok((first, Some(COPY))),
            (_, Ok(Some((copy, true)))) => Ok((copy, Some(DESCRIPTION))),
            (Ok(Some((first, false))), _) => Ok((first, Some(COPY))),
            (Err(error), _) => Err(error),
            (Ok(None), _) => {
                let word = levee_file::quoted(self.location.to_string());
                let key = if self.key.is_some() { ", if you add the same --key-file" } else { "" };
                bail!("there is no repository at {}: `levee backup init {word}` creates one{key}", self.location)
            }
        }
    }

    /// With whether it has a checksum.
    async fn read_description(&self, path: &str) -> Result<Option<(Description, bool)>> {
        let Some(bytes) = self.read(path, MAX_DESCRIPTION).await? else { return Ok(None) };
        Ok(Some((document::decode(&self.shown(path), &bytes, VERSIONS)?, document::has_checksum(&bytes))))
    }
}
