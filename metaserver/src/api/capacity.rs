//! How full the cluster is, how full it may become, and what bulk writers may take.

use super::call::Call;
use super::extract::{Answer, Body, Path};
use crate::error::Error;
use levee_leader::observed::bulk;
use levee_leader::observed::fullness::info_with_room;
use levee_proto::api::*;

fn current(call: &Call) -> CapacityInfo {
    call.observed_state(|state, observed, now| info_with_room(state, observed, now))
}

/// Get capacity, usage and limits
#[utoipa::path(get, path = "/v1/capacity", tag = "cluster", operation_id = "get_capacity",
    responses((status = 200, body = CapacityInfo)))]
pub async fn show(call: Call) -> Result<Answer<CapacityInfo>, Error> {
    call.barrier.pass().await?;
    Ok(Answer(current(&call)))
}

/// Change the overcommit and fullness limits
///
/// Existing volumes are kept, even beyond the new limits.
#[utoipa::path(patch, path = "/v1/capacity/limits", tag = "cluster", request_body = ChangeLimits,
    operation_id = "update_limits",
    responses((status = 200, body = CapacityInfo)))]
pub async fn set_limits(call: Call, Body(request): Body<ChangeLimits>) -> Result<Answer<CapacityInfo>, Error> {
    call.propose(request).await?;
    Ok(Answer(current(&call)))
}

/// Check that an import, a restore or a transfer fits
///
/// It fails with `no-space` if the write would take the space that is kept for guests. It reserves nothing.
#[utoipa::path(post, path = "/v1/capacity/check", tag = "cluster", request_body = BulkWrite,
    operation_id = "check_bulk_write",
    responses((status = 200, body = BulkWrite)))]
pub async fn check(call: Call, Body(write): Body<BulkWrite>) -> Result<Answer<BulkWrite>, Error> {
    if !(1..=MAX_COPIES).contains(&write.copies) {
        return Err(Error::new(ProblemKind::Invalid, format!("copies must be 1 to {MAX_COPIES}")));
    }
    // A project must not learn which backups others have.
    let content = write.content.as_ref().filter(|_| call.origin.actor.project().is_none());
    if !call.read_current(|state| content.is_some_and(|content| state.backups_of(content).next().is_some())).await? {
        check_fits(&call, &write)?;
    }
    Ok(Answer(write))
}

fn check_fits(call: &Call, write: &BulkWrite) -> Result<(), Problem> {
    call.observed_state(|state, observed, now| bulk::check(state, observed, write, now))
}

/// Refuses to flatten a clone if what its ancestors store, beyond what it stores itself, does not fit.
pub(super) async fn check_flatten(call: &Call, name: &str) -> Result<(), Error> {
    let found = call.read_current(|state| {
        let clone = state.volume_named(name).ok().filter(|it| it.parent.is_some() && !it.flattening)?;
        let ids = state.with_ancestors(clone.id).map(|(id, _)| id).filter(|id| *id != clone.id);
        Some((ids.collect::<Vec<_>>(), clone))
    });
    let Some((ancestors, clone)) = found.await? else { return Ok(()) };
    let write = |bytes| BulkWrite { bytes, copies: clone.copies, class: clone.class, ..BulkWrite::default() };
    if call.origin.is_repeated() || check_fits(call, &write(clone.size)).is_ok() {
        return Ok(());
    }
    let measured = call.measurement().await;
    let stored = |id| measured.volumes.get(id).map_or(0, |space| space.stored);
    let inherited = ancestors.iter().map(stored).fold(0, u64::saturating_add).min(clone.size);
    check_fits(call, &write(inherited.saturating_sub(stored(&clone.id)))).map_err(|problem| {
        Error::new(problem.kind, format!("volume '{}' cannot be flattened: {}", shown_name(name), problem.detail))
    })
}

/// Request space for the next second of an import, a restore or a transfer
///
/// A writer that is granted nothing pauses, and asks again.
#[utoipa::path(post, path = "/v1/volumes/{name}/space", tag = "volumes", request_body = SpaceRequest,
    operation_id = "request_space",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = SpaceGrant)))]
pub async fn grant(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<SpaceRequest>,
) -> Result<Answer<SpaceGrant>, Error> {
    let info = call.read_current(|state| state.volume_named(&name)).await??;
    // Grants count as used, so they are only for those who could write as much.
    let request = SpaceRequest { bytes: request.bytes.min(info.size), ..request };
    let bytes = call.observed_state(|state, observed, now| bulk::grant(state, observed, info.id, request, now));
    Ok(Answer(SpaceGrant { volume: info.id, bytes }))
}
