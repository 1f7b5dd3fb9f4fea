//! A repository and its objects.

use crate::crew::Crew;
use crate::hash::Hash;
use crate::key::{Key, OVERHEAD};
use crate::limits::{BLOCK, DOWNLOADS, MAP_REGIONS, MAX_DATA, MAX_MANIFEST, MAX_MAP, REGION};
use crate::location::{Location, UNNAMED};
use crate::manifest::{self, Backup};
use crate::map::Map;
use anyhow::{Context, Result, anyhow, bail, ensure};
use futures_lite::StreamExt;
use nix::fcntl::{OFlag, open};
use nix::sys::stat::Mode;
use opendal::{ErrorKind, Operator};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;
use uuid::Uuid;

const DESCRIPTION: &str = "levee.json";
const KIND: &str = "levee-backups";
const FORMAT: u32 = 1;
/// Of zstd: what is faster hardly compresses, what is slower takes longer than the network.
const COMPRESSION: i32 = 3;

/// The file that tells what a folder or a bucket is.
#[derive(Serialize, Deserialize)]
struct Description {
    kind: String,
    format: u32,
    id: Uuid,
    /// Of the key, if the repository is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_check: Option<String>,
}

/// Kinds of objects.
#[derive(Clone, Copy)]
pub enum Kind {
    Map,
    Data,
}

impl Kind {
    pub fn folder(self) -> &'static str {
        match self {
            Kind::Map => "maps/",
            Kind::Data => "data/",
        }
    }

    /// Bytes of the largest.
    fn most(self) -> usize {
        match self {
            Kind::Map => MAX_MAP,
            Kind::Data => MAX_DATA,
        }
    }
}

/// Clones are the same one.
#[derive(Clone)]
pub struct Repository {
    pub(crate) operator: Operator,
    /// If it is in one.
    folder: Option<PathBuf>,
    /// Files get their names once they are whole.
    names_later: bool,
    location: Arc<str>,
    key: Option<Arc<Key>>,
}

fn path_of(name: &str) -> String {
    format!("backups/{name}.json")
}

fn missing(location: &str) -> String {
    format!("there is no repository at {location}: `levee backup init {location}` creates one")
}

impl Repository {
    fn at(location: &str, key: Option<Key>) -> Result<Repository> {
        let place = Location::parse(location)?;
        let (operator, names_later) = (place.connect()?, place.shows_parts());
        let folder = if let Location::Folder(path) = place { Some(path) } else { None };
        Ok(Repository { operator, folder, names_later, location: location.into(), key: key.map(Arc::new) })
    }

    /// Makes a new one, in a folder or under a prefix where nothing is; encrypted, if there is a key.
    pub async fn create(location: &str, key: Option<Key>) -> Result<Repository> {
        let repository = Repository::at(location, key)?;
        let there = repository.operator.list("/").await.map_err(|e| repository.failed(&e))?;
        ensure!(there.iter().all(|entry| ["/", UNNAMED].contains(&entry.path())), "{location} is not empty");
        let key_check = repository.key_check();
        let description = Description { kind: KIND.into(), format: FORMAT, id: Uuid::new_v4(), key_check };
        let is_new = repository.save_new(DESCRIPTION, serde_json::to_vec_pretty(&description)?).await?;
        ensure!(is_new, "{location} was just initialized by another command");
        Ok(repository)
    }

    fn key_check(&self) -> Option<String> {
        self.key.as_ref().map(|key| key.check.clone())
    }

    pub async fn open(location: &str, key: Option<Key>) -> Result<Repository> {
        let repository = Repository::existing(location, key)?;
        repository.check().await?;
        Ok(repository)
    }

    /// It is still to be [checked](Self::check).
    pub(crate) fn existing(location: &str, key: Option<Key>) -> Result<Repository> {
        // Connecting would make the folder.
        let is_missing =
            matches!(Location::parse(location)?, Location::Folder(path) if !path.join(DESCRIPTION).exists());
        ensure!(!is_missing, missing(location));
        Repository::at(location, key)
    }

    /// Fails unless it is a repository of this format, with this key.
    pub(crate) async fn check(&self) -> Result<()> {
        let location = &self.location;
        let bytes = self.read(DESCRIPTION, MAX_MANIFEST).await?.with_context(|| missing(location))?;
        let found: Description = levee_format::from_json(format!("{location}: {DESCRIPTION}"), &bytes, FORMAT)?;
        ensure!(found.kind == KIND, "{location} holds something else: '{}'", found.kind);
        match (&found.key_check, self.key_check()) {
            (Some(_), None) => bail!("{location} is encrypted: name its key with --key-file"),
            (None, Some(_)) => bail!("{location} is not encrypted: omit --key-file"),
            (wanted, has) => ensure!(*wanted == has, "{location} is encrypted with another key"),
        }
        Ok(())
    }

    /// One line for a person: what the library tells has many.
    pub(crate) fn failed(&self, e: &opendal::Error) -> anyhow::Error {
        anyhow!("{}: {} ({})", self.location, e.message(), e.kind())
    }

    /// Reads a whole file; none: there is none.
    pub(crate) async fn read(&self, path: &str, most: usize) -> Result<Option<Vec<u8>>> {
        match self.read_up_to(path, most).await {
            Ok(bytes) if bytes.len() > most => {
                bail!("{}: {path} is too large", self.location)
            }
            Ok(bytes) => Ok(Some(bytes)),
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) => Err(self.failed(&e)),
        }
    }

    /// Reads a file with one request; no more of it than shows that it has more than `most` bytes.
    async fn read_up_to(&self, path: &str, most: usize) -> opendal::Result<Vec<u8>> {
        let mut parts = self.operator.reader(path).await?.into_stream(..).await?;
        // Most data objects are as large as they may be.
        let mut bytes = Vec::with_capacity(if path.starts_with(Kind::Data.folder()) { most } else { 0 });
        while let Some(part) = parts.try_next().await? {
            for piece in part {
                bytes.extend_from_slice(&piece);
            }
            if bytes.len() > most {
                break;
            }
        }
        Ok(bytes)
    }

    /// Writes a file, whole or not at all.
    pub(crate) async fn save(&self, path: &str, bytes: Vec<u8>) -> Result<()> {
        let written = async {
            if !self.names_later {
                return self.operator.write(path, bytes).await.map(drop);
            }
            let unnamed = format!("{UNNAMED}{}", Uuid::new_v4());
            self.operator.write(&unnamed, bytes).await?;
            self.operator.rename(&unnamed, path).await.map(drop)
        };
        written.await.map_err(|e| self.failed(&e))
    }

    /// Writes a file that is not there yet; false: there is another.
    async fn save_new(&self, path: &str, bytes: Vec<u8>) -> Result<bool> {
        if self.names_later || !self.operator.info().capability().write_with_if_not_exists {
            // Of two who write the same at the same time the last one wins.
            if let Some(there) = self.read(path, MAX_MANIFEST).await? {
                return Ok(there == bytes);
            }
            return self.save(path, bytes).await.map(|()| true);
        }
        match self.operator.write_with(path, bytes.clone()).if_not_exists(true).await {
            Ok(_) => Ok(true),
            // An attempt may have arrived whose answer did not.
            Err(e) if matches!(e.kind(), ErrorKind::ConditionNotMatch | ErrorKind::AlreadyExists) => {
                Ok(self.read(path, MAX_MANIFEST).await?.is_some_and(|there| there == bytes))
            }
            Err(e) => Err(self.failed(&e)),
        }
    }

    /// Stores an object unless it is there. Its name, and the bytes that came to the repository.
    pub(crate) async fn put(&self, kind: Kind, content: Vec<u8>) -> Result<(Hash, u64)> {
        let key = self.key.clone();
        let (hash, content) = tokio::task::spawn_blocking(move || (name(key.as_deref(), &content), content)).await?;
        let hash = hash?;
        let path = object_path(kind, &hash);
        if self.operator.exists(&path).await.map_err(|e| self.failed(&e))? {
            return Ok((hash, 0));
        }
        let (repository, at) = (self.clone(), path.clone());
        let pack = move || repository.seal(&at, zstd::bulk::compress(&content, COMPRESSION)?);
        let packed = tokio::task::spawn_blocking(pack).await??;
        let added = packed.len() as u64;
        self.save(&path, packed).await?;
        Ok((hash, added))
    }

    /// Reads an object, which is what its name says.
    pub(crate) async fn get(&self, kind: Kind, hash: Hash) -> Result<Vec<u8>> {
        let path = object_path(kind, &hash);
        // What cannot be compressed takes a little more.
        let packed = self.read(&path, zstd::zstd_safe::compress_bound(kind.most()) + OVERHEAD).await?;
        let packed = packed.with_context(|| format!("{}: {path} is missing", self.location))?;
        let (repository, at) = (self.clone(), path.clone());
        let content = tokio::task::spawn_blocking(move || {
            let content = zstd::bulk::decompress(&repository.unseal(&at, packed)?, kind.most()).ok()?;
            (name(repository.key.as_deref(), &content).ok()? == hash).then_some(content)
        });
        content.await?.with_context(|| format!("{}: {path} is damaged", self.location))
    }

    pub(crate) fn seal(&self, path: &str, bytes: Vec<u8>) -> Result<Vec<u8>> {
        match &self.key {
            Some(key) => key.seal(path, bytes),
            None => Ok(bytes),
        }
    }

    pub(crate) fn unseal(&self, path: &str, bytes: Vec<u8>) -> Option<Vec<u8>> {
        match &self.key {
            Some(key) => key.open(path, bytes),
            None => Some(bytes),
        }
    }

    pub(crate) async fn map(&self, hash: Hash) -> Result<Map> {
        let bytes = self.get(Kind::Map, hash).await?;
        Map::decode(&bytes).with_context(|| format!("{}: {}", self.location, object_path(Kind::Map, &hash)))
    }

    /// Bytes of a backup that are not zero.
    pub async fn data(&self, backup: &Backup) -> Result<u64> {
        let mut blocks = 0;
        for hash in backup.maps.values() {
            blocks += self.map(*hash).await?.blocks();
        }
        Ok(blocks * BLOCK as u64)
    }

    /// The names of all backups.
    pub async fn names(&self) -> Result<Vec<String>> {
        let found = self.operator.list("backups/").await.map_err(|e| self.failed(&e))?;
        let name = |path: &str| path.strip_prefix("backups/")?.strip_suffix(".json").map(String::from);
        Ok(found.iter().filter_map(|entry| name(entry.path())).collect())
    }

    /// All backups, the oldest snapshot first. Fails if any manifest is unreadable.
    pub async fn backups(&self) -> Result<Vec<Backup>> {
        let (backups, unreadable) = self.readable_backups().await?;
        unreadable.into_iter().next().map_or(Ok(backups), |error| Err(error.into()))
    }

    /// The backups, the oldest snapshot first, and an error for each manifest that is damaged or of a newer release.
    pub async fn readable_backups(&self) -> Result<(Vec<Backup>, Vec<levee_format::Error>)> {
        let (mut crew, mut outcomes) = (Crew::new(DOWNLOADS), vec![]);
        for name in self.names().await? {
            let repository = self.clone();
            let read = async move {
                match repository.backup(&name).await {
                    Ok(backup) => Ok(Ok(backup)),
                    Err(error) => error.downcast::<levee_format::Error>().map(Err),
                }
            };
            outcomes.extend(crew.start(read).await?);
        }
        while let Some(outcome) = crew.next().await? {
            outcomes.push(outcome);
        }
        let (mut backups, mut unreadable) = (vec![], vec![]);
        for outcome in outcomes {
            match outcome {
                Ok(backup) => backups.push(backup),
                Err(error) => unreadable.push(error),
            }
        }
        backups.sort_by_key(|backup| backup.disk.created_ms);
        unreadable.sort_by_cached_key(ToString::to_string);
        Ok((backups, unreadable))
    }

    pub async fn backup(&self, name: &str) -> Result<Backup> {
        let found = self.described(&path_of(name)).await?;
        let backup = found.with_context(|| format!("there is no backup {name} in {}", self.location))?;
        let file = self.shown(&path_of(name));
        ensure!(backup.name == name, levee_format::Error::damaged(file, "it names another backup"));
        Ok(backup)
    }

    /// The backup that a file describes; none: there is no such file.
    pub(crate) async fn described(&self, path: &str) -> Result<Option<Backup>> {
        let Some(bytes) = self.read(path, MAX_MANIFEST).await? else { return Ok(None) };
        let damaged = |detail| levee_format::Error::damaged(self.shown(path), detail);
        let bytes = self.unseal(path, bytes).ok_or_else(|| damaged("it cannot be decrypted"))?;
        let backup: Backup = levee_format::from_json(self.shown(path), &bytes, manifest::FORMAT)?;
        let is_whole = backup.maps.keys().all(|number| *number < backup.disk.size.div_ceil(MAP_REGIONS * REGION));
        ensure!(is_whole, damaged("it contradicts itself"));
        Ok(Some(backup))
    }

    /// Call before deleting a manifest: refuses one that states a newer version, and accepts other unreadable ones.
    pub(crate) async fn check_deletable(&self, path: &str) -> Result<()> {
        match self.described(path).await {
            Err(error) if levee_format::Error::find(error.as_ref()).is_none_or(levee_format::Error::is_newer) => {
                Err(error)
            }
            _ => Ok(()),
        }
    }

    /// A file's name in messages.
    pub(crate) fn shown(&self, path: &str) -> String {
        format!("{}: {path}", self.location)
    }

    /// Describes a backup in a file, whatever was there.
    pub(crate) async fn describe(&self, path: &str, backup: &Backup) -> Result<()> {
        let bytes = self.seal(path, backup.encode()?)?;
        self.save(path, bytes).await?;
        self.settle().await
    }

    pub fn is_encrypted(&self) -> bool {
        self.key.is_some()
    }

    /// Where it is, for other programs and hosts.
    pub fn address(&self) -> String {
        self.folder.as_ref().map_or_else(|| self.location.to_string(), |folder| folder.display().to_string())
    }

    pub async fn has(&self, name: &str) -> Result<bool> {
        self.operator.exists(&path_of(name)).await.map_err(|e| self.failed(&e))
    }

    /// Gives a backup its name, once all that it consists of is durable.
    pub(crate) async fn publish(&self, backup: &Backup) -> Result<()> {
        self.settle().await?;
        let path = path_of(&backup.name);
        let is_new = self.save_new(&path, self.seal(&path, backup.encode()?)?).await?;
        ensure!(is_new, "{} has another backup {}", self.location, backup.name);
        self.settle().await
    }

    /// What it consists of stays until the next [clean-up](Self::clean).
    pub async fn delete(&self, name: &str) -> Result<()> {
        ensure!(self.has(name).await?, "there is no backup {name} in {}", self.location);
        self.check_deletable(&path_of(name)).await?;
        self.operator.delete(&path_of(name)).await.map_err(|e| self.failed(&e))
    }

    /// Makes durable what was written. An object store has done so before it answered.
    pub(crate) async fn settle(&self) -> Result<()> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        let synced = tokio::task::spawn_blocking(move || {
            let folder = open(&folder, OFlag::O_RDONLY | OFlag::O_DIRECTORY, Mode::empty())?;
            nix::unistd::syncfs(folder)
        });
        synced.await?.with_context(|| format!("{}: what was written is not durable", self.location))
    }
}

/// With a key, only who has it knows the name of some content.
fn name(key: Option<&Key>, content: &[u8]) -> Result<Hash> {
    key.map_or_else(|| Ok(Hash::of(content)), |key| key.name(content))
}

fn object_path(kind: Kind, hash: &Hash) -> String {
    format!("{}{hash}", kind.folder())
}
