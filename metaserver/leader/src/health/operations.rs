//! What operators have begun and may have forgotten, and how full the cluster is.

use super::condition::{Doing, condition};
use super::view::View;
use crate::observed::{free_space, fullness};
use levee_proto::api::*;
use levee_proto::units::{counted, show_time};

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    all.extend(filling(view));
    all.extend(trash_at_risk(view));
    for window in view.state.maintenance(view.now_ms).windows {
        let of = window.node.as_deref().unwrap_or("cluster");
        let left = show_time(window.until_ms.saturating_sub(view.now_ms) / 1000);
        let what = match &window.node {
            Some(node) => format!("node {node} is in maintenance for another {left}: its copies are not re-replicated"),
            None => format!("the whole cluster is in maintenance for another {left}: nothing is repaired"),
        };
        let found = condition(EventKind::Maintenance, of, ConditionWord::Open, Severity::Info, what);
        let option = window.node.as_ref().map(|node| format!(" --node {node}")).unwrap_or_default();
        all.push(found.doing(format!("`levee maintenance stop{option}` ends it")));
    }
    for scheduled in view.state.schedules() {
        let name = &scheduled.schedule.name;
        let (problem, todo) = match (scheduled.backup_problem(view.now_ms), scheduled.problem.clone()) {
            (Some(problem), _) => (problem, "check `systemctl status levee-backup.timer` on the backup host".into()),
            (None, Some(problem)) if problem.starts_with(super::schedules::UNFROZEN) => {
                (problem, "on their hosts, enable levee-freeze.timer, and check `journalctl -u levee-freeze`".into())
            }
            (None, Some(problem)) => (problem, format!("`levee schedule run {name}` tries again")),
            (None, None) => continue,
        };
        let what = format!("schedule {name} did not complete: {problem}");
        let found = condition(EventKind::Snapshot, name, ConditionWord::Failed, Severity::Warning, what);
        all.push(found.doing(todo));
    }
    let rebalance = view.state.rebalance_status();
    if rebalance.state == RebalanceState::Running {
        let what = format!("a rebalance is running: {} of {} copies moved", rebalance.done, rebalance.moves);
        let found = condition(EventKind::Rebalance, "cluster", ConditionWord::Running, Severity::Info, what);
        all.push(found.doing("`levee rebalance status` shows it"));
    }
}

/// That it fills up is worth knowing; that it takes nothing new is a problem.
fn filling(view: &View<'_>) -> Option<Condition> {
    let info = fullness::info(view.state, view.observed);
    let detail = info.detail?;
    let (what, todo) = detail.rsplit_once(": ").unwrap_or((&detail, ""));
    let (word, severity) = match info.level {
        CapacityLevel::Full => (ConditionWord::Full, Severity::Error),
        _ => (ConditionWord::Filling, Severity::Info),
    };
    Some(condition(EventKind::Capacity, "cluster", word, severity, what).doing(todo))
}

/// The early warning for the trash. Disks with very thin chunks run out of slots before they run out of bytes.
fn trash_at_risk(view: &View<'_>) -> Option<Condition> {
    let count = view.state.trash().len() as u64;
    let percent = view.state.limits().warn_percent.filter(|_| count > 0)?;
    let disks = view.state.disks().filter(|(_, disk)| disk.state() == DiskState::InService);
    let rooms = disks.filter_map(|(id, disk)| Some((disk, free_space::headroom(view.state, view.observed, id, disk)?)));
    let (placed, slots) = rooms.fold((0, 0), |sum, (disk, room)| (sum.0 + disk.live(), sum.1 + room.max_copies));
    let is_filling = fullness::info(view.state, view.observed).level != CapacityLevel::Fine;
    (is_filling || placed * 100 > slots * u64::from(percent)).then(|| {
        let volumes = counted(count, "deleted volume", "deleted volumes");
        let what = format!("the trash is at risk, because disks fill up: {volumes} may be purged early");
        condition(EventKind::Capacity, "trash", ConditionWord::Filling, Severity::Info, what)
            .doing("`levee trash list` shows them, and `levee trash empty` frees their space now")
    })
}
