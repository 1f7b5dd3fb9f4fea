//! Purges volumes from the trash: when their retention ends, and earlier when their space is needed.
//!
//! A project's trash gives way only to its own volumes. Otherwise a tenant could end another's undo just by writing.
//!
//! The meta servers do not know how much a purge frees, since copies are thin. So an early purge goes in rounds. The
//! first takes the oldest volume that has copies on the disks concerned, and each further one as many copies as all
//! before it. Waiting guests get space after a few rounds, at the price of up to twice as many copies as were needed.

use crate::Moment;
use crate::health::View;
use crate::limits::{TRASH_NOTICE, TRASH_PATIENCE, TRASH_PAUSE, TRASH_URGENT_NOTICE, TRASH_WARNING_LIFE};
use crate::observed::reports::Demand;
use crate::observed::{free_space, fullness};
use levee_meta_state::{Command, Disk, EvictTrash, Eviction, Note, Volume};
use levee_proto::api::{CapacityLevel, DEFAULT_PROJECT, DiskState, EventKind, Scope, Severity};
use levee_proto::{DiskId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What is remembered from one look to the next, within a term.
#[derive(Default)]
pub struct Trash {
    /// When the warning was given, and when space was last lacking.
    warned: Option<(Moment, Moment)>,
    round: Option<Round>,
}

/// The wait for the next early purge.
struct Round {
    begun: Moment,
    /// Since when no space has been on its way.
    settled: Moment,
    /// Copies that earlier rounds have purged.
    purged: usize,
    /// Tells waiting requests from a cluster that only counts as full. Rounds start small again when that changes.
    notice: Duration,
}

impl Round {
    fn new(now: Moment, purged: usize, notice: Duration) -> Round {
        Round { begun: now, settled: now, purged, notice }
    }
}

impl Trash {
    pub fn tend(&mut self, view: &View<'_>, commands: &mut Vec<Command>) {
        if view.state.trash().len() == 0 || !is_confirmed(view) {
            self.round = None;
            return;
        }
        let expired = evict(view, view.state.expired_trash(view.now_ms), Eviction::Expired);
        let expired = expired.filter(|_| view.clock.allows_expiry());
        commands.extend(expired.or_else(|| evict(view, view.state.surplus_trash(), Eviction::TooMany)));
        let (lacking, notice) = shortage(view);
        match lacking.iter().find(|(project, disks)| view.state.trash_on(project, disks, 1).1 > 0) {
            Some((project, disks)) => commands.extend(self.make_room(view, project, disks, notice)),
            None => self.round = None,
        }
    }

    /// The warning or the purge that is due.
    fn make_room(
        &mut self,
        view: &View<'_>,
        project: &str,
        disks: &BTreeSet<DiskId>,
        notice: Duration,
    ) -> Option<Command> {
        let (now, passed) = (view.now, |since: Moment| view.now.saturating_duration_since(since));
        self.round.take_if(|round| round.notice != notice);
        let round = self.round.get_or_insert(Round::new(now, 0, notice));
        let Some((warned, last)) = self.warned.as_mut().filter(|(_, last)| passed(*last) < TRASH_WARNING_LIFE) else {
            self.warned = Some((now, now));
            return Some(warning(notice));
        };
        *last = now;
        let is_deleting =
            disks.iter().filter_map(|id| view.state.disk(*id)).any(|disk| disk.due_deletes().next().is_some());
        if is_deleting && passed(round.begun) < TRASH_PATIENCE {
            round.settled = now;
        }
        if passed(*warned) < notice || passed(round.settled) < TRASH_PAUSE {
            return None;
        }
        let (ids, copies) = view.state.trash_on(project, disks, round.purged.max(1));
        *round = Round::new(now, round.purged + copies, notice);
        evict(view, ids, Eviction::NoSpace)
    }
}

/// Whether daemons have had the chance to say that the state is outdated: its trash could hold volumes that are in use.
fn is_confirmed(view: &View<'_>) -> bool {
    let nodes = || view.state.node_ids();
    nodes().any(|node| view.is_up(node))
        && nodes().all(|node| view.is_up(node) || view.is_down(node))
        && !view.state.is_recovering()
}

fn evict(view: &View<'_>, ids: Vec<VolumeId>, why: Eviction) -> Option<Command> {
    // While the clock is unconfirmed, deletions can be dated later than it.
    let deleted = ids.iter().filter_map(|id| Some(view.state.volume(*id)?.trashed.as_ref()?.since_ms));
    let chosen_ms = deleted.fold(view.state.clock_ms(), u64::max);
    (!ids.is_empty()).then(|| EvictTrash { ids, why, chosen_ms }.into())
}

fn warning(notice: Duration) -> Command {
    let text = format!(
        "has to make room: in {} s, deleted volumes of the projects that lack space are purged as needed, oldest \
         first; add disks, or undelete those that you want to keep",
        notice.as_secs()
    );
    tracing::warn!("the trash {text}");
    Command::Note(vec![Note { kind: EventKind::Capacity, severity: Severity::Warning, subject: "trash".into(), text }])
}

/// The disks on which each project lacks space, and how long that can wait.
fn shortage<'a>(view: &View<'a>) -> (BTreeMap<&'a str, BTreeSet<DiskId>>, Duration) {
    let View { state, observed, .. } = *view;
    let full = observed.full_disks(state);
    // Thousands of volumes may wait, but they differ in few ways.
    let unmet = observed.unmet.keys().filter_map(|(id, demand)| {
        let volume = state.volume(*id)?;
        let nodes = if *demand == Demand::Repair { volume.copies } else { volume.min_copies };
        Some(((volume.owner(), volume.class, nodes), volume))
    });
    let mut lacking = BTreeMap::<_, BTreeSet<DiskId>>::new();
    for ((project, _, nodes), volume) in unmet.collect::<BTreeMap<_, _>>() {
        lacking.entry(project).or_default().extend(without_places(view, volume, nodes, &full));
    }
    let starved = observed.notable(state, |report| report.full).filter_map(|(id, _)| state.volume(id));
    for volume in starved.filter(|volume| volume.user().is_some_and(|user| view.is_up(user.node))) {
        lacking.entry(volume.owner()).or_default().extend(fullness::blocking_disks(volume, &full));
    }
    lacking.retain(|_, disks| !disks.is_empty());
    if !lacking.is_empty() {
        return (lacking, TRASH_URGENT_NOTICE);
    }
    // Nobody waits, so it is not known which of several projects has filled the cluster.
    let is_alone = || state.projects_in(Scope(None), "", view.now_ms).all(|project| project.name == DEFAULT_PROJECT);
    if fullness::info(state, observed).level == CapacityLevel::Full && is_alone() {
        lacking.insert(DEFAULT_PROJECT, usable(view).map(|(id, _)| id).collect());
    }
    (lacking, TRASH_NOTICE)
}

/// The disks that cannot take a group of the volume's chunks; none if fewer than `nodes` could take copies anyway.
fn without_places(view: &View<'_>, volume: &Volume, nodes: u8, full: &BTreeSet<DiskId>) -> Vec<DiskId> {
    let fitting = || usable(view).filter(|(_, d)| d.weight > 0 && volume.class.is_none_or(|class| class == d.class));
    if fitting().map(|(_, disk)| disk.node).collect::<BTreeSet<_>>().len() < usize::from(nodes) {
        return Vec::new();
    }
    let is_taken = |id: DiskId, disk: &Disk| {
        let room = free_space::headroom(view.state, view.observed, id, disk);
        room.is_some_and(|room| room.more_copies < u64::from(volume.geometry.group_chunks))
    };
    fitting().filter(|(id, disk)| full.contains(id) || is_taken(*id, disk)).map(|(id, _)| id).collect()
}

/// The disks on which a purge frees space now.
fn usable<'a>(view: &'a View<'_>) -> impl Iterator<Item = (DiskId, &'a Disk)> {
    view.state.disks().filter(|(_, disk)| disk.state() == DiskState::InService && view.is_up(disk.node))
}
