//! Nodes and their disks. What follows for a disk from its node being away is told of the node.

use super::condition::{Doing, condition, copies_of};
use super::view::View;
use super::words::{is_absent, without_advice};
use crate::observed::outdated;
use crate::observed::reports::is_full;
use levee_meta_state::{Decider, Disk};
use levee_proto::api::*;
use levee_proto::units::show_size;
use levee_proto::{DiskId, NodeId};

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    let awaited = view.state.recovery_info().awaited;
    for id in view.state.node_ids() {
        let name = view.name(id);
        let of = |word, severity, text: String| condition(EventKind::Node, &name, word, severity, text);
        if awaited.contains(&name) {
            let what = format!(
                "volumes stay offline until node '{name}' reports its disks: the meta servers lost their latest state"
            );
            let way_out = match view.is_up(id) {
                true => "its daemon is running: wait for its report, and see its log if that takes long".to_string(),
                false => format!("start its daemon; if it is lost: `levee node remove {name} --force`"),
            };
            all.push(of(ConditionWord::Awaited, Severity::Error, what).doing(way_out));
        }
        if let Some(refused) = view.observed.outdated.get(&id).filter(|_| !view.is_up(id)) {
            let cause = outdated::cause(&name, refused.software.as_ref());
            all.push(of(ConditionWord::Unfit, Severity::Error, cause).doing(outdated::REMEDY));
        } else if view.is_down(id) {
            all.push(away(view, id, &name));
        }
        if let Some(stranger) = view.observed.stranger(id, view.now) {
            all.push(of(ConditionWord::Doubled, Severity::Warning, format!("node {name}: {stranger}")));
        }
        let (condition, detail) = view.condition_of(id).clone();
        let word = match condition {
            NodeCondition::Fine => None,
            NodeCondition::Slow => Some(ConditionWord::Slow),
            NodeCondition::Partitioned => Some(ConditionWord::Partitioned),
            NodeCondition::Flapping => Some(ConditionWord::Flapping),
        };
        if let Some(word) = word.filter(|_| !view.is_maintained(id)) {
            let what = format!("node {name} is {}", word.name());
            all.push(of(word, Severity::Warning, what).doing(detail.unwrap_or_default()));
        }
        all.extend(emptied(view, id, &name));
    }
}

/// A node of which nothing is heard.
fn away(view: &View<'_>, id: NodeId, name: &str) -> Condition {
    let (word, state) = match view.is_stopped(id) {
        true => (ConditionWord::Stopped, "was stopped"),
        false => (ConditionWord::Down, "is down"),
    };
    let of = |severity, text: String| condition(EventKind::Node, name, word, severity, text);
    let disks: Vec<(DiskId, &Disk)> = view.state.disks().filter(|(_, disk)| disk.node == id).collect();
    let held = view.held_by(id);
    if view.is_maintained(id) {
        let doing = "in maintenance: its copies are not re-replicated";
        return of(Severity::Info, format!("node {name} {state}")).doing(doing);
    }
    let given_up = disks.iter().all(|(_, disk)| disk.state() == DiskState::Dead);
    if given_up && held == 0 {
        return of(Severity::Info, format!("node {name} {state}; it holds no data"));
    }
    let found = of(Severity::Warning, format!("node {name} {state}"));
    if let Some(volume) = disks.iter().find_map(|(id, disk)| view.lost_without(*id, disk).next()) {
        let name = view.state.public_name(volume);
        return found.doing(format!("start its daemon, and do not wipe it: it may have data that volume {name} lacks"));
    }
    if given_up {
        let left = copies_of(held);
        let again = "starting the node again is optional, unless a volume waits for it";
        return found.doing(format!("{left} left to re-replicate to other nodes; {again}"));
    }
    match view.held {
        Some(held) => {
            found.doing(format!("start its daemon; its copies are not re-replicated, because repair is held: {held}"))
        }
        None if !has_successor(view, id) => {
            let copies = if view.state.default_copies() == 2 { "two" } else { "three" };
            found.doing(format!("start its daemon, or add a node: the others are too few to hold {copies} copies"))
        }
        None => found.doing(format!(
            "start its daemon; its copies are re-replicated to other nodes once it has been unreachable for {} s",
            view.policy.after.as_secs()
        )),
    }
}

/// Whether enough other nodes have disks for the default number of copies.
fn has_successor(view: &View<'_>, node: NodeId) -> bool {
    let others = view.state.disks().filter(|(_, disk)| disk.state() == DiskState::InService && disk.node != node);
    others.map(|(_, disk)| disk.node).collect::<std::collections::BTreeSet<_>>().len()
        >= view.state.default_copies().into()
}

/// A node that is, or was, drained.
fn emptied(view: &View<'_>, id: NodeId, name: &str) -> Option<Condition> {
    let drained = view.state.node(id).is_some_and(|n| n.drain.is_some());
    drained.then(|| match view.held_by(id) {
        0 => {
            let what = format!("node {name} is drained: it holds no data");
            let doing =
                format!("`levee node remove {name}` removes it, `levee node undrain {name}` returns it to service");
            condition(EventKind::Node, name, ConditionWord::Drained, Severity::Info, what).doing(doing)
        }
        left => {
            let what = format!("node {name} is being drained: {} left", copies_of(left));
            condition(EventKind::Node, name, ConditionWord::Draining, Severity::Info, what)
        }
    })
}

pub fn derive_disks(view: &View<'_>, all: &mut Vec<Condition>) {
    for (id, disk) in view.state.disks() {
        all.extend(opening(view, id, disk).or_else(|| of_disk(view, id, disk)));
    }
    let RecoveryInfo { unknown_replicas: unknown, held, .. } = view.state.recovery_info();
    // Until then, they may return to their volumes.
    if unknown > 0 && held.is_empty() && !view.state.is_recovering() {
        let what = format!("{} on disks belong to no known volume", copies_of(unknown));
        let kept = "the meta servers lost track of them in a recovery; they are kept, and only take space";
        let kept = condition(EventKind::Disk, "all", ConditionWord::Unknown, Severity::Info, what).doing(kept);
        all.push(match view.state.unknown_volume_ids().next() {
            None => kept,
            Some(_) => kept
                .doing("`levee meta unknown-volumes` lists the volumes that are newer than the recovered state")
                .doing(
                    "keep one with `levee meta adopt-volume ID NAME`, or delete it with `levee meta free-volume ID`",
                ),
        });
    }
}

fn opening(view: &View<'_>, id: DiskId, disk: &Disk) -> Option<Condition> {
    (view.is_up(disk.node) && view.observed.is_opening(disk.node, id)).then(|| {
        let what = format!("disk {id} of {} is being opened", view.name(disk.node));
        condition(EventKind::Disk, id, ConditionWord::Opening, Severity::Warning, what)
            .doing("wait: its daemon has restarted and reads its log, and other copies are used meanwhile")
    })
}

fn of_disk(view: &View<'_>, id: DiskId, disk: &Disk) -> Option<Condition> {
    let node = view.name(disk.node);
    let failure = view.observed.disk_failure(disk.node, id);
    let why = disk.reason().or(failure).map(|why| format!(": {}", without_advice(why))).unwrap_or_default();
    let left = disk.needed();
    let of = |word, severity, what: String| {
        condition(EventKind::Disk, id, word, severity, format!("disk {id} of {node} {what}{why}"))
    };
    let by_silence = disk.death.as_ref().is_some_and(|death| death.by == Decider::Silence);
    let by_failure = disk.death.as_ref().is_some_and(|death| death.by == Decider::Failure);
    let works_again = by_failure && view.is_up(disk.node) && view.observed.disk_works(disk.node, id);
    let of_its_own = disk.state() != DiskState::Dead && view.state.node(disk.node).is_some_and(|n| n.drain.is_none());
    match disk.state() {
        // It is told of the node.
        DiskState::Dead if by_silence && view.is_down(disk.node) => None,
        DiskState::Dead if left > 0 && disk.live() == 0 => {
            let kept = format!("its {} may be needed until the repair is complete: do not wipe it", copies_of(left));
            let give_up = format!("if it cannot return, `levee disk remove {id} --force` gives them up");
            Some(of(ConditionWord::Dead, Severity::Warning, "is dead".into()).doing(kept).doing(give_up))
        }
        DiskState::Dead if left > 0 && works_again => {
            let doing = format!("its daemon can use it again: `levee disk undrain {id}` returns it to service");
            let left = format!("{} left to re-replicate", copies_of(left));
            Some(of(ConditionWord::Dead, Severity::Warning, "is dead".into()).doing(left).doing(doing))
        }
        DiskState::Dead if left > 0 => {
            let doing = format!("{} left to re-replicate", copies_of(left));
            Some(of(ConditionWord::Dead, Severity::Warning, "is dead".into()).doing(doing))
        }
        DiskState::Dead => {
            let doing = format!("it holds no data that is still needed: replace it, or run `levee disk remove {id}`");
            Some(of(ConditionWord::Dead, Severity::Info, "is dead".into()).doing(doing))
        }
        _ if left > 0 && failure.is_none() && is_absent(view, id, disk.node) => {
            let doing = format!(
                "otherwise run `levee disk fail {id}`; keep the disk until all is well, since some of its {} may be \
                 the last",
                copies_of(left)
            );
            let missing = of(ConditionWord::Down, Severity::Warning, "is missing".into());
            Some(missing.doing(format!("{node} runs without it: start its daemon with the disk")).doing(doing))
        }
        DiskState::Draining if !of_its_own => None,
        DiskState::Draining if left > 0 => {
            let doing = format!("{} left to move", copies_of(left));
            Some(of(ConditionWord::Draining, Severity::Info, "is being drained".into()).doing(doing))
        }
        DiskState::Draining => {
            let doing = format!("it holds no data; `levee disk remove {id}` removes it");
            Some(of(ConditionWord::Drained, Severity::Info, "is drained".into()).doing(doing))
        }
        DiskState::InService if failure.is_some() => {
            Some(of(ConditionWord::Failed, Severity::Error, "has failed".into()))
        }
        DiskState::InService => full(view, id, disk, &node),
    }
}

fn full(view: &View<'_>, id: DiskId, disk: &Disk, node: &str) -> Option<Condition> {
    let used = view.observed.used(disk.node, id)?;
    is_full(view.state, used, disk.capacity).then(|| {
        let (used, capacity) = (show_size(used), show_size(disk.capacity));
        let what = format!("disk {id} of {node} is full: {used} of {capacity} are used");
        condition(EventKind::Disk, id, ConditionWord::Full, Severity::Warning, what)
            .doing("add disks or nodes, or delete volumes; `levee rebalance run` moves copies to disks with room")
    })
}
