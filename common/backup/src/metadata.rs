//! Metadata backups in a repository: the newest of each cluster, in `metadata/CLUSTER`. Clean-ups ignore them.

use crate::repository::Repository;
use anyhow::{Context, Result};
use uuid::Uuid;

const DIRECTORY: &str = "metadata/";
/// Most bytes that encryption adds to a file.
const MAX_OVERHEAD: u64 = 4096;

impl Repository {
    /// Replaces the cluster's metadata backup atomically.
    pub async fn save_metadata(&self, cluster: Uuid, file: Vec<u8>) -> Result<()> {
        let path = format!("{DIRECTORY}{cluster}");
        self.store.write(&path, self.seal(&path, file)?.into()).await?;
        self.store.sync().await
    }

    /// The clusters that have a metadata backup here.
    pub async fn metadata_clusters(&self) -> Result<Vec<Uuid>> {
        let entries = self.store.list(DIRECTORY).await?;
        Ok(entries.iter().filter_map(|entry| entry.name.parse().ok()).collect())
    }

    /// The file as it was saved; the caller verifies its checksum.
    pub async fn metadata(&self, cluster: Uuid, max_len: u64) -> Result<Vec<u8>> {
        let path = format!("{DIRECTORY}{cluster}");
        let stored = self.read(&path, usize::try_from(max_len + MAX_OVERHEAD).unwrap_or(usize::MAX)).await?;
        let stored = stored.with_context(|| format!("{} does not exist", self.shown(&path)))?;
        self.unseal(&path, stored).with_context(|| format!("{} is damaged: it cannot be decrypted", self.shown(&path)))
    }
}
