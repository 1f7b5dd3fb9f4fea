//! The fields that `--json` had in release 0.1.0, by command. They are printed beside their successors.

use super::redundancy::{self, Range};
use crate::cli::{Cli, Command, Image, Meta, Rebalance, Snapshot};
use crate::cluster;
use crate::output::Amendment;
use levee_api_client::MetaClient;
use levee_client::aliases::{Alias, EVENT, EVENT_PAGE, MAINTENANCE, MEMBERS, REBALANCE, SNAPSHOT, for_each_object};
use levee_proto::api::{NodeInfo, VolumeInfo};
use serde::Serialize;
use serde_json::{Map, Value};

/// What adds the deprecated fields to the command's documents; none if it has no such fields.
pub async fn fields(cli: &Cli) -> anyhow::Result<Option<Amendment>> {
    let places: &'static [(&str, &[Alias])] = match &cli.command {
        Command::Doctor => return diagnosis(&cluster::connect(&cli.global)?).await.map(Some),
        Command::Status => &[("maintenance", MAINTENANCE), ("rebalance", REBALANCE)],
        Command::Events(args) if args.follow => &[("", EVENT)],
        Command::Events(_) => &[("", EVENT_PAGE)],
        Command::Maintenance(_) => &[("", MAINTENANCE)],
        Command::Meta(Meta::List(_) | Meta::Add { .. } | Meta::Remove { .. } | Meta::Replace { .. }) => {
            &[("", MEMBERS)]
        }
        Command::Rebalance(Rebalance::Run { .. } | Rebalance::Status | Rebalance::Cancel) => &[("", REBALANCE)],
        Command::Snapshot(Snapshot::Create { .. }) => &[("snapshots/*", SNAPSHOT)],
        Command::Snapshot(Snapshot::Delete { .. }) => &[("kept_for_clones/*", SNAPSHOT)],
        Command::Snapshot(Snapshot::List { .. }) | Command::Image(Image::List(_)) => &[("*", SNAPSHOT)],
        Command::Image(Image::Import(_)) => &[("snapshot", SNAPSHOT)],
        _ => return Ok(None),
    };
    Ok(Some(Box::new(move |document| {
        for (path, aliases) in places {
            aliases.iter().for_each(|alias| alias.add(document, path));
        }
    })))
}

/// An item of `below_copies` of `levee doctor`: a volume with degraded chunks.
#[derive(Serialize)]
struct Degraded {
    volume: String,
    degraded_chunks: u32,
    waiting_chunks: u32,
    gateway: String,
    /// The first of those chunks.
    ranges: Vec<Range>,
}

fn degraded(volume: &VolumeInfo, nodes: &[NodeInfo]) -> Option<Degraded> {
    let attachment = volume.attachment.as_ref()?;
    let report = attachment.report.as_ref().filter(|report| report.degraded_chunks > 0)?;
    Some(Degraded {
        volume: volume.name.clone(),
        degraded_chunks: report.degraded_chunks,
        waiting_chunks: report.waiting_chunks,
        gateway: attachment.node_name.clone(),
        ranges: redundancy::ranges(volume, report, nodes),
    })
}

async fn diagnosis(meta: &MetaClient) -> anyhow::Result<Amendment> {
    let mut below_copies = Vec::new();
    // Without a leader, nothing is known about volumes; the diagnosis says so, and must not fail here.
    if meta.survey().await.leader().is_some()
        && let Ok(nodes) = meta.nodes().await
        && let Ok(volumes) = meta.volumes().await
    {
        below_copies.extend(volumes.iter().filter_map(|volume| degraded(volume, &nodes)));
    }
    let below_copies = serde_json::to_value(below_copies)?;
    Ok(Box::new(move |document| {
        for_each_object(document, "problems/*", &mut finding);
        for_each_object(document, "notes/*", &mut finding);
        document["below_copies"] = below_copies.clone();
    }))
}

/// Gives a condition the `name` and `what` of a finding.
fn finding(condition: &mut Map<String, Value>) {
    let text = |field: &str| condition.get(field).and_then(Value::as_str).unwrap_or_default();
    let name = match (text("kind"), text("subject")) {
        ("repair" | "rebalance", _) => text("word"),
        ("member", "cluster") => "all",
        ("maintenance", "cluster") => "the whole cluster",
        (_, subject) => subject,
    };
    let fields = [("name".to_string(), name.into()), ("what".to_string(), text("text").into())];
    condition.extend(fields);
}
