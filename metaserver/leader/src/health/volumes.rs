//! Volumes, as their guests find them.

use super::condition::{Doing, condition};
use super::packs;
use super::redundancy::is_blocked;
use super::view::View;
use super::words::is_only_replicated;
use crate::observed::damage::Damage;
use levee_meta_state::Volume;
use levee_meta_state::limits::MAX_FAILOVERS_IN_A_ROW;
use levee_proto::api::*;
use levee_proto::units::counted;
use levee_proto::{NodeId, VolumeId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Reports that are looked at, at most: many more than are shown.
const MAX_LOOKED_AT: usize = 10_000;
/// A volume with initiators cannot be attached.
const LOG_IN_ELSEWHERE: &str = "have an initiator log in at another portal, whose target takes over";

pub fn derive(view: &View<'_>, at_risk: &[(VolumeId, VolumeRedundancy)], all: &mut Vec<Condition>) {
    let mut found = Vec::new();
    for held in view.state.recovery_info().held {
        let (what, way_out) = held.explain();
        let name = held.name.unwrap_or_else(|| held.volume.to_string());
        found.push(of(&name, ConditionWord::Held, Severity::Error, what).doing(way_out));
    }
    found.extend(view.held_failovers.iter().filter_map(|id| view.state.volume(*id)).map(crashing));
    let away = view.state.node_ids().filter(|node| view.is_down(*node) && !view.runs_outdated(*node));
    let left = away.flat_map(|node| view.state.used_volumes(node).map(move |id| (node, id)));
    found.extend(left.filter_map(|(node, id)| abandoned(view, node, id)).take(MAX_CONDITIONS));
    let mut stranded = BTreeSet::new();
    for (id, report) in view.observed.notable(view.state, is_notable).take(MAX_LOOKED_AT) {
        let Some((volume, at)) = view.state.volume(id).and_then(|v| Some((v, v.attachment.as_ref()?))) else {
            continue;
        };
        if !view.is_down(at.node) {
            served(view, &volume.name, !at.repair, at.node, report, &mut found);
            stranded.extend(is_stranded(view, report).then_some(id));
        }
    }
    for (id, damage) in view.observed.damage(view.state, view.now) {
        // A running gateway knows which copy is current, and can repair from that one alone.
        if damage.is_blocking && !view.is_fully_served(id) {
            stranded.insert(id);
        } else if !stranded.contains(&id) {
            found.extend(view.state.volume(id).map(|volume| damaged(view, volume, &damage)));
        }
    }
    for (id, redundancy) in
        at_risk.iter().filter(|(_, it)| it.lost || it.damaged_chunks + it.waiting_chunks > 0).take(MAX_CONDITIONS)
    {
        add_flaws(view, *id, redundancy, &mut found);
        stranded.extend((view.serving(*id).is_none() && view.observed.census.of(*id).stranded > 0).then_some(*id));
    }
    for (id, degraded) in packs::degraded(view).into_iter().filter(|(_, it)| it.unreadable > 0).take(MAX_CONDITIONS) {
        view.state.volume(id).inspect(|volume| packs::add_unreadable(&volume.name, degraded, &mut found));
        stranded.extend((degraded.lost > 0).then_some(id));
    }
    stranded.into_iter().take(MAX_CONDITIONS).for_each(|id| advise_salvage(view, id, &mut found));
    found.extend(view.state.repairs().filter_map(|(id, at)| background_work(view, id, at.node)));
    found.extend(view.state.jobs().filter_map(|(id, job)| unfinished(view, id, job)));
    // Of those that are equally bad the ones that are known stay: what is left out passes for over.
    found.sort_by_key(|condition| (Reverse(condition.severity), view.state.told_since(&condition.key()).is_none()));
    found.truncate(MAX_CONDITIONS);
    found.iter_mut().for_each(|condition| use_public_name(view, condition));
    all.append(&mut found);
}

fn background_work(view: &View<'_>, id: VolumeId, node: NodeId) -> Option<Condition> {
    let volume = view.state.volume(id).filter(|_| !view.is_down(node) && !is_only_replicated(view, id))?;
    let work = match () {
        () if volume.history().pack.is_some() => "packed",
        () if view.redundancy(id).is_complete() && !view.observed.census.of(id).needs_gateway => "checked or tidied",
        () => "repaired",
    };
    let which = match &volume.trashed {
        Some(trashed) => format!("volume {} in the trash", trashed.name),
        None if volume.name.starts_with('.') => "data that clones share".into(),
        None if volume.user().is_some() => format!("offline volume {}", volume.name),
        None => format!("detached volume {}", volume.name),
    };
    let what = format!("{which} is being {work} on {}", view.name(node));
    Some(of(&volume.name, ConditionWord::Repairing, Severity::Info, what))
}

/// Losses, damage, and missing quorums of volumes without a gateway.
fn add_flaws(view: &View<'_>, id: VolumeId, redundancy: &VolumeRedundancy, found: &mut Vec<Condition>) {
    let Some(volume @ Volume { name, .. }) = view.state.volume(id) else { return };
    let has = |found: &[Condition], word| found.iter().any(|it| it.subject == *name && it.word == word);
    if redundancy.lost {
        found.push(lost(view, id, volume));
    } else if redundancy.damaged_chunks > 0 && !has(found, ConditionWord::Degraded) {
        let chunks = counted(redundancy.damaged_chunks.into(), "chunk", "chunks");
        let what = format!("volume {name} has unreadable blocks in copies or fragments of {chunks}");
        let todo = "they are repaired from the others, as soon as these are reachable";
        found.push(of(name, ConditionWord::Degraded, Severity::Warning, what).doing(todo));
    }
    let may_be_served =
        view.serving(id).is_some() || volume.attachment.as_ref().is_some_and(|at| view.runs_outdated(at.node));
    if redundancy.waiting_chunks > 0 && !may_be_served && !has(found, ConditionWord::Waiting) {
        let (counted_now, chunks) =
            (view.observed.census.of(id), counted(redundancy.waiting_chunks.into(), "chunk", "chunks"));
        let what = format!("volume {name} is blocked: too few copies of {chunks} are reachable");
        let severity = if counted_now.is_unexpected { Severity::Error } else { Severity::Info };
        let blocked = of(name, ConditionWord::Waiting, severity, what);
        found.push(match counted_now.stranded < counted_now.waiting {
            true if view.observed.is_any_opening(view.now) => blocked.doing("wait for the disks that are being opened"),
            true => blocked.doing("start the nodes that are down, and bring back missing disks; do not wipe them"),
            false => blocked,
        });
    }
}

fn lost(view: &View<'_>, id: VolumeId, volume: &Volume) -> Condition {
    let (name, flaws) = (&volume.name, view.flaws(id));
    let reported = view.serving(id).map(|report| &report.lost).filter(|lost| !lost.is_empty());
    let ranges: Vec<_> = reported.unwrap_or(&flaws.lost).iter().map(|r| format!("{}+{}", r.offset, r.length)).collect();
    let data = match ranges.is_empty() {
        true => "some data in its packs is unreadable in too many fragments".to_string(),
        false => format!("the data at {} (bytes) is unreadable in all copies", ranges.join(", ")),
    };
    let mut found = of(name, ConditionWord::Lost, Severity::Error, format!("volume {name}: {data}; reads of it fail"));
    for (disk, record) in view.state.disks().filter(|(disk, _)| !view.observed.census.disks.reachable.contains(disk)) {
        if flaws.behind.contains(&disk) || record.retired.values().any(|retired| retired.volume == id) {
            found = found.doing(format!("disk {disk} of {} may still have it: bring it back", view.name(record.node)));
        }
    }
    if view.state.is_standby(id) {
        return found.doing(match view.state.doubt_of(id).is_some_and(|doubt| flaws.lost_version < doubt.rewritten) {
            true => "it is a standby, and was copied again: this ends with its older recovery points and their clones",
            false => "it is a standby: the next recovery point copies it again",
        });
    }
    if volume.trashed.is_some() {
        return found.doing("purge it, or undelete it and restore those ranges from a backup");
    }
    if volume.history().deleted {
        return found.doing("restore those ranges in its clones from a backup, and then flatten them");
    }
    if volume.is_image() {
        return found
            .doing("an image cannot be changed: import it again under a new name, and delete this one")
            .doing("its clones keep the loss until those ranges are restored in them, and they are flattened");
    }
    let found = found.doing("restore those ranges from a backup, or bring back a disk that still has the data");
    match flaws.lost_version.and_then(|version| volume.history().snapshots.range(version..).next()) {
        Some((_, first)) => {
            found.doing(format!("snapshots keep the loss until they are deleted, such as {name}@{}", first.name))
        }
        None => found,
    }
}

/// The subject keeps a hidden volume's own name, which identifies the condition.
fn use_public_name(view: &View<'_>, condition: &mut Condition) {
    if let Some(public) = view.state.public_name_of_hidden(&condition.subject) {
        condition.text = condition.text.replace(&condition.subject, &public.to_string());
    }
}

/// A volume that has used up its failovers.
fn crashing(volume: &Volume) -> Condition {
    let name = &volume.name;
    let what = format!(
        "volume {name} does not fail over any more: it has done so {MAX_FAILOVERS_IN_A_ROW} times in quick succession, \
         so either a node is unstable or the volume crashes its storage daemon"
    );
    let elsewhere = if volume.has_initiators() { LOG_IN_ELSEWHERE } else { "attach it elsewhere" };
    let todo = format!(
        "read the logs of the daemons that went down; start its node to serve it there again, or run \
         `levee volume detach {name} --force` and {elsewhere}"
    );
    of(name, ConditionWord::Flapping, Severity::Error, what).doing(todo)
}

/// Whether a chunk has no usable copy although each of its copies is either reachable or on a dead disk.
fn is_stranded(view: &View<'_>, report: &VolumeReport) -> bool {
    let is_stuck = |member: &MemberReport| {
        [MemberReport::AWAITS_QUORUM, MemberReport::AWAITS_COMPARISON].contains(&member.doing.as_str())
            // Fragments cannot give the chunk a quorum.
            || member.doing.starts_with("fragment ")
            || view.state.disk(member.disk).is_some_and(|disk| disk.state() == DiskState::Dead)
    };
    let has_no_copy = |chunk: &ChunkReport| chunk.current == 0 && chunk.behind.iter().all(is_stuck);
    report.state == ServeState::Serving && report.degraded.iter().any(has_no_copy)
}

/// A volume with damaged copies that the others can repair.
fn damaged(view: &View<'_>, volume: &Volume, damage: &Damage) -> Condition {
    let (name, disks) = (&volume.name, damage.disks.iter().map(ToString::to_string).collect::<Vec<_>>());
    let on = if disks.len() == 1 { "disk" } else { "disks" };
    let copies = if volume.cold.is_some() { "copies or fragments" } else { "copies" };
    let what = format!("volume {name} has damaged {copies} on {on} {}", disks.join(", "));
    let todo = match volume.user().filter(|user| !view.is_dead(user.node)) {
        Some(_) if damage.is_blocking => {
            let end = if volume.has_initiators() { "its initiators log out" } else { "you detach it" };
            format!("run `levee volume verify {name}` before {end}: otherwise it would have to be salvaged")
        }
        Some(_) => format!("they are repaired when they are next used; `levee volume verify {name}` does that now"),
        None => format!("they are repaired from the other {copies}"),
    };
    of(name, ConditionWord::Degraded, Severity::Warning, what).doing(todo)
}

/// Adds the remedy to the condition that says that the volume waits, or to a new one.
fn advise_salvage(view: &View<'_>, id: VolumeId, found: &mut Vec<Condition>) {
    let Some(volume) = view.state.volume(id).filter(|volume| volume.salvage_consent().is_none()) else { return };
    let name = &volume.name;
    let waits = |c: &Condition| c.subject == *name && c.word == ConditionWord::Waiting;
    let blocked = found.iter().position(waits).map(|at| found.swap_remove(at)).unwrap_or_else(|| {
        let what = format!("volume {name} is blocked: some chunks have no complete copy");
        of(name, ConditionWord::Waiting, Severity::Error, what)
    });
    let steps = match (&volume.trashed, volume.history().deleted.then(|| clone_of(view, id)).flatten()) {
        (Some(trashed), _) => format!("undelete it and run `levee volume salvage {}`", trashed.name),
        (None, Some(clone)) => {
            format!(
                "detach the clones of this deleted volume, such as {clone}, remove any iSCSI initiators, and run \
                 `levee volume salvage {clone}`"
            )
        }
        (None, None) if volume.has_initiators() => format!(
            "stop its initiators, run `levee volume disallow {name} --all`, and then `levee volume salvage {name}`; \
             allow them again afterwards, because this discards their secrets and keys"
        ),
        (None, None) => format!("detach it and run `levee volume salvage {name}`"),
    };
    let todo = format!("its remaining copies are too few or damaged: unless a dead disk can return, {steps}");
    found.push(blocked.doing(todo));
}

/// The name of a descendant that users see.
fn clone_of<'a>(view: &View<'a>, ancestor: VolumeId) -> Option<&'a str> {
    view.state.clones_of(ancestor).find(|clone| !clone.is_hidden()).map(|clone| clone.name.as_str())
}

/// A volume whose node is away.
fn abandoned(view: &View<'_>, node: NodeId, id: VolumeId) -> Option<Condition> {
    let volume = view.state.volume(id)?;
    let (name, gateway) = (&volume.name, view.name(node));
    let severity = if view.is_maintained(node) { Severity::Info } else { Severity::Error };
    let what = format!("volume {name} is offline: node {gateway}, which serves it, is unreachable");
    let todo = match volume.has_initiators() {
        true => format!("start {gateway}, or {LOG_IN_ELSEWHERE}"),
        false => format!("start {gateway}, or attach the volume to another node, which takes it from its guest"),
    };
    let offline = of(name, ConditionWord::Down, severity, what).doing(todo);
    Some(if view.observed.census.of(id).is_held_up && !view.is_unattended(volume) {
        offline.doing(format!("its copies are repaired once {gateway} is back, or counts as dead"))
    } else {
        offline
    })
}

/// Whether there is something to be said of it.
fn is_notable(report: &VolumeReport) -> bool {
    let waits = report.full || report.stall.is_some() || report.detail.is_some();
    report.state != ServeState::Serving || waits || is_blocked(report)
}

fn of(name: &str, word: ConditionWord, severity: Severity, what: String) -> Condition {
    condition(EventKind::Volume, name, word, severity, what)
}

/// What a gateway reports; the first of these is what counts.
fn served(view: &View<'_>, name: &str, user: bool, node: NodeId, report: &VolumeReport, found: &mut Vec<Condition>) {
    let (gateway, waiting) = (&view.name(node), view.redundancy(report.volume).waiting_chunks);
    let detail = report.detail.as_ref().map(|d| format!(": {d}")).unwrap_or_default();
    let add = |word, severity, what: &str| of(name, word, severity, format!("volume {name} {what}{detail}"));
    found.extend(match report.state {
        ServeState::Failed => Some(add(ConditionWord::Unserved, Severity::Error, "cannot be served")),
        ServeState::Opening if user => {
            Some(add(ConditionWord::Opening, Severity::Warning, &format!("is not served yet by {gateway}")))
        }
        ServeState::Opening | ServeState::Closing => None,
        ServeState::Serving => {
            let full = report.full.then(|| {
                let todo = "add disks or nodes, or delete volumes";
                add(ConditionWord::Full, Severity::Error, "is full: its writes wait for space").doing(todo)
            });
            let waits = (waiting > 0).then(|| {
                let chunks = counted(waiting.into(), "chunk", "chunks");
                let what = format!("is blocked: writes to {chunks} wait until more copies are reachable");
                add(ConditionWord::Waiting, Severity::Error, &what)
            });
            let stall = report.stall.as_ref().map(|stall| stalled(name, gateway, stall));
            // A volume of the cluster's own has no guest; others may read it.
            let backup = report.detail.as_ref().filter(|_| !user).map(|why| {
                let what = format!("volumes that are restored from a backup wait: {why}");
                let todo = format!(
                    "check that {gateway} can reach the repository and has valid credentials; for an encrypted one, \
                     its levee-stored.toml needs repository-key"
                );
                of(name, ConditionWord::Waiting, Severity::Error, what).doing(todo)
            });
            stall.or(full).or(waits).or(backup)
        }
    });
}

fn stalled(name: &str, gateway: &str, stall: &StallReport) -> Condition {
    let StallReport { requests, oldest_ms, why } = stall;
    let wait = counted((*requests).into(), "request waits", "requests wait");
    let what = format!("volume {name} is stalled: {wait} on {gateway}, the oldest for {} s", oldest_ms / 1000);
    of(name, ConditionWord::Stalled, Severity::Error, what).doing(why)
}

/// A command works on it, or has left it.
fn unfinished(view: &View<'_>, id: VolumeId, job: &VolumeJob) -> Option<Condition> {
    let Volume { name, .. } = view.state.volume(id)?;
    let is_used = view.observed.report(view.state, id).is_some_and(|report| report.front_end.connected);
    if let Some((what, way_out)) = view.state.explain_blocking_import(id) {
        return Some(of(name, ConditionWord::Unfinished, Severity::Error, what).doing(way_out));
    }
    let by = &job.by;
    let remedy = view.state.volume(id)?.remedy_for_import();
    (job.kind == JobKind::Import).then(|| match is_used {
        true => {
            let what = format!("volume {name} is being filled by an import ({by})");
            of(name, ConditionWord::Unfinished, Severity::Info, what)
        }
        false => {
            let what = format!("volume {name} is incomplete: an import by {by} has not finished");
            let todo = format!("if that command is gone, {remedy}");
            of(name, ConditionWord::Unfinished, Severity::Warning, what).doing(todo)
        }
    })
}
