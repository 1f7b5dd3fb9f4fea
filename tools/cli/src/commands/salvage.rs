//! `levee volume salvage`.

use crate::output::Output;
use levee_api_client::MetaClient;
use levee_proto::CHUNK_SIZE;
use levee_proto::api::{SalvagePlan, SalvageVolume};
use levee_proto::units::{counted, show_size};
use serde_json::json;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(200);

pub async fn salvage(meta: &MetaClient, name: &str, out: &Output) -> anyhow::Result<()> {
    let plan = meta.salvage_plan(name).await?;
    let (loss, names) = (describe(&plan), plan.volumes.join(", "));
    let affected = match plan.volumes.len() {
        1 => format!("volume {names} and its snapshots"),
        _ => format!("volumes {names} and their snapshots"),
    };
    out.confirm(async { Ok(format!("This accepts data loss in {affected}: {loss}")) }).await?;
    let SalvagePlan { disks, volumes, stale_chunks, lost_chunks } = plan;
    meta.salvage(name, &SalvageVolume { disks: disks.clone(), volumes: volumes.clone() }).await?;
    out.note("Waiting until the remaining copies are merged and the lost ones are replaced.");
    wait(meta, name).await?;
    let result = json!({
        "volume": name, "volumes": volumes, "disks": disks, "stale_chunks": stale_chunks, "lost_chunks": lost_chunks,
    });
    out.result(&result, || format!("Volume {name} is salvaged: {loss}.\nCheck the file systems in {affected}."))
}

/// The meta server ends a salvage that makes no progress, so this needs no timeout.
async fn wait(meta: &MetaClient, name: &str) -> anyhow::Result<()> {
    loop {
        let status = meta.salvage_status(name).await?;
        if let Some(blocker) = status.blocker {
            anyhow::bail!("volume {name} is not salvaged: {blocker}. Correct that, and repeat the command");
        }
        if !status.running {
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
}

fn describe(plan: &SalvagePlan) -> String {
    let chunks = |count| format!("{} (up to {})", counted(count, "chunk", "chunks"), show_size(count * CHUNK_SIZE));
    let mut parts = Vec::new();
    if !plan.disks.is_empty() {
        let disks: Vec<String> = plan.disks.iter().map(ToString::to_string).collect();
        parts.push(format!("its copies on dead disks ({}) are given up for good", disks.join(", ")));
    }
    if plan.stale_chunks > 0 {
        parts.push(format!("{} may lack writes that only those disks had", chunks(plan.stale_chunks)));
    }
    if plan.lost_chunks > 0 {
        parts.push(format!("{} without any copy will read as never written", chunks(plan.lost_chunks)));
    }
    parts.push("blocks that damaged copies have lost will read as older data or as zeros".into());
    parts.join("; ")
}
