//! Snapshots: taking them, waiting for them, and going back to them.

use super::call::Call;
use super::extract::{Answer, Body, Created, Paging, Path, Query, page, two_numbers};
use super::labels::Labelled;
use super::middleware::scope::full_name;
use super::volumes::change;
use crate::clock::now_ms;
use crate::error::Error;
use crate::limits::{DEFAULT_PAGE, OPEN_LOOK, OPEN_WAIT, SNAPSHOT_WAIT};
use axum::http::StatusCode;
use levee_meta_state::{AttachRepair, BeginSnapshots, DeleteSnapshot, OnSnapshot, State};
use levee_proto::api::*;
use levee_proto::{Version, VolumeId};
use serde::Deserialize;
use std::time::Duration;
use utoipa::IntoParams;

/// How long the caller is willing to wait for the gateways.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Waiting {
    /// Maximum time in milliseconds to wait until the snapshots are complete, up to 30000; 5000 if absent.
    wait_ms: Option<u64>,
}

/// Take snapshots of one or several volumes
///
/// A snapshot holds every write acknowledged before the request. It can be cloned or rolled back to once it is complete
/// on a quorum of copies. Snapshots of several volumes are crash-consistent with each other; if their gateways cannot
/// agree on a point in time within a second, none is taken.
#[utoipa::path(post, path = "/v1/snapshots", tag = "snapshots", params(Waiting), request_body = CreateSnapshots,
    operation_id = "create_snapshots",
    responses(
        (status = 201, body = CreatedSnapshots),
        (status = 202, body = CreatedSnapshots, description = "Some are not complete yet")
    ))]
pub async fn create(
    call: Call,
    Query(query): Query<Waiting>,
    Body(request): Body<CreateSnapshots>,
) -> Result<(StatusCode, Created<CreatedSnapshots>), Error> {
    let names = request.snapshots.clone();
    let first = request.snapshots.first().map(ToString::to_string).unwrap_or_default();
    call.check_room(|| format!("snapshot {} cannot be taken", shown_name(&first)))?;
    if names.len() > 1 && !call.origin.is_repeated() {
        open_unused(&call, &names).await;
    }
    let begun = call.propose(BeginSnapshots { request, created_ms: now_ms() }).await?;
    let wait = query.wait_ms.map_or(SNAPSHOT_WAIT, |ms| Duration::from_millis(ms.min(MAX_WAIT_MS)));
    // Whether they are done or the time is over: the look below is the truth of that moment.
    let _ = tokio::time::timeout(wait, complete(&call, &begun)).await;
    let found: Result<Vec<SnapshotInfo>, Problem> =
        call.replicated.read(|state| names.iter().map(|name| state.snapshot_named(name)).collect());
    let snapshots = if names.len() > 1 { found.map_err(|_| given_up(&names))? } else { found? };
    let pending = snapshots.iter().any(|s| s.state == SnapshotState::Pending);
    let status = if pending { StatusCode::ACCEPTED } else { StatusCode::CREATED };
    let path = names.first().map(|first| format!("/v1/volumes/{}/snapshots/{}", first.volume, first.snapshot));
    Ok((status, Created(path.unwrap_or_default(), CreatedSnapshots { snapshots })))
}

fn given_up(names: &[SnapshotName]) -> Problem {
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    let why = "a gateway was replaced just then, or could not be reached for a second";
    let detail = format!(
        "snapshots {} could not be taken at one point in time, so none was taken: {why}; try again",
        names.join(", ")
    );
    Problem::new(ProblemKind::Conflict, detail)
}

/// Has volumes opened that are not, before answers to writes of others wait for that. Those that cannot be are left to
/// the gateways' patience.
async fn open_unused(call: &Call, names: &[SnapshotName]) {
    let unused: Vec<VolumeId> = call.replicated.read(|state| {
        let volumes = names.iter().filter_map(|name| state.volume_named(&name.volume).ok());
        volumes.filter(|v| v.chunks > 0 && !state.is_attached(v.id)).map(|v| v.id).collect()
    });
    for volume in &unused {
        let node = call.observed_state(|state, observed, now| state.repairer(&observed.best(state, now)));
        let Some(node) = node else { return };
        // Refused if somebody has attached it meanwhile.
        let _ = call.propose(AttachRepair { volume: *volume, node }).await;
    }
    let is_open = |id: &VolumeId| {
        let state = call.observed_state(|state, observed, _| observed.report(state, *id).map(|r| r.state));
        state == Some(ServeState::Serving)
    };
    let opened = async {
        while !unused.iter().all(is_open) {
            tokio::time::sleep(OPEN_LOOK).await;
        }
    };
    let _ = tokio::time::timeout(OPEN_WAIT, opened).await;
}

/// Returns once none of them is pending any more, the leader is another, or the member stops.
async fn complete(call: &Call, begun: &[SnapshotInfo]) {
    let mut moves = call.replicated.moves();
    let name = |s: &SnapshotInfo| SnapshotName { volume: s.volume.clone(), snapshot: s.name.clone() };
    let names: Vec<SnapshotName> = begun.iter().map(name).collect();
    let is_pending = |state: &State, name| state.snapshot_named(name).is_ok_and(|s| s.state == SnapshotState::Pending);
    let done = async {
        while call.replicated.read(|state| names.iter().any(|name| is_pending(state, name))) {
            if moves.changed().await.is_err() {
                return;
            }
        }
    };
    call.while_leading(done).await;
}

/// Which snapshots.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Listing {
    /// Those of this volume; of all volumes if absent.
    volume: Option<String>,
    /// `next` of the previous page; absent for the first one.
    after: Option<String>,
    /// Maximum number of items, 1 to 1000.
    limit: Option<usize>,
}

impl Listing {
    fn position(&self) -> Result<(VolumeId, Version), Error> {
        two_numbers(self.after.as_deref()).map(|(volume, version)| (VolumeId(volume), Version(version)))
    }
}

/// List snapshots, grouped by volume, oldest first
#[utoipa::path(get, path = "/v1/snapshots", tag = "snapshots", params(Listing, Labelled),
    operation_id = "list_snapshots",
    responses((status = 200, body = Page<SnapshotInfo>)))]
pub async fn list(
    call: Call,
    Query(query): Query<Listing>,
    Query(labelled): Query<Labelled>,
) -> Result<Answer<Page<SnapshotInfo>>, Error> {
    let limit = query.limit.unwrap_or(DEFAULT_PAGE).min(MAX_PAGE);
    if limit == 0 {
        return Err(Error::new(ProblemKind::Invalid, "limit must be at least 1"));
    }
    let (after, selector) = (query.position()?, labelled.selector()?);
    let volume = query.volume.map(|name| full_name(call.scope(), &name)).transpose()?;
    let found =
        call.read_current(|state| state.snapshots_in(call.scope(), volume.as_deref(), after, limit + 1)).await??;
    let Page { items, next } = page(found, limit, |(id, s)| format!("{id}.{}", s.version));
    let items = items.into_iter().map(|(_, s)| s).filter(|s| selector.matches(&s.labels)).collect();
    Ok(Answer(Page { items, next }))
}

/// The path parameters of a snapshot.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct InPath {
    /// The volume
    name: String,
    /// The snapshot
    snapshot: String,
}

impl From<InPath> for SnapshotName {
    fn from(InPath { name, snapshot }: InPath) -> SnapshotName {
        SnapshotName { volume: name, snapshot }
    }
}

/// Get a snapshot
#[utoipa::path(get, path = "/v1/volumes/{name}/snapshots/{snapshot}", tag = "snapshots",
    operation_id = "get_snapshot", params(InPath),
    responses((status = 200, body = SnapshotInfo)))]
pub async fn show(call: Call, Path(path): Path<InPath>) -> Result<Answer<SnapshotInfo>, Error> {
    Ok(Answer(call.read_current(|state| state.snapshot_named(&path.into())).await??))
}

/// List the snapshots of a volume, oldest first
#[utoipa::path(get, path = "/v1/volumes/{name}/snapshots", tag = "snapshots", operation_id = "list_volume_snapshots",
    params(("name" = String, Path, description = "The volume"), Paging, Labelled),
    responses((status = 200, body = Page<SnapshotInfo>)))]
pub async fn list_of_volume(
    call: Call,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
    labelled: Query<Labelled>,
) -> Result<Answer<Page<SnapshotInfo>>, Error> {
    let limit = Some(paging.limit()?);
    list(call, Query(Listing { volume: Some(name), after: paging.after, limit }), labelled).await
}

/// Change the labels or the deletion protection of a snapshot
#[utoipa::path(patch, path = "/v1/volumes/{name}/snapshots/{snapshot}", tag = "snapshots",
    operation_id = "update_snapshot", request_body = UpdateVolume, params(InPath),
    responses((status = 200, body = SnapshotInfo)))]
pub async fn update(
    call: Call,
    Path(path): Path<InPath>,
    Body(request): Body<UpdateVolume>,
) -> Result<Answer<SnapshotInfo>, Error> {
    one(call.propose(OnSnapshot { name: path.into(), request }).await?)
}

/// Rename a snapshot that is not attached
#[utoipa::path(post, path = "/v1/volumes/{name}/snapshots/{snapshot}/rename", tag = "snapshots",
    operation_id = "rename_snapshot", request_body = Rename, params(InPath),
    responses((status = 200, body = SnapshotInfo)))]
pub async fn rename(
    call: Call,
    Path(path): Path<InPath>,
    Body(request): Body<Rename>,
) -> Result<Answer<SnapshotInfo>, Error> {
    one(call.propose(OnSnapshot { name: path.into(), request }).await?)
}

/// Delete a snapshot; while it has clones, it stays in the state `deleting`
#[utoipa::path(delete, path = "/v1/volumes/{name}/snapshots/{snapshot}", tag = "snapshots",
    operation_id = "delete_snapshot", params(InPath),
    responses((status = 200, body = SnapshotInfo, description = "The deleted snapshot")))]
pub async fn delete(call: Call, Path(path): Path<InPath>) -> Result<Answer<SnapshotInfo>, Error> {
    let SnapshotName { volume, snapshot } = path.into();
    let is_image = |state: &State| state.volume_named(&volume).is_ok_and(|volume| volume.image);
    if snapshot == IMAGE_SNAPSHOT && call.replicated.read(is_image) {
        let why = format!("'{volume}' is an image, and is deleted as a whole: `levee image delete {volume}`");
        return Err(Error::new(ProblemKind::Conflict, why));
    }
    let deleted = call.propose(DeleteSnapshot(SnapshotName { volume, snapshot })).await?;
    one(deleted)
}

pub(super) fn one(deleted: Vec<SnapshotInfo>) -> Result<Answer<SnapshotInfo>, Error> {
    let none = || Error::new(ProblemKind::Internal, "an answer without the snapshot: please report this");
    deleted.into_iter().next().map(Answer).ok_or_else(none)
}

/// Roll a detached volume back to a snapshot
#[utoipa::path(post, path = "/v1/volumes/{name}/rollback", tag = "snapshots", request_body = Rollback,
    operation_id = "roll_back_volume",
    params(("name" = String, Path, description = "The volume")), responses((status = 200, body = VolumeInfo)))]
pub async fn rollback(
    call: Call,
    Path(volume): Path<String>,
    Body(Rollback { snapshot }): Body<Rollback>,
) -> Result<Answer<VolumeInfo>, Error> {
    if !call.origin.is_repeated() {
        call.barrier.pass().await?;
        let name = SnapshotName { volume: volume.clone(), snapshot: snapshot.clone() };
        call.replicated.read(|state| state.snapshot_named(&name).map(drop))?;
    }
    change(&call, levee_meta_state::Rollback(SnapshotName { volume, snapshot })).await
}

/// Check whether a volume could be rolled back to a snapshot, once it is detached
///
/// An error is the one that the rollback would have. Nothing is changed.
#[utoipa::path(get, path = "/v1/volumes/{name}/snapshots/{snapshot}/rollback-check", tag = "snapshots",
    operation_id = "check_rollback", params(InPath),
    responses((status = 204)))]
pub async fn check_rollback(call: Call, Path(path): Path<InPath>) -> Result<StatusCode, Error> {
    call.read_current(|state| state.check_rollback(&path.into())).await??;
    Ok(StatusCode::NO_CONTENT)
}
