//! `levee cluster placement`.

use crate::output::Output;
use levee_api_client::MetaClient;
use levee_proto::api::{ChangePlacement, DEFAULT_CHUNK_OVERCOMMIT, PlacementPolicy};

pub async fn placement(meta: &MetaClient, change: Option<&ChangePlacement>, out: &Output) -> anyhow::Result<()> {
    let policy = match change {
        Some(change) => meta.set_placement(change).await?,
        None => meta.placement().await?,
    };
    out.result(&policy, || describe(&policy))
}

fn describe(policy: &PlacementPolicy) -> String {
    let width = policy
        .scatter_width
        .map_or("no limit".into(), |width| format!("at most {width} other nodes share chunks with a node"));
    format!(
        "Scatter width   {width}\n\
         Reserve         {} % of each disk for repairs and moves\n\
         Overcommit      up to {} times the copies that fit on a disk as whole chunks\n\
         Local copy      {}\n\
         Rebalancing     {}",
        policy.reserve_percent,
        policy.chunk_overcommit.unwrap_or(DEFAULT_CHUNK_OVERCOMMIT),
        if policy.local_copy { "on the node that serves the volume" } else { "off" },
        if policy.auto_rebalance { "automatic" } else { "by command" }
    )
}
