//! Maps and data objects, which are named by their content.
//!
//! An object that exists is used again, unless the caller knows better. Writing it again heals every backup that has
//! it.

use crate::frames::{self, Decoded, Header, Named};
use crate::hash::Hash;
use crate::key::{self, OVERHEAD};
use crate::limits::{BLOCK, COMPRESSION, MAX_DATA, MAX_INLINE, MAX_MAP};
use crate::manifest::Backup;
use crate::map::Map;
use crate::repository::Repository;
use anyhow::Result;
use std::collections::BTreeSet;

pub const MAPS: &str = "maps/";
pub const DATA: &str = "data/";

/// An object that is in the repository now.
pub struct Put {
    pub name: Hash,
    pub path: String,
    /// Bytes that were uploaded: none if it was there.
    pub added: u64,
}

/// Hashing and compressing a large object would hold up the other tasks of this thread.
pub async fn compute<T: Send + 'static>(len: usize, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    if len <= MAX_INLINE { Ok(work()) } else { Ok(tokio::task::spawn_blocking(work).await?) }
}

impl Repository {
    pub(crate) async fn has_object(&self, path: &str) -> Result<bool> {
        // A crash of a file server leaves empty files.
        Ok(self.store.stat(path).await?.is_some_and(|found| found.len > 0))
    }

    async fn upload(&self, path: &str, name: Hash, stored: Vec<u8>) -> Result<Put> {
        let added = stored.len() as u64;
        self.store.write(path, stored.into()).await?;
        Ok(Put { name, path: path.into(), added })
    }

    pub(crate) async fn put_data(&self, content: bytes::Bytes, rewrite: bool) -> Result<Put> {
        let (key, copy) = (self.key.clone(), content.clone());
        let named = compute(content.len(), move || Named::of(key.as_deref(), &copy)).await??;
        let (name, path, key) = (named.name, format!("{DATA}{}", named.name), self.key.clone());
        if !rewrite && self.has_object(&path).await? {
            return Ok(Put { name, path, added: 0 });
        }
        let stored = compute(content.len(), move || named.encode(key.as_deref(), &content)).await??;
        self.upload(&path, name, stored).await
    }

    /// Writes this content again in the layout of 0.2.0, if such an object is among the damaged ones.
    pub(crate) async fn heal_unframed(&self, content: bytes::Bytes, damaged: &BTreeSet<Hash>) -> Result<Option<Put>> {
        let (key, copy) = (self.key.clone(), content.clone());
        let name = compute(content.len(), move || key::name(key.as_deref(), &copy)).await??;
        if !damaged.contains(&name) {
            return Ok(None);
        }
        self.put_unframed(&format!("{DATA}{name}"), name, content).await.map(Some)
    }

    pub(crate) async fn put_map(&self, map: &Map, rewrite: bool) -> Result<Put> {
        let content = map.encode()?;
        let name = key::name(self.key.as_deref(), &content)?;
        let path = format!("{MAPS}{name}");
        if !rewrite && self.has_object(&path).await? {
            return Ok(Put { name, path, added: 0 });
        }
        self.put_unframed(&path, name, content.into()).await
    }

    async fn put_unframed(&self, path: &str, name: Hash, content: bytes::Bytes) -> Result<Put> {
        let (repository, at) = (self.clone(), path.to_string());
        let len = content.len();
        let stored = compute(len, move || repository.seal(&at, zstd::bulk::compress(&content, COMPRESSION)?)).await??;
        self.upload(path, name, stored).await
    }

    async fn download(&self, path: &str, most: usize) -> Result<Vec<u8>> {
        self.read(path, most).await?.ok_or_else(|| self.damaged(path, "is missing"))
    }

    fn decode_unframed(&self, path: &str, name: Hash, stored: Vec<u8>, most: usize) -> Result<Vec<u8>> {
        let content = self.unseal(path, stored).and_then(|packed| zstd::bulk::decompress(&packed, most).ok());
        let is_right = |content: &Vec<u8>| key::name(self.key.as_deref(), content).is_ok_and(|found| found == name);
        let mut content = content.filter(is_right).ok_or_else(|| self.damaged(path, "is damaged"))?;
        content.shrink_to_fit();
        Ok(content)
    }

    /// Reads the intact frames of a data object.
    pub(crate) async fn salvage_data(&self, name: Hash) -> Result<Decoded> {
        let path = format!("{DATA}{name}");
        let (stored, repository) = (self.download(&path, frames::max_object()).await?, self.clone());
        let decode = move |stored: Vec<u8>| {
            if !frames::is_framed(&stored) {
                return Ok(Decoded {
                    content: repository.decode_unframed(&path, name, stored, MAX_DATA)?,
                    lost: vec![],
                });
            }
            let key = repository.key.as_deref();
            let header = Header::decode(key, name, &stored).ok_or_else(|| repository.damaged(&path, "is damaged"))?;
            header.decode_frames(key, 0..header.frames(), &stored[frames::header_len(key, header.frames())..])
        };
        compute(stored.len(), move || decode(stored)).await?
    }

    pub(crate) fn damaged_data(&self, name: Hash) -> anyhow::Error {
        self.damaged(&format!("{DATA}{name}"), "is damaged")
    }

    pub(crate) async fn map(&self, name: Hash) -> Result<Map> {
        let (path, repository) = (format!("{MAPS}{name}"), self.clone());
        let stored = self.download(&path, zstd::zstd_safe::compress_bound(MAX_MAP) + OVERHEAD).await?;
        compute(stored.len(), move || {
            let content = repository.decode_unframed(&path, name, stored, MAX_MAP)?;
            Map::decode(&content).map_err(|error| error.context(repository.shown(&path)))
        })
        .await?
    }

    /// Bytes of a backup that are not zero.
    pub async fn data(&self, backup: &Backup) -> Result<u64> {
        let mut blocks = 0;
        for hash in backup.maps.values() {
            blocks += self.map(*hash).await?.blocks();
        }
        Ok(blocks * BLOCK as u64)
    }
}
