//! Disks that gateways evict repeatedly for being slow.

use super::condition::{Doing, condition};
use super::view::View;
use levee_proto::DiskId;
use levee_proto::api::{Condition, ConditionWord, DiskState, EventKind, MAX_CONDITIONS, Severity};
use levee_proto::units::counted;
use std::collections::BTreeMap;

pub fn derive(view: &View<'_>, all: &mut Vec<Condition>) {
    let mut volumes: BTreeMap<DiskId, u64> = BTreeMap::new();
    for (_, report) in view.observed.notable(view.state, |report| !report.evicted_disks.is_empty()) {
        report.evicted_disks.iter().for_each(|disk| *volumes.entry(*disk).or_default() += 1);
    }
    all.extend(volumes.into_iter().filter_map(|(disk, volumes)| one(view, disk, volumes)).take(MAX_CONDITIONS));
}

fn one(view: &View<'_>, id: DiskId, volumes: u64) -> Option<Condition> {
    let disk = view.state.disk(id).filter(|disk| disk.state() != DiskState::Dead && view.is_up(disk.node))?;
    let (node, volumes) = (view.name(disk.node), counted(volumes, "volume", "volumes"));
    let what = format!("disk {id} of {node} is evicted repeatedly for responding too slowly, by {volumes}");
    let doing = format!(
        "its copies fall behind each time: check the disk, its host and its network, or move them away with `levee \
         disk drain {id}`"
    );
    Some(condition(EventKind::Disk, id, ConditionWord::Slow, Severity::Warning, what).doing(doing))
}
