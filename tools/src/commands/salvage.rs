//! `levee volume salvage`.

use crate::client::MetaClient;
use crate::output::Output;
use levee_proto::CHUNK_SIZE;
use levee_proto::api::{SalvagePlan, SalvageVolume};
use levee_proto::units::{counted, show_size};
use serde_json::json;

pub async fn salvage(meta: &MetaClient, name: &str, out: &Output) -> anyhow::Result<()> {
    let plan = meta.salvage_plan(name).await?;
    let loss = describe(&plan);
    out.confirm(async { Ok(format!("This accepts data loss in volume {name} and its snapshots: {loss}")) }).await?;
    meta.salvage(name, &SalvageVolume { disks: plan.disks.clone() }).await?;
    let SalvagePlan { disks, stale_chunks, lost_chunks } = plan;
    let result = json!({ "volume": name, "disks": disks, "stale_chunks": stale_chunks, "lost_chunks": lost_chunks });
    out.result(&result, || {
        format!(
            "Volume {name} is salvaged: {loss}.\nAttach it, and check its file system. It is served once its copies \
             on dead disks are replaced, which needs as many nodes as it has copies."
        )
    })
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
