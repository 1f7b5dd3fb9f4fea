//! How the copies of a volume do, as its gateway reports it: which parts of its addresses have fewer than they
//! should, and what is being done about it.

use super::lists::node_name;
use levee_api_client::MetaClient;
use levee_proto::api::{ChunkReport, NodeInfo, VolumeInfo, VolumeReport};
use levee_proto::units::{counted, show_size};
use std::time::Duration;

/// Chunks that are shown one by one to a person.
const MAX_SHOWN: usize = 8;
/// Several heartbeats.
const REPORT_TIME: Duration = Duration::from_secs(2);

/// A chunk with fewer copies than it should have, and where in the volume it is.
struct Range {
    chunk: u32,
    /// The chunk's group covers these bytes of the volume.
    from: u64,
    to: u64,
    /// Which of each `of` stripes in there are the chunk's, counted from 1.
    stripe: u32,
    of: u32,
    copies: u8,
    wanted: u8,
    /// Whether reads and writes are answered.
    served: bool,
    /// The copies that are behind: where, and what is done about it.
    behind: Vec<String>,
}

fn range(volume: &VolumeInfo, chunk: &ChunkReport, nodes: &[NodeInfo]) -> Range {
    let geometry = volume.geometry;
    let of = u32::from(geometry.group_chunks).max(1);
    let from = u64::from(chunk.index / of).saturating_mul(geometry.group_size());
    let behind = chunk.behind.iter().map(|m| format!("{}, disk {}: {}", node_name(m.node, nodes), m.disk, m.doing));
    Range {
        chunk: chunk.index,
        from,
        to: from.saturating_add(geometry.group_size()).min(volume.size),
        stripe: chunk.index % of + 1,
        of,
        copies: chunk.current,
        wanted: chunk.wanted,
        served: chunk.served,
        behind: behind.collect(),
    }
}

impl Range {
    fn describe(&self) -> String {
        let Range { chunk, stripe, of, copies, wanted, .. } = self;
        let waits = if self.served { "" } else { ", unavailable until more are reachable" };
        let place = format!("{} to {}, stripe {stripe} of {of}", show_size(self.from), show_size(self.to));
        let mut behind: String = self.behind.iter().map(|b| format!("; {b}")).collect();
        if behind.is_empty() && copies >= wanted {
            behind = "; its pack lacks fragments".into();
        } else if behind.is_empty() {
            behind = "; no other node has a disk with free space for the rest".into();
        }
        format!("chunk {chunk} ({place}): {copies} of {wanted} copies{waits}{behind}")
    }
}

/// What a report says about copies, in lines; nothing if all is well.
pub fn lines(volume: &VolumeInfo, report: &VolumeReport, nodes: &[NodeInfo]) -> Vec<String> {
    let mut lines = Vec::new();
    if report.full {
        lines.push("Writes wait: the cluster is full. Add disks or nodes, or delete volumes.".into());
    }
    if report.leaving_replicas > 0 {
        let count = report.leaving_replicas;
        lines.push(format!("{} to be moved to other disks", counted(count.into(), "copy", "copies")));
    }
    lines.extend(report.degraded.iter().take(MAX_SHOWN).map(|chunk| range(volume, chunk, nodes).describe()));
    let shown = report.degraded.len().min(MAX_SHOWN);
    let more = (report.degraded_chunks as usize).saturating_sub(shown);
    if more > 0 && shown > 0 {
        lines.push(format!("and {} more", counted(more as u64, "chunk", "chunks")));
    }
    lines
}

/// How many chunks have how many copies, in one line.
pub fn summary(volume: &VolumeInfo) -> Option<String> {
    let known = volume.redundancy.filter(|_| !volume.read_only)?;
    let report = volume.attachment.as_ref().and_then(|attachment| attachment.report.as_ref());
    let is_unconfirmed = known.unconfirmed || report.is_some_and(|report| report.outdated);
    let others = match is_unconfirmed {
        true if known.chunks <= known.degraded_chunks => "complete",
        true => "not confirmed to be complete",
        false => "with all copies",
    };
    let mut text = format!("{} {others}", known.chunks.saturating_sub(known.degraded_chunks));
    if known.degraded_chunks > 0 {
        text.push_str(&format!(", {} below {} copies", known.degraded_chunks, volume.copies));
        let has_packs = volume.cold.as_ref().is_some_and(|cold| cold.packs > 0);
        if report.and_then(|report| report.packs.as_ref()).map_or(has_packs, |packs| packs.degraded > 0) {
            text.push_str(" or lacking fragments");
        }
    }
    let counts = [
        (known.waiting_chunks, "of them without a quorum: writes to them wait"),
        (known.damaged_chunks, "with unreadable blocks"),
        (known.crowded_chunks, "to be spread further"),
    ];
    text.extend(counts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")));
    text.extend(known.ancestor_incomplete.then_some("; inherited data may lack copies: see `levee doctor`"));
    Some(text)
}

/// Gives a gateway time to report the damage that it has just found, so that the next command sees it.
pub async fn until_reported(meta: &MetaClient, name: &str) {
    let reported = async {
        while meta.volume(name).await.is_ok_and(|volume| volume.redundancy.is_some_and(|it| !it.lost)) {
            tokio::time::sleep(REPORT_TIME / 20).await;
        }
    };
    _ = tokio::time::timeout(REPORT_TIME, reported).await;
}
