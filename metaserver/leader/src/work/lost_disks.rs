//! Which disks are treated as lost.
//!
//! A disk is lost when its daemon says that it failed, at once; or when nothing was heard of it for the time that the
//! operators set: its node is down, or runs without it. Silence may as well be this member's own: while more than half
//! of the nodes are down, and for a while after, no silence counts, nor does that of a node which other nodes reach. It
//! does not count during maintenance either. A disk that is heard of again is lost no more; but a node whose disks were
//! declared dead and came back is given twice the time when it goes away again soon, so that one that comes and goes
//! does not keep the cluster copying. A node to which most others cannot connect counts like one that is down.

use crate::Moment;
use crate::health::View;
use crate::limits::{GIVEN_UP_WINDOW, HOLD_REST, MAX_DOUBLINGS};
use crate::observed::reports::one_line;
use levee_meta_state::{Command, Decider, Disk, SetDisk};
use levee_probe::mutant;
use levee_proto::api::DiskState;
use levee_proto::{DiskId, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What is remembered of disks that are away.
#[derive(Default)]
pub struct Absences {
    /// Disks that their nodes run without, and since when.
    absent: BTreeMap<DiskId, Moment>,
    /// Nodes that are up while most others cannot connect to them, and since when.
    blocked: BTreeMap<NodeId, Moment>,
    /// Nodes whose silence counted: how often lately, and when last.
    given_up: BTreeMap<NodeId, (u32, Moment)>,
    /// When most nodes were down last: others may be about to come back as well.
    most_down: Option<Moment>,
}

impl Absences {
    /// Adds what is to be decided about disks; says why silence does not count, if it should.
    pub fn judge(&mut self, view: &View<'_>, commands: &mut Vec<Command>) -> Option<String> {
        self.note(view);
        let mut silent = Vec::new();
        for (id, disk) in view.state.disks() {
            if let Some(why) = view.observed.disk_failure(disk.node, id) {
                commands.extend(declare(id, disk, Decider::Failure, one_line(why)).map(Into::into));
            } else if let Some(why) = self.silence(view, id, disk) {
                silent.extend(declare(id, disk, Decider::Silence, why));
            } else if is_back(view, id, disk) {
                let (state, by) = (DiskState::InService, Decider::Silence);
                commands.push(SetDisk { disk: id, state, reason: None, by }.into());
            }
        }
        if silent.is_empty() {
            return None;
        }
        if let Some(why) = view.most_are_down() {
            self.most_down = Some(view.now);
            return Some(why);
        }
        let rest = view.policy.after.min(HOLD_REST);
        if self.most_down.is_some_and(|at| view.now.saturating_duration_since(at) < rest) {
            return None;
        }
        let reached = |lost: &SetDisk| self.is_reached(view, lost.disk);
        let held = silent.iter().find_map(reached);
        silent.retain(|lost| reached(lost).is_none());
        self.remember(view, &silent);
        commands.extend(silent.into_iter().map(Into::into));
        held
    }

    fn note(&mut self, view: &View<'_>) {
        let blocked = view.state.node_ids().filter(|node| view.observed.is_blocked(*node, view.now));
        self.blocked = blocked.map(|node| (node, self.blocked.get(&node).copied().unwrap_or(view.now))).collect();
        let absent = view.state.absent_disks();
        self.absent.retain(|id, _| absent.contains(id));
        self.given_up.retain(|_, (_, last)| view.now.saturating_duration_since(*last) < GIVEN_UP_WINDOW);
        for id in absent {
            self.absent.entry(id).or_insert(view.now);
        }
    }

    /// How long a node's silence is borne.
    fn patience(&self, view: &View<'_>, node: NodeId) -> Duration {
        let times = self.given_up.get(&node).map_or(0, |(times, _)| (*times).min(MAX_DOUBLINGS));
        view.policy.after.saturating_mul(1 << times)
    }

    fn remember(&mut self, view: &View<'_>, silent: &[SetDisk]) {
        let node = |lost: &SetDisk| view.state.disk(lost.disk).map(|disk| disk.node);
        let nodes: BTreeSet<NodeId> = silent.iter().filter_map(node).collect();
        for node in nodes {
            let (times, last) = self.given_up.entry(node).or_insert((0, view.now));
            (*times, *last) = (*times + 1, view.now);
        }
    }

    /// Why an unreachable disk is to be declared dead, if it is.
    fn silence(&self, view: &View<'_>, id: DiskId, disk: &Disk) -> Option<String> {
        if view.is_maintained(disk.node) {
            return None;
        }
        let (observed, now, after) = (view.observed, view.now, self.patience(view, disk.node));
        let name = view.name(disk.node);
        if view.is_down(disk.node) {
            let silent = observed.silence(disk.node, now);
            let silent = observed.since_refusal(disk.node, now).map_or(silent, |refused| refused.min(silent));
            return (silent >= after).then(|| format!("node '{name}' was unreachable for {}", seconds(silent)));
        }
        let blocked = self.blocked.get(&disk.node).map(|since| now.saturating_duration_since(*since));
        if let Some(blocked) = blocked.filter(|time| *time >= after && !mutant!("a blocked node keeps its copies")) {
            return Some(format!("other nodes could not connect to node '{name}' for {}", seconds(blocked)));
        }
        let absent = now.saturating_duration_since(*self.absent.get(&id)?);
        (absent >= after).then(|| format!("node '{name}' has run without this disk for {}", seconds(absent)))
    }
}

/// Unless somebody whose word is at least as strong has said so already.
fn declare(id: DiskId, disk: &Disk, by: Decider, reason: String) -> Option<SetDisk> {
    let is_news = disk.death.as_ref().is_none_or(|d| d.by < by);
    is_news.then_some(SetDisk { disk: id, state: DiskState::Dead, reason: Some(reason), by })
}

impl Absences {
    /// Why the silence of the disk's node is not the node's own, if so.
    fn is_reached(&self, view: &View<'_>, disk: DiskId) -> Option<String> {
        let node = view.state.disk(disk)?.node;
        let why = view.observed.partition(node, view.now)?;
        let name = view.name(node);
        view.is_down(node).then(|| {
            format!(
                "node '{name}' is not declared dead: {why}; fix the network, or run `levee disk fail ID` for its disks"
            )
        })
    }
}

fn is_back(view: &View<'_>, id: DiskId, disk: &Disk) -> bool {
    let by_silence = disk.death.as_ref().is_some_and(|d| d.by == Decider::Silence);
    by_silence
        && view.is_up(disk.node)
        && view.observed.disk_works(disk.node, id)
        && !view.observed.may_be_blocked(disk.node, view.now)
        && view.unreported_nodes().next().is_none()
}

fn seconds(time: Duration) -> String {
    format!("{} s", time.as_secs())
}
