//! `levee volume create --from`, `delete` of many volumes, `flatten` and `resize`.

use super::volume::family;
use super::{backup, loss, version};
use crate::cli::Create;
use crate::errors::{Found, Usage};
use crate::output::Output;
use crate::values::NewSize;
use levee_api_client::{ClientError, MetaClient, wait_for};
use levee_proto::api::*;
use levee_proto::units::{counted, show_size};
use serde_json::json;
use std::time::Duration;

/// Refused volumes that are shown to a person.
const MAX_SHOWN: usize = 5;

pub async fn create(meta: &MetaClient, args: &Create, from: &SnapshotName, out: &Output) -> anyhow::Result<()> {
    if let (Some(copies), Some(min_copies)) = (args.copies, args.min_copies)
        && min_copies > copies
    {
        return Err(Usage(format!("--min-copies {min_copies} is more than --copies {copies}")).into());
    }
    let request = CreateClones {
        from: from.clone(),
        names: family(&args.name, args.count, args.first)?,
        size: args.size,
        copies: args.copies,
        min_copies: args.min_copies,
        restore: None,
        options: args.options(),
    };
    if let Some(location) = &args.repository {
        return backup::lazily(meta, &backup::open_at(location, &args.key, out).await?, request, out).await;
    }
    let created = match meta.create_clones(&request).await {
        Err(e) if e.is(ProblemKind::NotFound) && from.snapshot == IMAGE_SNAPSHOT => {
            let name = &from.volume;
            let detail = format!(
                "there is no image named '{name}': `levee image list` shows them; to clone a volume, take a snapshot \
                 and use --from {name}@SNAPSHOT"
            );
            return Err(ClientError::Problem(Problem::new(ProblemKind::NotFound, detail)).into());
        }
        created => created?,
    };
    out.result(&created, || {
        let CreatedClones { count, first, last, size, .. } = &created;
        let size = show_size(*size);
        match args.count {
            None => format!("Volume {first} of {size} is a clone of {from}; `levee volume attach {first}` serves it."),
            Some(_) => format!("{count} volumes of {size}, {first} to {last}, are clones of {from}."),
        }
    })
}

pub async fn delete(
    meta: &MetaClient,
    names: &[String],
    count: Option<u32>,
    first: u32,
    purge: bool,
    out: &Output,
) -> anyhow::Result<()> {
    let volumes: Vec<Family> = names.iter().map(|name| family(name, count, first)).collect::<Result<_, _>>()?;
    if !purge {
        // A meta server without a trash would delete for good.
        version::check_server(&meta.cluster().await?)?;
    }
    if let ([name], None) = (names, count) {
        return super::volume::delete(meta, name, purge, out).await;
    }
    out.confirm(loss::volumes(meta, &volumes, purge)).await?;
    let deleted = meta.delete_volumes(&DeleteVolumes { volumes: volumes.clone() }, purge).await?;
    out.result(&deleted, || done(&volumes, &deleted))?;
    if deleted.refusals == 0 {
        return Ok(());
    }
    let mut reasons: Vec<&str> = deleted.refused.iter().take(MAX_SHOWN).map(|r| r.detail.as_str()).collect();
    if deleted.refusals as usize > reasons.len() {
        reasons.push("and so on");
    }
    let count = counted(u64::from(deleted.refusals), "volume was", "volumes were");
    Err(Found(format!("{count} not deleted: {}", reasons.join("; "))).into())
}

/// What was deleted, by name unless `--count` makes them many.
fn done(volumes: &[Family], deleted: &DeletedVolumes) -> String {
    // Of many refusals only the first are named, so the other names need not have been deleted.
    let is_known = deleted.refusals as usize == deleted.refused.len();
    if !is_known || deleted.deleted as usize > MAX_SHOWN.max(volumes.len()) {
        return format!("{} deleted.", counted(u64::from(deleted.deleted), "volume was", "volumes were"));
    }
    let names = volumes.iter().flat_map(Family::names);
    let gone = names.filter(|name| !deleted.refused.iter().any(|refused| refused.volume == *name));
    gone.map(|name| format!("Volume {name} is deleted.\n")).collect()
}

pub async fn resize(
    meta: &MetaClient,
    name: &str,
    size: NewSize,
    allow_shrink: bool,
    out: &Output,
) -> anyhow::Result<()> {
    let before = meta.volume(name).await?.size;
    let size = match size {
        NewSize::To(size) => size,
        NewSize::By(more) => before.saturating_add(more),
    };
    if size < before && !allow_shrink {
        return Err(Usage(format!(
            "this would shrink volume '{name}' from {} to {}: add --allow-shrink, which works if its end was never \
             written",
            show_size(before),
            show_size(size)
        ))
        .into());
    }
    if size < before {
        let loss = format!("This shrinks volume {name} from {} to {}", show_size(before), show_size(size));
        out.confirm(async { Ok(loss) }).await?;
    }
    let volume = meta.resize(name, &ResizeVolume { size, allow_shrink }).await?;
    out.result(&volume, || format!("Volume {name} was resized to {}.", show_size(volume.size)))
}

/// Has the volume copied from its ancestors, and waits until that is done.
pub async fn flatten(meta: &MetaClient, name: &str, timeout: Duration, out: &Output) -> anyhow::Result<()> {
    let bar = out.spinner(format!("flattening {name}"));
    meta.flatten(name).await?;
    wait_flat(meta, name, timeout).await?;
    bar.finish_and_clear();
    out.result(&json!({ "volume": name, "flattened": true }), || format!("Volume {name} is flattened."))
}

async fn wait_flat(meta: &MetaClient, name: &str, timeout: Duration) -> anyhow::Result<()> {
    let flat = wait_for(timeout, async || {
        let volume = meta.volume(name).await?;
        Ok::<_, anyhow::Error>(volume.parent.is_none().then_some(()))
    });
    match flat.await? {
        Some(()) => Ok(()),
        None => anyhow::bail!(
            "volume '{name}' is not flattened after {} s; this continues in the background, `levee volume show \
             {name}` shows its parent until it is done",
            timeout.as_secs_f64()
        ),
    }
}
