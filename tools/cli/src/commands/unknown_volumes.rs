//! `levee meta unknown-volumes`, `adopt-volume` and `free-volume`: volumes that are newer than the recovered state.

use super::lists;
use crate::cli::{Adoption, Listing};
use crate::output::Output;
use crate::table::Columns;
use levee_api_client::{ClientError, MetaClient};
use levee_proto::api::{AdoptVolume, Problem, ProblemKind, Scope, UnknownVolume};
use levee_proto::units::{counted, show_size};

const COLUMNS: Columns<'_> = Columns { always: &["ID", "SIZE", "CHUNKS", "COPIES", "NODES", "ADOPTABLE"], wide: &[] };
const CAVEATS: &str = "If it was a clone, inherited blocks read as zeros; if it was encrypted, its data is unreadable";

pub async fn list(meta: &MetaClient, how: &Listing, out: &Output) -> anyhow::Result<()> {
    let none = "There are no unknown volumes.";
    lists::shown(how, async || out.list(how, &meta.unknown_volumes().await?.volumes, &COLUMNS, row, none)).await
}

fn row(volume: &UnknownVolume) -> Vec<String> {
    vec![
        volume.id.to_string(),
        show_size(volume.size),
        volume.chunks.to_string(),
        volume.copies.to_string(),
        volume.nodes.join(","),
        volume.obstacle.as_ref().map_or("yes".into(), |why| format!("no: {why}")),
    ]
}

async fn find(meta: &MetaClient, id: u64) -> Result<UnknownVolume, ClientError> {
    meta.unknown_volumes().await?.volumes.into_iter().find(|volume| volume.id.0 == id).ok_or_else(|| {
        let detail = format!("there is no unknown volume with id {id}: see `levee meta unknown-volumes`");
        ClientError::Problem(Problem::new(ProblemKind::NotFound, detail))
    })
}

pub async fn adopt(meta: &MetaClient, args: &Adoption, out: &Output) -> anyhow::Result<()> {
    let &Adoption { id, ref name, size, copies, min_copies } = args;
    let unknown = find(meta, id).await?;
    out.confirm(async {
        let (size, copies) = (show_size(size.unwrap_or(unknown.size)), copies.unwrap_or(unknown.copies));
        let min_copies = min_copies.unwrap_or(levee_proto::api::default_min_copies(copies));
        Ok(format!(
            "This adopts volume {id} with size {size}, copies {copies} and min-copies {min_copies}, and drops its \
             snapshots. Disks do not record these settings, and wrong copies can lose its last writes. {CAVEATS}"
        ))
    })
    .await?;
    let name = Scope(meta.project()).full_name(name);
    let volume = meta.adopt_volume(unknown.id, &AdoptVolume { name, size, copies, min_copies }).await?;
    out.note(&format!("Check its content before you use it. {CAVEATS}."));
    if size.is_none() {
        out.note("Its size is an estimate: if it was larger, resize it before a guest starts.");
    }
    // The adoption has succeeded even if this request fails.
    let held = meta.recovery().await.unwrap_or_default().held;
    if let Some((why, advice)) = held.iter().find(|held| held.volume == volume.id).map(|held| held.explain()) {
        out.note(&format!("The {why}; {advice}."));
    }
    out.result(&volume, || format!("Adopted volume {id} as {}, with {}.", volume.name, show_size(volume.size)))
}

pub async fn free(meta: &MetaClient, id: u64, out: &Output) -> anyhow::Result<()> {
    let unknown = find(meta, id).await?;
    let what = format!("the unknown volume {id} ({})", counted(unknown.chunks, "chunk", "chunks"));
    out.confirm(async { Ok(format!("This deletes {what}, which cannot be undone")) }).await?;
    meta.free_volume(unknown.id).await?;
    out.result(&unknown, || format!("Freed {what}."))
}
