//! A repository, and how its files are read and written.

use crate::document::{self, Versions};
use crate::hash::Hash;
use crate::host::{Host, System};
use crate::key::Key;
use crate::limits::RESERVE;
use crate::location::Location;
use crate::store::{self, Damaged, Extent, Store};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use ring::rand::{SecureRandom, SystemRandom};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use uuid::Uuid;

/// Holds space, which `delete` and `clean` release when they cannot write their records.
const RESERVE_FILE: &str = "reserve";

/// Clones are the same one.
#[derive(Clone)]
pub struct Repository {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) key: Option<Arc<Key>>,
    /// As the user has written it, for messages.
    pub(crate) location: Arc<str>,
    pub(crate) address: Arc<str>,
    /// Known once the description is read.
    pub(crate) id: Arc<OnceLock<Uuid>>,
    /// The entries of the log that were read, by number. They never change.
    pub(crate) log: Arc<Mutex<BTreeMap<u64, Bytes>>>,
    /// Bytes of the reserve.
    pub(crate) reserve: usize,
}

impl Repository {
    /// Its description is not read yet.
    pub(crate) fn at(location: &str, key: Option<Key>) -> Result<Repository> {
        let place = Location::parse(location)?;
        let repository = Repository::on(store::connect(&place, location)?, Arc::new(System), location, key);
        let Location::Folder(path) = place else { return Ok(repository) };
        let address = path.to_str().with_context(|| format!("{} is not UTF-8", path.display()))?;
        Ok(Repository { address: address.into(), ..repository })
    }

    pub(crate) fn on(store: Arc<dyn Store>, host: Arc<dyn Host>, location: &str, key: Option<Key>) -> Repository {
        let (key, location, address) = (key.map(Arc::new), location.into(), location.into());
        Repository { store, host, key, location, address, id: Arc::default(), log: Arc::default(), reserve: RESERVE }
    }

    /// Distinguishes it from other repositories, and from its copies at other addresses.
    pub fn fingerprint(&self) -> String {
        let id = self.id.get().copied().unwrap_or_default();
        let both = [id.as_bytes(), self.address.trim_end_matches('/').as_bytes()].concat();
        Hash::of(&both).to_string()[..16].into()
    }

    pub fn is_encrypted(&self) -> bool {
        self.key.is_some()
    }

    /// Where it is, for other programs and hosts.
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// A file's name in messages.
    pub(crate) fn shown(&self, path: &str) -> String {
        format!("{}: {path}", self.location)
    }

    pub(crate) fn damaged(&self, path: &str, how: &'static str) -> anyhow::Error {
        Damaged { file: self.shown(path), how }.into()
    }

    /// Reads a whole file. `None`: there is none.
    pub(crate) async fn read(&self, path: &str, most: usize) -> Result<Option<Vec<u8>>> {
        match self.store.read(path, Extent::UpTo(most)).await? {
            Some(bytes) if bytes.len() > most => Err(self.damaged(path, "is too large")),
            bytes => Ok(bytes),
        }
    }

    /// Writes a file that must not exist yet. False: there is one with other content.
    pub(crate) async fn create_file(&self, path: &str, bytes: Bytes) -> Result<bool> {
        self.store.create(path, bytes.clone()).await?;
        // The response of a first attempt may have been lost, and a store without conditional writes accepts any.
        Ok(self.store.read(path, Extent::UpTo(bytes.len())).await?.is_some_and(|found| found == bytes))
    }

    pub(crate) async fn remove(&self, path: &str) -> Result<()> {
        self.store.delete(&[path.into()]).await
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

    /// A JSON file as it is stored at `path`.
    pub(crate) fn encode(&self, path: &str, value: &impl Serialize, versions: Versions) -> Result<Bytes> {
        Ok(self.seal(path, document::encode(value, versions.newest)?)?.into())
    }

    pub(crate) fn decode<T: DeserializeOwned>(&self, path: &str, bytes: Vec<u8>, versions: Versions) -> Result<T> {
        let name = self.shown(path);
        let plain = self.unseal(path, bytes);
        let plain = plain.ok_or_else(|| levee_format::Error::damaged(&name, "it cannot be decrypted"))?;
        Ok(document::decode(&name, &plain, versions)?)
    }

    /// `None`: there is no such file.
    pub(crate) async fn read_json<T: DeserializeOwned>(
        &self,
        path: &str,
        most: usize,
        versions: Versions,
    ) -> Result<Option<T>> {
        self.read(path, most).await?.map(|bytes| self.decode(path, bytes, versions)).transpose()
    }

    pub(crate) async fn has_reserve(&self) -> Result<bool> {
        Ok(self.store.stat(RESERVE_FILE).await?.is_some())
    }

    /// Backups call this first, so that they never take the space of a released reserve.
    pub(crate) async fn keep_reserve(&self) -> Result<()> {
        if self.has_reserve().await? {
            return Ok(());
        }
        // Zeros would take no space on a file system that compresses.
        let mut bytes = vec![0; self.reserve];
        ensure!(SystemRandom::new().fill(&mut bytes).is_ok(), "the system gives no random numbers");
        self.store.write(RESERVE_FILE, bytes.into()).await
    }

    /// Repeats a failed write after releasing the reserve. Stores have no common error for being full.
    pub(crate) async fn with_reserve<T, F: Future<Output = Result<T>>>(&self, write: impl Fn() -> F) -> Result<T> {
        match write().await {
            Err(error) if mutant!("the reserve is never released") || self.remove(RESERVE_FILE).await.is_err() => {
                Err(error)
            }
            Err(_) => write().await,
            done => done,
        }
    }
}

/// Whether a file itself is unusable, rather than the store unreachable or the file of a newer release.
pub(crate) fn is_damage(error: &anyhow::Error) -> bool {
    Damaged::caused(error) || error.downcast_ref::<levee_format::Error>().is_some_and(|error| !error.is_newer())
}

/// Separates damage from other errors. The inner `None` stands for a damaged file.
pub(crate) fn unless_damaged<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if is_damage(&error) => Ok(None),
        outcome => outcome.map(Some),
    }
}
