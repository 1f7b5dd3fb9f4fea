//! `levee snapshot create`, `list`, `delete` and `rollback`.

use super::{loss, marks, usage};
use crate::cli::{Listing, Marks};
use crate::errors::Found;
use crate::output::{Output, local};
use crate::table::Columns;
use levee_api_client::MetaClient;
use levee_host::snapshots::{joined, name_of, take};
use levee_mount::Frozen;
use levee_proto::api::{CreateSnapshots, SnapshotInfo, SnapshotName, SnapshotState, SnapshotUsage};
use levee_proto::units::{counted, show_size};
use serde::Serialize;
use serde_json::json;
use std::time::Duration;

/// Takes them, and waits until all are complete.
pub async fn create(
    meta: &MetaClient,
    names: &[SnapshotName],
    marks: &Marks,
    timeout: Duration,
    frozen: Vec<Frozen>,
    out: &Output,
) -> anyhow::Result<()> {
    let request = CreateSnapshots {
        snapshots: names.to_vec(),
        image: None,
        labels: marks.labels(),
        protected: marks.protect,
        content: None,
    };
    let bar = out.spinner(format!("taking {}", joined(names)));
    let done = take(meta, &request, timeout).await;
    bar.finish_and_clear();
    let done = match done {
        Ok(done) => done,
        Err(error) => return Err(Frozen::thaw_after(frozen, error)),
    };
    anyhow::ensure!(
        Frozen::thaw_all(frozen).map_err(|error| anyhow::anyhow!("{} is taken, but {error}", joined(names)))?,
        "{} is taken, but a file system did not stay frozen until then: it is only as clean as after a crash",
        joined(names)
    );
    out.result(&json!({ "snapshots": done }), || {
        let what = if names.len() == 1 { "Snapshot" } else { "Snapshots" };
        format!("{what} {} taken; `levee volume create NAME --from {}` clones it.", joined(names), names[0])
    })
}

/// A snapshot, and what its deletion gives back if that could be found out.
#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    snapshot: SnapshotInfo,
    /// Bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    exclusive: Option<u64>,
}

/// Those of one volume are measured.
pub async fn list(
    meta: &MetaClient,
    volume: Option<&str>,
    measure: Option<Duration>,
    how: &Listing,
    out: &Output,
) -> anyhow::Result<()> {
    let mut snapshots = meta.snapshots(volume).await?;
    snapshots.sort_by(|a, b| (&a.volume, a.version).cmp(&(&b.volume, b.version)));
    let used = match volume.filter(|_| !snapshots.is_empty()) {
        Some(volume) => used(meta, volume, measure, out).await?,
        None => Vec::new(),
    };
    let exclusive = |s: &SnapshotInfo| used.iter().find(|u| u.version == s.version).map(|u| u.exclusive);
    let listed = snapshots.into_iter().map(|s| Listed { exclusive: exclusive(&s), snapshot: s });
    let snapshots: Vec<Listed> = listed.collect();
    let none = match volume {
        Some(volume) => format!("Volume {volume} has no snapshots. `levee snapshot create {volume}@NAME` takes one."),
        None => "No snapshots. `levee snapshot create VOLUME@NAME` takes one.".into(),
    };
    let always: &[&str] = match volume {
        Some(_) => &["SNAPSHOT", "SIZE", "STATE", "CLONES", "TAKEN", "EXCLUSIVE"],
        None => &["SNAPSHOT", "SIZE", "STATE", "CLONES", "TAKEN"],
    };
    out.list(
        how,
        &snapshots,
        &Columns { always, wide: &["COPIES", "LABELS", "PROTECTED"] },
        |s| row(s, volume.is_some()),
        &none,
    )
}

/// What snapshots of a volume need alone; where that is not known, a note says why.
async fn used(
    meta: &MetaClient,
    volume: &str,
    measure: Option<Duration>,
    out: &Output,
) -> anyhow::Result<Vec<SnapshotUsage>> {
    let otherwise = usage::if_detached(measure, "levee snapshot list");
    Ok(match usage::measure(meta, &meta.volume(volume).await?, otherwise, out).await {
        Ok(usage) => usage.snapshots,
        Err(why) => {
            out.note(&format!("levee: the exclusive space of the snapshots of volume '{volume}' is unknown: {why}"));
            Vec::new()
        }
    })
}

fn row(Listed { snapshot: s, exclusive }: &Listed, measured: bool) -> Vec<String> {
    let mut row = vec![
        name_of(s).to_string(),
        show_size(s.size),
        state_word(s.state).into(),
        s.clones.to_string(),
        local(s.created_ms),
    ];
    row.extend(measured.then(|| exclusive.map_or("-".into(), show_size)));
    row.extend([s.read_copies.to_string(), marks::labels(&s.labels, "-"), marks::protection(s.protected)]);
    row
}

fn state_word(state: SnapshotState) -> &'static str {
    match state {
        SnapshotState::Pending => "pending",
        SnapshotState::Done => "done",
        SnapshotState::Deleting => "deleting",
    }
}

/// Each is deleted or refused by itself.
pub async fn delete(meta: &MetaClient, names: &[SnapshotName], out: &Output) -> anyhow::Result<()> {
    out.confirm(loss::snapshots(meta, names)).await?;
    let (mut deleted, mut kept, mut refused) = (Vec::new(), Vec::new(), Vec::new());
    for name in names {
        match meta.delete_snapshot(name).await {
            Ok(was) => {
                deleted.push(name);
                kept.extend(was.filter(|s| s.state == SnapshotState::Deleting));
            }
            Err(error) if names.len() == 1 => return Err(error.into()),
            Err(error) => refused.push(format!("{name}: {error}")),
        }
    }
    let document = json!({ "deleted": deleted.len(), "kept_for_clones": kept, "refused": refused });
    out.result(&document, || {
        let mut lines: Vec<String> = deleted.iter().map(|name| format!("Snapshot {name} is deleted.")).collect();
        lines.extend(kept.iter().map(|s| {
            format!(
                "{} stays in the state `deleting` until its {} clones are purged or flattened.",
                name_of(s),
                s.clones
            )
        }));
        lines.join("\n")
    })?;
    if refused.is_empty() {
        return Ok(());
    }
    let count = counted(refused.len() as u64, "snapshot is", "snapshots are");
    Err(Found(format!("{count} not deleted: {}", refused.join("; "))).into())
}

pub async fn rollback(meta: &MetaClient, name: &SnapshotName, out: &Output) -> anyhow::Result<()> {
    out.confirm(loss::rollback(meta, name)).await?;
    let volume = meta.rollback(name).await?;
    out.result(&volume, || {
        format!("Volume {} was rolled back to {name}; `levee volume attach {0}` serves it.", name.volume)
    })
}

pub async fn check_rollback(meta: &MetaClient, name: &SnapshotName, out: &Output) -> anyhow::Result<()> {
    meta.check_rollback(name).await?;
    out.result(&json!({ "possible": true }), || format!("Volume {} can be rolled back to {name}.", name.volume))
}
