//! Reads configured files without blocking the server's threads: they may be on a network file system.

use anyhow::{Context, Result};
use std::path::Path;

pub async fn read_text(path: &Path) -> Result<String> {
    let owned = path.to_path_buf();
    let text = tokio::task::spawn_blocking(|| levee_file::read_text(owned)).await?;
    text.with_context(|| format!("cannot read {}", path.display()))
}
