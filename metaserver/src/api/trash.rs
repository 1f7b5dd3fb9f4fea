//! The trash: deleted volumes that can still be brought back.

use super::call::Call;
use super::extract::{Answer, Body, Paging, Query, page, two_numbers};
use super::labels::Labelled;
use super::middleware::scope::full_name;
use super::volumes::{Measuring, change};
use crate::error::Error;
use axum::http::StatusCode;
use levee_meta_state::{InTrash, State};
use levee_proto::VolumeId;
use levee_proto::api::*;
use serde::Deserialize;
use utoipa::IntoParams;

/// Which volumes to list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Named {
    /// Only those that had this name.
    volume: Option<String>,
}

/// List the volumes in the trash, oldest first
#[utoipa::path(get, path = "/v1/trash", tag = "volumes", operation_id = "list_trash",
    params(Paging, Named, Labelled, Measuring),
    responses((status = 200, body = Page<TrashedVolume>)))]
pub async fn list(
    call: Call,
    Query(paging): Query<Paging>,
    Query(named): Query<Named>,
    Query(labelled): Query<Labelled>,
    Query(measuring): Query<Measuring>,
) -> Result<Answer<Page<TrashedVolume>>, Error> {
    let (limit, selector) = (paging.limit()?, labelled.selector()?);
    let (deleted_ms, id) = two_numbers(paging.after.as_deref())?;
    let name = named.volume.map(|name| full_name(call.scope(), &name)).transpose()?;
    call.barrier.pass().await?;
    let is_wanted = |volume: &TrashedVolume| {
        name.as_ref().is_none_or(|name| *name == volume.name) && selector.matches(&volume.labels)
    };
    let mut found: Vec<TrashedVolume> = call.replicated.read(|state| {
        state.trash_after((deleted_ms, VolumeId(id)), call.scope().0).filter(is_wanted).take(limit + 1).collect()
    });
    if measuring.space {
        let measured = call.measurement().await;
        found.iter_mut().for_each(|volume| volume.space = measured.volumes.get(&volume.id).copied());
    }
    Ok(Answer(page(found, limit, |volume| format!("{}.{}", volume.deleted_ms, volume.id))))
}

/// Bring a volume back from the trash
#[utoipa::path(post, path = "/v1/trash/undelete", tag = "volumes", operation_id = "undelete_volume",
    request_body = UndeleteVolume, responses((status = 200, body = VolumeInfo)))]
pub async fn undelete(call: Call, Body(request): Body<UndeleteVolume>) -> Result<Answer<VolumeInfo>, Error> {
    change(&call, InTrash { project: call.scope().0.map(String::from), request }).await
}

/// Delete volumes in the trash for good
#[utoipa::path(post, path = "/v1/trash/purge", tag = "volumes", operation_id = "purge_volumes",
    request_body = PurgeVolumes, responses((status = 204)))]
pub async fn purge(call: Call, Body(request): Body<PurgeVolumes>) -> Result<StatusCode, Error> {
    call.propose(InTrash { project: call.scope().0.map(String::from), request }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get how long deleted volumes are kept
#[utoipa::path(get, path = "/v1/trash/policy", tag = "volumes", operation_id = "get_trash_policy",
    responses((status = 200, body = TrashPolicy)))]
pub async fn policy(call: Call) -> Result<Answer<TrashPolicy>, Error> {
    Ok(Answer(call.read_current(State::trash_policy).await?))
}

/// Change how long deleted volumes are kept
#[utoipa::path(patch, path = "/v1/trash/policy", tag = "volumes", operation_id = "update_trash_policy",
    request_body = TrashPolicy, responses((status = 200, body = TrashPolicy)))]
pub async fn set_policy(call: Call, Body(request): Body<TrashPolicy>) -> Result<Answer<TrashPolicy>, Error> {
    call.propose(request.clone()).await?;
    Ok(Answer(request))
}
