//! `levee meta backup`, `fetch-backup` and `confirm-nodes`: saving the meta servers' state, and recovering from it.

use super::backup::open_at;
use crate::cli;
use crate::output::{Output, local};
use anyhow::{Context, anyhow, bail, ensure};
use levee_api_client::MetaClient;
use levee_proto::meta_backup::{self, Origin};
use levee_proto::units::show_size;
use serde_json::json;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

pub async fn run(args: &cli::MetaBackup, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    save(args, meta, out).await?;
    // The backup is good even if this fails.
    if let Err(error) = meta.record_metadata_backup().await {
        out.note(&format!("The cluster has not recorded this backup, and may report it as overdue: {error}"));
    }
    Ok(())
}

pub async fn confirm_nodes(meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    let before = meta.recovery().await?;
    if before.awaited.is_empty() && !before.needs_confirmation {
        return out.result(&before, || "No recovery is waiting for nodes.".into());
    }
    out.confirm(async {
        let names: Vec<_> = meta.nodes().await?.into_iter().map(|node| node.name).collect();
        let absent: Vec<_> = before.awaited.iter().filter(|name| !names.contains(name)).cloned().collect();
        let such_as = if absent.is_empty() { String::new() } else { format!(", including {}", absent.join(", ")) };
        let names = names.join(", ");
        Ok(format!("The cluster knows these nodes: {names}. This gives up the data on all others{such_as}"))
    })
    .await?;
    let after = meta.confirm_nodes().await?;
    out.result(&after, || "Volumes return once the known nodes have reported: see `levee doctor`.".into())
}

async fn save(args: &cli::MetaBackup, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    let Some(location) = &args.repository else {
        let path = args.file.as_deref().context("name a file or a repository")?;
        let (origin, file) = download(meta).await?;
        check_replaceable(path, &origin)?;
        return write(path, &origin, &file, out);
    };
    let repository = open_at(location, &args.key, out).await?;
    ensure!(
        repository.is_encrypted() || args.allow_unencrypted,
        "{location} is not encrypted, and a metadata backup holds the cluster's secrets: use a repository with a key, \
         or add --allow-unencrypted"
    );
    let (origin, file) = download(meta).await?;
    let bytes = file.len() as u64;
    repository.save_metadata(origin.cluster, file).await?;
    report("repository", location, &origin, bytes, out)
}

pub async fn fetch(args: &cli::FetchMetaBackup, out: &Output) -> anyhow::Result<()> {
    let (path, from) = (&args.file, &args.repository);
    // An existing file may be a newer backup.
    ensure!(path.symlink_metadata().is_err(), "{} exists: choose another file", path.display());
    let (repository, location) = (open_at(&from.location, &from.key, out).await?, &from.location);
    let clusters = match args.cluster_id {
        Some(cluster) => vec![cluster],
        None => repository.metadata_clusters().await?,
    };
    let file = match clusters[..] {
        [] => bail!("{location} has no metadata backup"),
        [cluster] => repository.metadata(cluster, meta_backup::MAX_LEN).await?,
        _ => bail!("{location} has metadata backups of several clusters: choose one of {clusters:?} with --cluster-id"),
    };
    let (origin, _) = meta_backup::parse(&file).map_err(|why| anyhow!("the metadata backup in {location} {why}"))?;
    write(path, &origin, &file, out)
}

async fn download(meta: &MetaClient) -> anyhow::Result<(Origin, Vec<u8>)> {
    let file = meta.metadata_backup().await?;
    let (origin, _) = meta_backup::parse(&file).map_err(|why| anyhow!("the meta server's response {why}"))?;
    Ok((origin, file))
}

fn write(path: &Path, origin: &Origin, file: &[u8], out: &Output) -> anyhow::Result<()> {
    levee_file::replace_private(path, file).with_context(|| format!("cannot write {}", path.display()))?;
    report("file", &path.display().to_string(), origin, file.len() as u64, out)
}

fn report(kind: &str, name: &str, origin: &Origin, bytes: u64, out: &Output) -> anyhow::Result<()> {
    let document = json!({ kind: name, "bytes": bytes, "cluster": origin.cluster, "log_index": origin.index });
    out.result(&document, || {
        let (time, size) = (local(origin.created_ms), show_size(bytes));
        format!("Saved the metadata of {time} in {name} ({size}). Keep it secret, and away from the meta servers.")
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
