//! `levee volume verify`: has the gateway compare all copies, and reports what differs.

use super::lists::node_name;
use crate::errors::Found;
use crate::output::{Output, measure, shown_on};
use indicatif::ProgressBar;
use levee_api_client::MetaClient;
use levee_host::gateway::{Gateway, at_gateway};
use levee_proto::api::{NodeInfo, ParentName, VerifyEvent, VerifyReport};
use serde::Serialize;
use std::time::Duration;

#[derive(Serialize)]
struct Verdict<'r> {
    equal: bool,
    /// What it shows beside what was compared is of this snapshot.
    parent: Option<&'r ParentName>,
    #[serde(flatten)]
    report: &'r VerifyReport,
}

pub async fn verify(meta: &MetaClient, name: &str, timeout: Duration, out: &Output) -> anyhow::Result<()> {
    let bar = out.spinner(format!("verifying {name}"));
    let progress = shown_on(&bar);
    let compared = at_gateway(meta, name, timeout, &progress, async |gateway| {
        let report = compare(&gateway, name, &bar).await?;
        Ok((report, gateway.nodes))
    });
    let ((report, nodes), detached) = compared.await?;
    if !report.mismatches.is_empty() {
        super::redundancy::until_reported(meta, name).await;
    }
    let parent = meta.volume(name).await?.parent;
    conclude(&report, parent.as_ref(), &nodes, out)?;
    detached.map_err(Found::after_document)
}

/// Runs the comparison at the volume's gateway.
async fn compare(gateway: &Gateway, name: &str, bar: &ProgressBar) -> anyhow::Result<VerifyReport> {
    let mut events = gateway.client.verify(name).await?;
    bar.set_message(format!("verifying {name}"));
    while let Some(event) = events.next().await? {
        match event {
            VerifyEvent::Waiting { degraded_chunks } => {
                bar.set_message(format!("verifying {name}: waiting for {degraded_chunks} degraded chunks"));
            }
            VerifyEvent::Progress { done, total } => {
                bar.set_message(format!("verifying {name}"));
                measure(bar, total.into());
                bar.set_position(done.into());
            }
            VerifyEvent::Done(report) => return Ok(report),
            VerifyEvent::Failed { detail } => anyhow::bail!("volume '{name}' could not be verified: {detail}"),
        }
    }
    anyhow::bail!("{} stopped verifying volume '{name}' before the end: try again when the node is up", gateway.node)
}

fn conclude(
    report: &VerifyReport,
    parent: Option<&ParentName>,
    nodes: &[NodeInfo],
    out: &Output,
) -> anyhow::Result<()> {
    let equal = report.mismatches.is_empty();
    out.result(&Verdict { equal, parent, report }, || describe(report, parent, nodes))?;
    if equal {
        return Ok(());
    }
    let (count, volume) = (report.mismatches.len() as u64 + report.more_mismatches, &report.volume);
    Err(Found(format!("volume '{volume}': {count} mismatches or unreachable copies")).into())
}

fn describe(report: &VerifyReport, parent: Option<&ParentName>, nodes: &[NodeInfo]) -> String {
    let VerifyReport { volume, copies, chunks, blocks, mismatches, more_mismatches } = report;
    if mismatches.is_empty() {
        let own = format!("Volume {volume}: all {copies} copies are equal ({blocks} blocks in {chunks} chunks).");
        let Some(ParentName { volume: of, snapshot, .. }) = parent else { return own };
        let (parent, advice) = match of {
            Some(of) => (format!("{of}@{snapshot}"), format!("`levee volume verify {of}` does that")),
            None => ("a deleted volume".into(), format!("`levee volume flatten {volume}` makes them its own")),
        };
        return format!(
            "{own}\nThese are its own blocks. Those that it shares with {parent} were not compared: {advice}."
        );
    }
    let lines = mismatches.iter().map(|found| {
        let node = node_name(found.node, nodes);
        format!("chunk {} on {node}, disk {}: {}", found.chunk_index, found.disk, found.problem)
    });
    let more = (*more_mismatches > 0).then(|| format!("and {more_mismatches} others"));
    lines.chain(more).collect::<Vec<_>>().join("\n")
}
