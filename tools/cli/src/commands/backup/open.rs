//! Opens the repository that a command names.

use crate::cli;
use crate::output::Output;
use levee_backup::{Key, Repository, looks_remote};

pub async fn open(repository: &cli::Repository, out: &Output) -> anyhow::Result<Repository> {
    open_at(&repository.location, &repository.key, out).await
}

pub async fn open_at(location: &str, key: &cli::KeyFile, out: &Output) -> anyhow::Result<Repository> {
    let repository = Repository::open(location, key.path.as_deref().map(Key::read).transpose()?).await?;
    if looks_remote(location) {
        out.note(&format!("levee: warning: '{location}' is the directory {} of this machine", repository.address()));
    }
    Ok(repository)
}
