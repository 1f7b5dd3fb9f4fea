//! Opens the repository that a command names.

use crate::cli;
use levee_backup::{Key, Repository};

pub async fn open(repository: &cli::Repository) -> anyhow::Result<Repository> {
    open_at(&repository.location, &repository.key).await
}

pub async fn open_at(location: &str, key: &cli::KeyFile) -> anyhow::Result<Repository> {
    Repository::open(location, key.path.as_deref().map(Key::read).transpose()?).await
}
