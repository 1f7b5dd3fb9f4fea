//! `levee trash`, `levee volume undelete` and `levee volume purge`.

use super::{lists, marks};
use crate::cli::Trash;
use crate::output::{Output, local};
use crate::table::Columns;
use anyhow::Context;
use levee_api_client::{ClientError, MetaClient};
use levee_proto::api::*;
use levee_proto::units::{counted, show_size, show_time};
use std::collections::BTreeSet;

/// Volumes that a confirmation names.
const MAX_NAMED: usize = 8;
const EMPTY: &str = "The trash is empty.";
const COLUMNS: Columns<'_> =
    Columns { always: &["VOLUME", "ID", "SIZE", "USED", "DELETED", "EXPIRES"], wide: &["COPIES", "LABELS"] };

pub async fn run(command: &Trash, meta: &MetaClient, out: &Output) -> anyhow::Result<()> {
    match command {
        Trash::List(how) => {
            lists::shown(how, async || out.list(how, &meta.measured_trash().await?, &COLUMNS, row, EMPTY)).await
        }
        Trash::Empty => purge_all(meta, &meta.trash(None).await?, out).await,
        Trash::Retention { seconds } => retention(meta, *seconds, out).await,
    }
}

fn row(volume: &TrashedVolume) -> Vec<String> {
    vec![
        volume.name.clone(),
        volume.id.to_string(),
        show_size(volume.size),
        super::usage::cell(volume.space.map(|space| space.stored), volume.used),
        local(volume.deleted_ms),
        local(volume.expires_ms),
        volume.copies.to_string(),
        marks::labels(&volume.labels, "-"),
    ]
}

async fn retention(meta: &MetaClient, seconds: Option<u64>, out: &Output) -> anyhow::Result<()> {
    let mut policy = meta.trash_policy().await?;
    if let Some(retention_seconds) = seconds {
        if retention_seconds < policy.retention_seconds && !meta.trash(None).await?.is_empty() {
            let time = show_time(retention_seconds);
            out.confirm(async { Ok(format!("This purges the volumes that were deleted more than {time} ago")) })
                .await?;
        }
        policy = meta.set_trash_policy(&TrashPolicy { retention_seconds }).await?;
    }
    out.result(&policy, || match policy.retention_seconds {
        0 => "Deleted volumes are not kept.".into(),
        seconds => format!("Deleted volumes are kept for {}, unless their space is needed.", show_time(seconds)),
    })
}

/// The volumes that had this name, oldest first; at least one.
async fn find(meta: &MetaClient, name: &str, id: Option<u64>) -> Result<Vec<TrashedVolume>, ClientError> {
    let mut found = meta.trash(Some(name)).await?;
    found.retain(|volume| id.is_none_or(|id| id == volume.id.0));
    if found.is_empty() {
        let which = id.map(|id| format!(" with id {id}")).unwrap_or_default();
        let detail = format!("the trash has no volume '{name}'{which}: see `levee trash list`");
        return Err(ClientError::Problem(Problem::new(ProblemKind::NotFound, detail)));
    }
    Ok(found)
}

pub async fn undelete(
    meta: &MetaClient,
    name: &str,
    id: Option<u64>,
    new_name: Option<String>,
    out: &Output,
) -> anyhow::Result<()> {
    let found = find(meta, name, id).await?;
    let newest = &found[found.len() - 1];
    let volume = match meta.undelete(&UndeleteVolume { id: newest.id, name: new_name }).await {
        Err(ClientError::Problem(problem)) if problem.kind == ProblemKind::Exists => {
            let detail = problem.detail.replacen("another name", "another name with --as", 1);
            return Err(ClientError::Problem(Problem { detail, ..problem }).into());
        }
        volume => volume?,
    };
    out.result(&volume, || {
        let (name, at) = (&volume.name, local(newest.deleted_ms));
        format!("Volume {name} is back as it was at {at}; `levee volume attach {name}` serves it.")
    })
}

pub async fn purge(meta: &MetaClient, names: &[String], id: Option<u64>, out: &Output) -> anyhow::Result<()> {
    let mut volumes = Vec::new();
    for name in names.iter().collect::<BTreeSet<_>>() {
        volumes.extend(find(meta, name, id).await?);
    }
    purge_all(meta, &volumes, out).await
}

/// They are purged by id, so a volume that is deleted while the question is open stays in the trash.
async fn purge_all(meta: &MetaClient, volumes: &[TrashedVolume], out: &Output) -> anyhow::Result<()> {
    if volumes.is_empty() {
        return out.result(&volumes, || EMPTY.into());
    }
    let mut names: Vec<&str> = volumes.iter().take(MAX_NAMED).map(|volume| volume.name.as_str()).collect();
    names.extend((volumes.len() > MAX_NAMED).then_some("..."));
    let what = format!("{} ({})", counted(volumes.len() as u64, "volume", "volumes"), names.join(", "));
    out.confirm(async { Ok(format!("This deletes {what} from the trash, which cannot be undone")) }).await?;
    for (done, some) in volumes.chunks(MAX_PURGED).enumerate() {
        let purged = meta.purge(&PurgeVolumes { ids: some.iter().map(|volume| volume.id).collect() }).await;
        purged.with_context(|| format!("{} of {what} were purged", done * MAX_PURGED))?;
    }
    out.result(&volumes, || format!("Purged {what}."))
}
