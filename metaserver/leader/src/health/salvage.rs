//! The checks of a salvage that depend on what nodes report.

use super::view::View;
use levee_meta_state::Salvage;
use levee_proto::api::{Problem, ProblemKind, SalvagePlan, SalvageVolume};
use levee_proto::{DiskId, VolumeId};
use std::collections::BTreeSet;

/// What salvaging the volume would give up, or why it is refused.
pub fn plan(view: &View<'_>, name: &str) -> Result<SalvagePlan, Problem> {
    let damaged = damaged_ancestors(view, name)?;
    let plan = view.state.salvage_plan(name, &damaged)?;
    let volumes = view.state.salvaged_with(name, &damaged)?.into_iter().filter_map(|id| view.state.volume(id));
    let mut disks = BTreeSet::<DiskId>::new();
    for chunk in volumes.flat_map(|volume| volume.chunks.values()) {
        disks.extend(chunk.places().map(|(_, place)| place.disk));
        let retired = view.state.retired_of(chunk).filter(|(_, retired)| retired.fragment.is_none());
        disks.extend(retired.map(|(_, retired)| retired.place.disk));
    }
    disks.into_iter().try_for_each(|disk| check_disk(view, name, disk))?;
    Ok(plan)
}

/// The command for a confirmed plan.
pub fn command(view: &View<'_>, name: String, request: SalvageVolume) -> Result<Salvage, Problem> {
    plan(view, &name)?;
    let (damaged, alive) = (damaged_ancestors(view, &name)?, view.observed.best(view.state, view.now));
    Ok(Salvage { name, request, damaged, alive })
}

fn damaged_ancestors(view: &View<'_>, name: &str) -> Result<BTreeSet<VolumeId>, Problem> {
    let damage = view.observed.damage(view.state, view.now);
    let ancestors = view.state.with_ancestors(view.state.volume_named(name)?.id).skip(1).map(|(id, _)| id);
    Ok(ancestors.filter(|id| damage.get(id).is_some_and(|damage| damage.is_blocking)).collect())
}

/// The disk of a member or a retired copy must either work and be in use, or be dead and not work.
fn check_disk(view: &View<'_>, name: &str, id: DiskId) -> Result<(), Problem> {
    let Some(disk) = view.state.disk(id) else { return Ok(()) };
    let (node, is_up) = (view.name(disk.node), view.is_up(disk.node));
    let is_known = view.is_down(disk.node) || view.observed.is_heard(disk.node);
    if !is_known || (is_up && !view.observed.has_reported(disk.node)) {
        return Err(Problem::new(ProblemKind::Unavailable, format!("node '{node}' has not reported yet: try again")));
    }
    match (disk.death.is_some(), is_up && view.observed.disk_works(disk.node, id)) {
        (false, false) => Err(view.state.only_unreachable(name, id, disk.node)),
        (true, true) => Err(Problem::new(
            ProblemKind::Conflict,
            format!(
                "volume '{name}' has copies on disk {id}, which was declared dead but works again: put it back in \
                 service with `levee disk undrain {id}`, or stop node '{node}' to give it up"
            ),
        )),
        (true, false) | (false, true) => Ok(()),
    }
}
