//! Disk classes that fill up, and changes of the class or copies of volumes.

use super::condition::{Doing, condition};
use super::view::View;
use crate::observed::fullness;
use levee_proto::api::*;
use levee_proto::units::counted;

/// The subject of the conditions about changes.
const CHANGES: &str = "storage";

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    let info = fullness::info(view.state, view.observed);
    // The condition of the whole cluster covers a class that is no fuller.
    all.extend(info.classes.iter().filter(|class| class.level > info.level).filter_map(filling));

    let change_of = |id| view.state.volume(id)?.storage_change.as_ref();
    let changes = view.state.storage_changes().filter_map(|id| Some((id, change_of(id)?.paused.as_ref())));
    let (paused, running): (Vec<_>, Vec<_>) = changes.partition(|(_, why)| why.is_some());
    let count = |changes: &[_]| counted(changes.len() as u64, "volume", "volumes");
    if let Some((id, Some(why))) = paused.first() {
        let name = view.state.public_name(*id).name;
        let what = format!("the change of class or copies is paused for {}; volume {name}: {why}", count(&paused));
        let found = condition(EventKind::Rebalance, CHANGES, ConditionWord::NoPlace, Severity::Warning, what);
        all.push(found.doing(format!(
            "add disks, free space or start nodes, and it resumes; or run `levee volume set {name} --class any`, or \
             lower its --copies"
        )));
    }
    if let Some((id, _)) = running.first() {
        let name = view.state.public_name(*id).name;
        let what = format!("the class or copies of {} are changing", count(&running));
        let found = condition(EventKind::Rebalance, CHANGES, ConditionWord::Running, Severity::Info, what);
        all.push(found.doing(format!("repairs and rebalances go first; `levee volume show {name}` has the progress")));
    }
}

fn filling(class: &ClassCapacity) -> Option<Condition> {
    let (what, todo) = class.detail.as_ref()?.rsplit_once(": ")?;
    let (word, severity) = match class.level {
        CapacityLevel::Full => (ConditionWord::Full, Severity::Error),
        _ => (ConditionWord::Filling, Severity::Info),
    };
    Some(condition(EventKind::Capacity, class.class.name(), word, severity, what).doing(todo))
}
