//! `levee meta backup`: saves the meta servers' state in a file.

use crate::client::MetaClient;
use crate::output::Output;
use anyhow::{Context, anyhow, bail, ensure};
use levee_proto::api::ProblemKind;
use levee_proto::meta_backup::{self, Origin};
use levee_proto::units::show_size;
use serde_json::json;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

pub async fn run(path: &Path, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    let file = match meta.metadata_backup().await {
        Err(error) if error.is(ProblemKind::NotFound) => bail!("metadata backups need meta servers of 0.3.0 or later"),
        file => file?,
    };
    let (origin, _) = meta_backup::parse(&file).map_err(|why| anyhow!("the meta server's response {why}"))?;
    check_replaceable(path, &origin)?;
    levee_file::replace_private(path, &file).with_context(|| format!("cannot write {}", path.display()))?;
    let (name, bytes) = (path.display().to_string(), file.len() as u64);
    let document = json!({ "file": name, "bytes": bytes, "cluster": origin.cluster, "log_index": origin.index });
    out.result(&document, || {
        format!("Saved the metadata in {name} ({}). Keep it secret, and away from the meta servers.", show_size(bytes))
    })
}

/// Only a backup of the same cluster is replaced. After a loss, a scheduled run may reach a new, empty cluster.
fn check_replaceable(path: &Path, new: &Origin) -> anyhow::Result<()> {
    let (name, mut start) = (path.display(), Vec::new());
    let unreadable = || format!("cannot read {name}");
    match path.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        found => ensure!(found.with_context(unreadable)?.is_file(), "{name} is not a regular file"),
    }
    let identity = meta_backup::identity(new.cluster);
    File::open(path)
        .and_then(|old| old.take(identity.len() as u64).read_to_end(&mut start))
        .with_context(unreadable)?;
    ensure!(
        start.is_empty() || start == identity,
        "{name} exists, and is not a metadata backup of this cluster: move it away, or choose another file"
    );
    Ok(())
}
