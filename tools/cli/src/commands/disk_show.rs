//! `levee disk show`: one disk, as the meta servers, its daemon and its host's kernel know it.

use super::disk::find;
use crate::output::Output;
use anyhow::Context;
use levee_api_client::MetaClient;
use levee_host::nodes;
use levee_proto::api::{BlockDevice, DiskDetails, DiskInfo, NodeInfo, NodeState, Requests};
use levee_proto::ids::DiskId;
use levee_proto::units::{counted, show_size};
use serde::Serialize;
use std::time::Duration;

/// Between the two samples of the device's counters.
const SAMPLE_TIME: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Serialize)]
struct Shown<'a> {
    #[serde(flatten)]
    disk: &'a DiskInfo,
    node_name: &'a str,
    #[serde(flatten)]
    sample: Option<&'a Sample>,
    /// Why its daemon has not described it.
    #[serde(skip_serializing_if = "Option::is_none")]
    details_unknown: Option<&'a String>,
}

#[derive(Serialize)]
struct Sample {
    #[serde(flatten)]
    details: DiskDetails,
    /// The device's requests during [`SAMPLE_TIME`].
    recent: Option<Activity>,
}

#[derive(Serialize)]
struct Activity {
    reads: Requests,
    writes: Requests,
    flushes: Requests,
}

impl Activity {
    fn between(before: &BlockDevice, now: &BlockDevice) -> Activity {
        Activity {
            reads: now.reads.since(before.reads),
            writes: now.writes.since(before.writes),
            flushes: now.flushes.since(before.flushes),
        }
    }

    fn latencies(&self) -> String {
        let mean = |(name, requests): (&str, Requests)| match requests.mean_us()? {
            // The kernel reports whole milliseconds.
            0 => Some(format!("{name} below {} µs", 1000_u64.div_ceil(requests.count))),
            mean => Some(format!("{name} {mean} µs")),
        };
        let all = [("read", self.reads), ("write", self.writes), ("flush", self.flushes)];
        let means: Vec<_> = all.into_iter().filter_map(mean).collect();
        if means.is_empty() { "no requests".into() } else { means.join(", ") }
    }
}

pub async fn show(meta: &MetaClient, id: DiskId, out: &Output) -> anyhow::Result<()> {
    let disk = find(meta, id).await?;
    let node = nodes::node(meta, disk.node).await?;
    let sample = tokio::time::timeout(TIMEOUT, sample(meta, &node, id)).await.context("its daemon does not respond");
    let sample = sample.and_then(|sample| sample).map_err(|error| format!("{error:#}"));
    let shown = Shown {
        disk: &disk,
        node_name: &node.name,
        sample: sample.as_ref().ok(),
        details_unknown: sample.as_ref().err(),
    };
    out.result(&shown, || describe(&shown))
}

async fn sample(meta: &MetaClient, node: &NodeInfo, id: DiskId) -> anyhow::Result<Sample> {
    anyhow::ensure!(node.state != NodeState::Down, "its node is down");
    let daemon = meta.admin(node);
    let before = daemon.disk(id).await?;
    tokio::time::sleep(SAMPLE_TIME).await;
    let details = daemon.disk(id).await?;
    let recent = before.device.zip(details.device.as_ref()).map(|(before, now)| Activity::between(&before, now));
    Ok(Sample { details, recent })
}

fn describe(Shown { disk, node_name, sample, details_unknown }: &Shown<'_>) -> String {
    let reason = disk.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
    let (used, copies) = (disk.used.map_or("unknown".into(), show_size), counted(disk.replicas, "copy", "copies"));
    let mut lines = vec![
        format!("Disk        {}, {} on {node_name}", disk.id, disk.path),
        format!("State       {}{reason}", disk.status),
        format!("Used        {used} of {}, {copies}", show_size(disk.capacity)),
        format!(
            "Class       {}, weight {}, {}",
            disk.class.name(),
            disk.weight,
            counted(disk.shards.into(), "shard", "shards")
        ),
    ];
    lines.extend(details_unknown.map(|why| format!("Device      unknown: {why}")));
    let Some(Sample { details, recent }) = sample else { return lines.join("\n") };
    let load = disk.load.load;
    lines.push(format!("Load        {} reads/s, {} writes/s, {}/s", load.reads, load.writes, show_size(load.bytes())));
    let oldest_ms = disk.load.oldest_io_us / 1000;
    lines.extend((oldest_ms >= 1000).then(|| format!("Stalled     a request has been pending for {oldest_ms} ms")));
    let mut errors = counted(details.read_errors, "failed read", "failed reads");
    match &details.device {
        Some(device) => {
            let known = |text: &Option<String>| text.clone().unwrap_or_else(|| "not reported".into());
            lines.push(format!("Device      {}", device.name));
            lines.push(format!("Model       {}", known(&device.model)));
            lines.push(format!("Serial      {}", known(&device.serial)));
            lines.extend(recent.iter().map(|recent| format!("Latency     {} in the last second", recent.latencies())));
            let ever = Activity::between(&BlockDevice::default(), device);
            lines.push(format!("            {} since the host started", ever.latencies()));
            errors.extend(device.failed_commands.map(|count| format!("; failed commands of the device: {count}")));
        }
        None => lines.push("Device      none, or it does not respond".into()),
    }
    lines.push(format!("Errors      {errors}"));
    lines.join("\n")
}
