//! Chunks that lack copies, all volumes together: thousands of them have one cause.

use super::condition::{Doing, condition, copies_of};
use super::view::View;
use super::words::is_serving;
use levee_meta_state::Volume;
use levee_meta_state::limits::MAX_COPIES;
use levee_proto::NodeId;
use levee_proto::api::*;
use levee_proto::units::counted;
use std::collections::BTreeSet;

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    let leaving: u64 =
        view.state.disks().filter(|(_, d)| d.state() != DiskState::InService).map(|(_, d)| d.live()).sum();
    if let Some(held) = view.held {
        let what = format!("repair is held: {held}");
        all.push(condition(EventKind::Repair, "cluster", ConditionWord::Held, Severity::Warning, what));
    }
    all.extend(degraded(view));
    if leaving > 0 {
        all.push(elsewhere(view, leaving));
    } else {
        all.extend(too_few_nodes(view));
    }
}

/// Volumes that want more copies than there are nodes for them: nodes may have been removed since they were created.
fn too_few_nodes(view: &View<'_>) -> Option<Condition> {
    let in_service = view.state.disks().filter(|(_, disk)| disk.state() == DiskState::InService);
    let nodes = in_service.map(|(_, disk)| disk.node).collect::<BTreeSet<_>>().len();
    if nodes >= usize::from(MAX_COPIES) {
        return None;
    }
    let volumes = view.state.volume_ids().filter_map(|id| view.state.volume(id));
    // Users do not see those whose names begin so.
    let is_lacking = |volume: &&Volume| usize::from(volume.copies) > nodes && !volume.name.starts_with('.');
    let lacking: Vec<_> = volumes.filter(is_lacking).collect();
    let first = lacking.first()?;
    let of = counted(lacking.len() as u64, "volume wants", "volumes want");
    let what = format!("{of} more copies than there are nodes with disks in service ({nodes})");
    let todo = format!("add nodes with disks; {} wants {} copies", first.name, first.copies);
    Some(condition(EventKind::Repair, "cluster", ConditionWord::NoPlace, Severity::Warning, what).doing(todo))
}

/// Copies on disks that are dead or being drained.
fn elsewhere(view: &View<'_>, leaving: u64) -> Condition {
    let concerned = view.observed.notable(view.state, |report| report.leaving_replicas > 0);
    let needed = concerned.filter_map(|(id, _)| Some(usize::from(view.state.volume(id)?.copies))).max().unwrap_or(0);
    let nodes = nodes_for_copies(view);
    if nodes < needed {
        let up = counted(nodes as u64, "node is", "nodes are");
        let what = format!("copies cannot be re-replicated: only {up} up with disks in service");
        let why =
            format!("volumes with {needed} copies need {needed} nodes: start the nodes that are down, or add some");
        return condition(EventKind::Repair, "cluster", ConditionWord::NoPlace, Severity::Warning, what).doing(why);
    }
    let width = view.observed.packs.widest_leaving;
    if nodes < usize::from(width) {
        let up = counted(nodes as u64, "node is", "nodes are");
        let what = format!("fragments of packs cannot be rebuilt: only {up} up with disks in service");
        let why = format!("packs of {width} fragments need {width} nodes: start the nodes that are down, or add some");
        return condition(EventKind::Repair, "cluster", ConditionWord::NoPlace, Severity::Warning, what).doing(why);
    }
    let what = format!("{} on dead or draining disks are being moved to other disks", copies_of(leaving));
    condition(EventKind::Repair, "cluster", ConditionWord::Leaving, Severity::Info, what)
}

/// How many nodes could take a copy, or may be able to: right after a change of leader not all have been heard.
fn nodes_for_copies(view: &View<'_>) -> usize {
    let serving = view.state.disks().filter(|(id, disk)| is_serving(view, *id, disk));
    serving.map(|(_, disk)| disk.node).collect::<BTreeSet<_>>().len()
}

fn degraded(view: &View<'_>) -> Option<Condition> {
    let (mut chunks, mut volumes, mut packs) = (0_u64, 0_u64, 0_u64);
    let mut away: BTreeSet<NodeId> = BTreeSet::new();
    let mut excused = true;
    for (_, report) in view.observed.notable(view.state, |report| report.degraded_chunks > 0) {
        chunks += u64::from(report.degraded_chunks);
        volumes += 1;
        packs += report.packs.as_ref().map_or(0, |report| u64::from(report.degraded));
        for behind in report.degraded.iter().flat_map(|chunk| &chunk.behind) {
            excused &= view.is_maintained(behind.node);
            if !view.is_up(behind.node) {
                away.insert(behind.node);
            }
        }
    }
    if chunks == 0 {
        return None;
    }
    let severity = if excused && !away.is_empty() { Severity::Info } else { Severity::Warning };
    let of = counted(volumes, "volume", "volumes");
    let are = if chunks == 1 { "is" } else { "are" };
    let what = format!("{} of {of} {are} degraded", counted(chunks, "chunk", "chunks"));
    let mut found = condition(EventKind::Repair, "cluster", ConditionWord::Degraded, severity, what);
    let copies = if packs > 0 { "copies or fragments" } else { "copies" };
    if packs > 0 {
        found = found.doing(format!("{} fragments, so reads are slower", counted(packs, "pack lacks", "packs lack")));
    }
    for node in &away {
        found = found.doing(format!("some of their {copies} are on node {}, which is unreachable", view.name(*node)));
    }
    if away.is_empty() {
        found = found.doing("they are being repaired; `levee status` shows the progress");
    }
    Some(found)
}
