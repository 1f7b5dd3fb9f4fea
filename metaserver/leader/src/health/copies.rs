//! Chunks that lack copies, all volumes together: thousands of them have one cause.

use super::condition::{Doing, condition, copies_of};
use super::view::View;
use super::words::is_serving;
use levee_meta_state::limits::MAX_COPIES;
use levee_meta_state::{Disk, Spread, Volume};
use levee_proto::api::*;
use levee_proto::units::counted;
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::BTreeSet;

/// The subject of the condition about crowded chunks.
const SPREAD: &str = "spread";

type AtRisk = [(VolumeId, VolumeRedundancy)];

pub fn derive(view: &View<'_>, at_risk: &AtRisk, all: &mut Vec<Condition>) {
    let leaving: u64 =
        view.state.disks().filter(|(_, d)| d.state() != DiskState::InService).map(|(_, d)| d.live()).sum();
    if let Some(held) = view.held {
        let what = format!("repair is held: {held}");
        all.push(condition(EventKind::Repair, "cluster", ConditionWord::Held, Severity::Warning, what));
    }
    all.extend(degraded(view, at_risk).or_else(|| retired(view)));
    all.extend(unconfirmed(view, at_risk));
    all.extend(crowded(view, at_risk));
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
    let is_any_dead = view.state.node_ids().any(|node| view.is_dead(node) && view.state.takes_volumes(node));
    let start = if is_any_dead { "start the nodes that are down, or " } else { "" };
    let todo = format!("{start}add nodes with disks; {} wants {} copies", first.name, first.copies);
    Some(condition(EventKind::Repair, "cluster", ConditionWord::NoPlace, Severity::Warning, what).doing(todo))
}

/// Copies on disks that are dead or being drained.
fn elsewhere(view: &View<'_>, leaving: u64) -> Condition {
    let (census, reported) = (&view.observed.census, view.observed.notable(view.state, |it| it.leaving_replicas > 0));
    let homeless = census.all().filter(|(_, it)| it.lacks_nodes).map(|(id, _)| id);
    let concerned = homeless.chain(reported.map(|(id, _)| id)).filter_map(|id| view.state.volume(id));
    let needed = concerned.map(|volume| usize::from(volume.copies)).max().unwrap_or(0);
    let nodes = nodes_for_copies(view);
    if nodes < needed {
        let up = counted(nodes as u64, "node is", "nodes are");
        let what = format!("copies cannot be re-replicated: only {up} up with disks in service");
        let why =
            format!("volumes with {needed} copies need {needed} nodes: start the nodes that are down, or add some");
        return condition(EventKind::Repair, "cluster", ConditionWord::NoPlace, Severity::Warning, what).doing(why);
    }
    let width = census.all().map(|(_, it)| it.widest_leaving).max().unwrap_or(0);
    if nodes < usize::from(width) {
        let up = counted(nodes as u64, "node is", "nodes are");
        let what = format!("fragments of packs cannot be rebuilt: only {up} up with disks in service");
        let why = format!("packs of {width} fragments need {width} nodes: start the nodes that are down, or add some");
        return condition(EventKind::Repair, "cluster", ConditionWord::NoPlace, Severity::Warning, what).doing(why);
    }
    if let Some(name) = census.all().find(|(_, it)| it.lacks_nodes).map(|(id, _)| view.state.public_name(id)) {
        let what = format!("copies cannot be re-replicated: no further node has a disk for volume {name}");
        let why = "add disks of its class, or raise the weight of disks that have none";
        return condition(EventKind::Repair, "cluster", ConditionWord::NoPlace, Severity::Warning, what).doing(why);
    }
    let (have, are) = if leaving == 1 { ("has", "is") } else { ("have", "are") };
    let progress = match census.all().find(|(_, it)| it.is_held_up).map(|(id, _)| view.state.public_name(id)) {
        Some(name) => {
            format!("{have} to move; those of volume {name} wait for an unreachable node or disk")
        }
        None if census.all().any(|(id, _)| awaits_maintenance(view, id)) => {
            format!("{have} to move; those of detached volumes wait until the cluster's maintenance ends")
        }
        None => format!("{are} being moved to other disks"),
    };
    let what = format!("{} on dead or draining disks {progress}", copies_of(leaving));
    condition(EventKind::Repair, "cluster", ConditionWord::Leaving, Severity::Info, what)
}

fn awaits_maintenance(view: &View<'_>, id: VolumeId) -> bool {
    view.observed.census.of(id).needs_gateway && !view.may_replace_copies(id)
}

/// How many nodes could take a copy, or may be able to: right after a change of leader not all have been heard.
fn nodes_for_copies(view: &View<'_>) -> usize {
    let serving = view.state.disks().filter(|(id, disk)| is_serving(view, *id, disk));
    serving.map(|(_, disk)| disk.node).collect::<BTreeSet<_>>().len()
}

fn degraded(view: &View<'_>, at_risk: &AtRisk) -> Option<Condition> {
    let (mut chunks, mut volumes, mut packs) = (0_u64, 0_u64, 0_u64);
    let (census, mut away) = (&view.observed.census, BTreeSet::<NodeId>::new());
    let (mut excused, mut has_unserved, mut is_repairable) = (true, false, false);
    for (id, redundancy) in at_risk.iter().filter(|(_, it)| it.degraded_chunks > 0) {
        chunks += u64::from(redundancy.degraded_chunks);
        volumes += 1;
        let (counted, report) = (census.of(*id), view.serving(*id));
        is_repairable |= !counted.lacks_nodes
            && !counted.is_held_up
            && !awaits_maintenance(view, *id)
            && !redundancy.lost
            && redundancy.waiting_chunks < redundancy.degraded_chunks;
        let Some(report) = report else {
            packs += u64::from(counted.packs.packs);
            has_unserved |= counted.degraded > 0;
            excused &= !counted.is_unexpected;
            continue;
        };
        packs += report.packs.as_ref().map_or(0, |report| u64::from(report.degraded));
        for behind in report.degraded.iter().flat_map(|chunk| &chunk.behind) {
            excused &= view.is_maintained(behind.node) && !view.is_up(behind.node);
            if !view.is_up(behind.node) {
                away.insert(behind.node);
            }
        }
    }
    away.extend(view.state.node_ids().filter(|node| has_unserved && view.is_down(*node) && view.held_by(*node) > 0));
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
    let is_missing =
        |(id, disk): (DiskId, &Disk)| disk.death.is_none() && disk.live() > 0 && !census.disks.good.contains(&id);
    if away.is_empty() {
        found =
            found.doing(match is_repairable && !view.state.disks().any(is_missing) && too_few_nodes(view).is_none() {
                true => "they are being repaired; `levee status` shows the progress",
                false if at_risk.iter().all(|(id, _)| awaits_maintenance(view, *id)) => {
                    "their repair waits until the cluster's maintenance ends"
                }
                false => "their repair waits until the other problems are solved",
            });
    }
    Some(found)
}

/// A gateway's last report can predate a replacement, but the replaced copy stays until the new one is complete. Dead
/// disks have their own conditions.
fn retired(view: &View<'_>) -> Option<Condition> {
    let disks = view.state.disks().filter(|(_, disk)| disk.death.is_none());
    let count: u64 = disks.map(|(_, disk)| disk.retired.len() as u64).sum();
    (count > 0).then(|| {
        let what = format!("the replacements of {} are not known to be complete", copies_of(count));
        let found = condition(EventKind::Repair, "cluster", ConditionWord::Degraded, Severity::Warning, what);
        found.doing("the old copies are kept until then")
    })
}

/// A volume whose gateway's node is down, or that is blocked, has its own condition.
fn unconfirmed(view: &View<'_>, at_risk: &AtRisk) -> Option<Condition> {
    let of = |what: String| condition(EventKind::Repair, "cluster", ConditionWord::Unknown, Severity::Warning, what);
    let ids = at_risk.iter().filter(|(id, it)| it.unconfirmed && !view.state.is_blocked(*id));
    let is_online = |volume: &Volume| volume.user().is_none_or(|user| !view.is_down(user.node));
    let volumes: Vec<VolumeId> =
        ids.map(|(id, _)| *id).filter(|id| view.state.volume(*id).is_some_and(is_online)).collect();
    let wait = "wait for that before you stop another node or replace a disk";
    if let Some(first) = volumes.first().map(|id| view.state.public_name(*id)) {
        let count = counted(volumes.len() as u64, "volume", "volumes");
        let found = of(format!("the copies of {count} are not known to be complete, such as those of {first}"));
        return Some(found.doing(format!("they are checked after a restart, an upgrade or a recovery; {wait}")));
    }
    if let Some(node) = view.unreported_nodes().next() {
        return Some(of(format!("node {} has not reported its disks yet", view.name(node))).doing(wait));
    }
    // Nothing else would reveal crowded chunks.
    let is_counting = view.observed.census.uncounted > 0 && Spread::of(view.state).has_domains;
    is_counting.then(|| of("the spread of copies is being checked, since disks have changed".into()).doing(wait))
}

fn crowded(view: &View<'_>, at_risk: &AtRisk) -> Option<Condition> {
    let crowded = || at_risk.iter().filter(|(_, it)| it.crowded_chunks > 0);
    let name = view.state.public_name(crowded().next()?.0);
    let chunks = counted(crowded().map(|(_, it)| u64::from(it.crowded_chunks)).sum(), "chunk has", "chunks have");
    let what =
        format!("{chunks} more copies or fragments in one zone, rack or node than necessary, as in volume {name}");
    let is_excused = view.state.is_maintained(view.now_ms) || !view.observed.census.disks.excused.is_empty();
    let severity = if is_excused { Severity::Info } else { Severity::Warning };
    let todo = "they are moved after maintenance, repairs and rebalances, if other zones or racks have room";
    Some(condition(EventKind::Repair, SPREAD, ConditionWord::Unfit, severity, what).doing(todo))
}
