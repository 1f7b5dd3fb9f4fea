//! Packs that lack fragments, chunks that cannot be packed, and cold policies that no longer fit.
//!
//! A gateway's report counts if there is one, since it also knows of damage. Otherwise the census does.

use super::condition::{Doing, condition};
use super::view::View;
use crate::observed::census::DegradedPacks;
use crate::observed::packs::Affected;
use crate::observed::reports::one_line;
use levee_proto::VolumeId;
use levee_proto::api::*;
use levee_proto::units::counted;
use std::collections::BTreeMap;

/// The subject of the conditions that cover all volumes.
pub const PACKS: &str = "packs";

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    all.extend(without_gateway(view));
    all.extend(unsatisfied(view).or_else(|| failed(view)));
}

/// The degraded packs of every volume that has some.
pub fn degraded(view: &View<'_>) -> BTreeMap<VolumeId, DegradedPacks> {
    let mut all: BTreeMap<_, _> = unreported(view).collect();
    for (id, report) in reports(view, |report| report.degraded > 0) {
        let known = view.observed.census.of(id).packs;
        let (packs, unreadable) = (report.degraded, report.unreadable);
        all.insert(id, DegradedPacks { packs, unreadable, lost: known.lost.min(unreadable) });
    }
    all
}

fn is_reported(view: &View<'_>, id: VolumeId) -> bool {
    view.serving(id).is_some_and(|report| report.packs.is_some())
}

fn reports<'a>(view: &'a View<'_>, which: fn(&PackReport) -> bool) -> impl Iterator<Item = (VolumeId, &'a PackReport)> {
    let notable = view.observed.notable(view.state, move |report| report.packs.as_deref().is_some_and(which));
    notable.filter(|(id, _)| is_reported(view, *id)).filter_map(|(id, report)| Some((id, report.packs.as_deref()?)))
}

fn unreported<'a>(view: &'a View<'_>) -> impl Iterator<Item = (VolumeId, DegradedPacks)> + 'a {
    let counted = view.observed.census.all().map(|(id, shortfall)| (id, shortfall.packs));
    counted.filter(|(id, degraded)| degraded.packs > 0 && !is_reported(view, *id))
}

/// The degraded packs of served volumes are part of the condition about degraded chunks.
fn without_gateway(view: &View<'_>) -> Option<Condition> {
    let (mut packs, mut volumes, mut severity) = (0, 0, Severity::Info);
    for (id, degraded) in unreported(view) {
        (packs, volumes) = (packs + u64::from(degraded.packs), volumes + 1);
        if view.observed.census.of(id).is_unexpected {
            severity = Severity::Warning;
        }
    }
    let what = format!(
        "{} of {} {} fragments on unreachable or dead disks",
        counted(packs, "pack", "packs"),
        counted(volumes, "unserved volume", "unserved volumes"),
        if packs == 1 { "has" } else { "have" }
    );
    let todo = "start the nodes that are down; fragments are rebuilt elsewhere once their disks are declared dead";
    (packs > 0).then(|| condition(EventKind::Repair, PACKS, ConditionWord::Degraded, severity, what).doing(todo))
}

fn unsatisfied(view: &View<'_>) -> Option<Condition> {
    let Affected { volumes, first } = &view.observed.packs.unsatisfied;
    let ((name, reason), volumes) = (first.as_ref()?, counted(*volumes, "volume", "volumes"));
    let what = format!("the cold policy of {volumes} cannot be satisfied; volume {name}: {reason}");
    let todo = format!("add nodes or disks, or choose another code or class: `levee volume cold {name} --code K+P`");
    Some(condition(EventKind::Repair, PACKS, ConditionWord::NoPlace, Severity::Warning, what).doing(todo))
}

/// What gateways report now, or else what the last passes have found.
fn failed(view: &View<'_>) -> Option<Condition> {
    let mut reported = Affected::default();
    for (id, report) in reports(view, |report| report.problem.is_some()) {
        if let Some(problem) = &report.problem {
            reported.add(view.state.public_name(id).name, &one_line(problem));
        }
    }
    let Affected { volumes, first } = if reported.volumes > 0 { &reported } else { &view.observed.packs.failed };
    let ((name, reason), volumes) = (first.as_ref()?, counted(*volumes, "volume", "volumes"));
    let what = format!("chunks of {volumes} cannot be packed or repaired; volume {name}: {reason}");
    let todo = format!("it is retried in the background; `levee volume pack {name} --wait` retries now");
    Some(condition(EventKind::Repair, PACKS, ConditionWord::Failed, Severity::Warning, what).doing(todo))
}

/// Adds an error for a volume with unreadable packs, or extends the one that says that the volume is blocked.
pub fn add_unreadable(name: &str, degraded: DegradedPacks, found: &mut Vec<Condition>) {
    let packs = counted(degraded.unreadable.into(), "pack has", "packs have");
    let reason = format!("{packs} too few reachable, undamaged fragments to be read");
    let mut blocked = match found.iter().position(|c| c.subject == name && c.word == ConditionWord::Waiting) {
        Some(at) => found.swap_remove(at).doing(reason),
        None => {
            let what = format!("volume {name} is partly unreadable: {reason}");
            condition(EventKind::Volume, name, ConditionWord::Waiting, Severity::Error, what)
        }
    };
    if degraded.lost < degraded.unreadable {
        blocked = blocked.doing("if nodes are down or disks are missing, bring them back: reads wait for them");
    }
    found.push(blocked);
}
