//! `levee schedule freeze`: takes the snapshots that are due for the guests of this host, while they are frozen.
//!
//! The leader takes those that are still missing after [`FREEZE_WAIT_MS`], so a host that fails loses no snapshot. A
//! snapshot gets its label only after the thaw has shown that the freeze lasted; the leader reports the others.

use crate::cli::Global;
use crate::cluster;
use crate::errors::Found;
use crate::output::Output;
use anyhow::Result;
use levee_api_client::MetaClient;
use levee_host::{attachment, nodes};
use levee_mount::Levee;
use levee_proto::api::*;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tokio::task::JoinSet;

/// Guests that are frozen at once. One whose agent hangs must not delay all others.
const AT_ONCE: usize = 16;

pub async fn run(meta: &MetaClient, global: &Global, out: &Output) -> Result<()> {
    let (mut taken, mut failed) = (Vec::new(), Vec::new());
    // One schedule after the other, because several may cover the same guest.
    for info in meta.schedules().await? {
        let Some(due_ms) = info.freeze_due_ms else { continue };
        let mut guests = missing_by_guest(meta, &info.schedule, due_ms).await?.into_values();
        let (levee, mut running) = (cluster::program(global, None)?, JoinSet::new());
        loop {
            for names in guests.by_ref().take(AT_ONCE - running.len()) {
                let levee = levee.clone();
                running.spawn_blocking(move || (take_frozen(&levee, &names), names));
            }
            let Some((outcome, names)) = running.join_next().await.transpose()? else { break };
            match async {
                outcome?;
                label(meta, &names).await
            }
            .await
            {
                Ok(()) => taken.extend(names.iter().map(ToString::to_string)),
                Err(error) => failed.push(format!("{}: {error:#}", levee_host::snapshots::joined(&names))),
            }
        }
    }
    out.result(&json!({ "snapshots": taken, "failed": failed }), || match taken.is_empty() {
        true => "No snapshot was taken.".into(),
        false => format!("Taken while frozen: {}.", taken.join(", ")),
    })?;
    if failed.is_empty() { Ok(()) } else { Err(Found::after_document(anyhow::anyhow!("{}", failed.join("; ")))) }
}

/// The snapshots of a run that do not exist yet, by the process of this host that uses their volumes.
async fn missing_by_guest(
    meta: &MetaClient,
    schedule: &Schedule,
    due_ms: u64,
) -> Result<BTreeMap<i32, Vec<SnapshotName>>> {
    let here: BTreeSet<_> = meta.nodes().await?.into_iter().filter(nodes::is_here).map(|node| node.id).collect();
    let mut missing = BTreeMap::<_, Vec<_>>::new();
    for volume in meta.volumes().await?.iter().filter(|volume| volume.is_frozen_by(schedule)) {
        let user = attachment::user(volume).filter(|user| here.contains(&user.node));
        let Some(process) = user.and_then(|user| user.report.as_ref()?.front_end.process) else { continue };
        let name = SnapshotName { volume: volume.name.clone(), snapshot: stamped(&schedule.name, due_ms) };
        if meta.snapshot(&name).await.is_err() {
            missing.entry(process).or_default().push(name);
        }
    }
    Ok(missing)
}

fn take_frozen(levee: &Levee, names: &[SnapshotName]) -> Result<()> {
    let names: Vec<_> = names.iter().map(ToString::to_string).collect();
    let words = ["snapshot", "create", "--freeze"].into_iter().chain(names.iter().map(String::as_str));
    levee.run::<serde_json::Value>(&words.collect::<Vec<_>>()).map(drop)
}

async fn label(meta: &MetaClient, names: &[SnapshotName]) -> Result<()> {
    let update = UpdateVolume { labels: [(FROZEN_LABEL.into(), Some("true".into()))].into(), ..Default::default() };
    for name in names {
        meta.update_snapshot(name, &update).await?;
    }
    Ok(())
}
