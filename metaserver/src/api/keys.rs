//! The keys of projects. No route for users returns a key, wrapped or not.

use super::call::Call;
use super::extract::{Answer, Body, Created, Paging, Path, Query, page};
use crate::error::Error;
use crate::leader::data_keys;
use crate::members::keys::{Purpose, confirm};
use axum::http::StatusCode;
use levee_meta_state::{ChangeKey, KeyChange, ProviderKey, State};
use levee_proto::api::*;
use serde::Deserialize;
use utoipa::IntoParams;

/// Gives the project of a new volume a key, if the volume asks for encryption and is the first to do so.
pub async fn prepare(call: &Call, volume: &str, options: &VolumeOptions) -> Result<(), Error> {
    let project = owner_of(volume);
    let is_ready = || !options.encrypt || call.replicated.read(|state| state.project_keys().contains_key(project));
    if is_ready() {
        return Ok(());
    }
    let created = async {
        let key = generate(call, project, None, Purpose::FirstKey).await?;
        Ok(data_keys::commit(call, project, KeyChange::Create(key)).await?)
    };
    // Another request may have been faster.
    created.await.or_else(|error| if is_ready() { Ok(()) } else { Err(error) })
}

/// A new key that the voters have confirmed.
async fn generate(call: &Call, project: &str, provider: Option<&str>, purpose: Purpose) -> Result<ProviderKey, Error> {
    call.read_current(|state| state.check_project(project)).await??;
    let names = call.keys.providers.names();
    let Some(first) = names.first() else {
        let detail = "encryption needs a key provider: set key-provider in the configuration of all meta servers";
        return Err(Error::new(ProblemKind::Conflict, detail));
    };
    let provider = provider.unwrap_or(first);
    if !names.contains(&provider) {
        let detail = format!("there is no key provider '{}': use {}", shown_name(provider), names.join(" or "));
        return Err(Error::new(ProblemKind::NotFound, detail));
    }
    let cluster = call.replicated.read(State::cluster);
    let cluster =
        cluster.ok_or_else(|| Error::new(ProblemKind::Unavailable, "the cluster has no id yet: try again"))?;
    let key = call.keys.providers.generate(provider, cluster, project).await.map_err(|e| {
        Error::new(ProblemKind::Conflict, format!("key provider '{provider}' cannot protect a new key: {e:#}"))
    })?;
    confirm(call, project, &key, purpose).await.map_err(|(member, why)| {
        let mut why = why.describe(member);
        tracing::warn!("a new key of project {project} is refused: {why}");
        // A project's users must not learn how the meta servers are configured.
        if call.origin.actor.project().is_some() {
            why = "one of them has not: tell the cluster's operator".into();
        }
        Error::new(ProblemKind::Conflict, format!("the meta servers must confirm a new key, but {why}"))
    })?;
    Ok(key)
}

fn infos(call: &Call) -> impl Iterator<Item = KeyInfo> {
    let mut failing = call.keys.report().failing;
    failing.extend(call.keys.failing_members().values().flat_map(|report| report.failing.iter().cloned()));
    let complete = move |info: KeyInfo| KeyInfo { provider_failing: failing.contains(&info.project), ..info };
    call.replicated.read(State::key_infos).into_iter().map(complete)
}

fn info(call: &Call, project: &str) -> Result<KeyInfo, Error> {
    call.replicated.read(|state| state.project_key(project).map(drop))?;
    let deleted = || Error::new(ProblemKind::NotFound, format!("the key of project '{project}' was just deleted"));
    infos(call).find(|info| info.project == project).ok_or_else(deleted)
}

async fn change(call: &Call, project: &str, change: KeyChange) -> Result<KeyInfo, Error> {
    call.propose(ChangeKey { project: project.into(), change }).await?;
    info(call, project)
}

/// List the keys of projects
#[utoipa::path(get, path = "/v1/keys", tag = "security", operation_id = "list_keys", params(Paging),
    responses((status = 200, body = Page<KeyInfo>)))]
pub async fn list(call: Call, Query(paging): Query<Paging>) -> Result<Answer<Page<KeyInfo>>, Error> {
    call.barrier.pass().await?;
    let visible = infos(&call).filter(|info| call.scope().covers(&format!("{}:", info.project)));
    let keys = visible.filter(|info| Some(&info.project) > paging.after.as_ref()).collect();
    Ok(Answer(page(keys, paging.limit()?, |info| info.project.clone())))
}

/// Get the state of a project's key
#[utoipa::path(get, path = "/v1/projects/{name}/key", tag = "security", operation_id = "get_key",
    params(("name" = String, Path, description = "The project")), responses((status = 200, body = KeyInfo)))]
pub async fn show(call: Call, Path(name): Path<String>) -> Result<Answer<KeyInfo>, Error> {
    call.barrier.pass().await?;
    info(&call, &name).map(Answer)
}

/// Create a project's key
///
/// The project's first encrypted volume does the same with the default provider.
#[utoipa::path(post, path = "/v1/projects/{name}/key", tag = "security", operation_id = "create_key",
    request_body = NewKey, params(("name" = String, Path, description = "The project")),
    responses((status = 201, body = KeyInfo)))]
pub async fn create(call: Call, Path(name): Path<String>, Body(new): Body<NewKey>) -> Result<Created<KeyInfo>, Error> {
    let key = generate(&call, &name, new.provider.as_deref(), Purpose::FirstKey).await?;
    Ok(Created(format!("/v1/projects/{name}/key"), change(&call, &name, KeyChange::Create(key)).await?))
}

/// Choose whether all new volumes of a project are encrypted
#[utoipa::path(patch, path = "/v1/projects/{name}/key", tag = "security", operation_id = "update_key",
    request_body = UpdateKey, params(("name" = String, Path, description = "The project")),
    responses((status = 200, body = KeyInfo)))]
pub async fn update(call: Call, Path(name): Path<String>, Body(to): Body<UpdateKey>) -> Result<Answer<KeyInfo>, Error> {
    change(&call, &name, KeyChange::EncryptByDefault(to.encrypt_by_default)).await.map(Answer)
}

/// Replace a project's key
///
/// Every voter must confirm that it can unwrap the new key. The keys of the volumes are wrapped again in the
/// background; `rotating` is false when that is done.
#[utoipa::path(post, path = "/v1/projects/{name}/key/rotate", tag = "security", operation_id = "rotate_key",
    request_body = NewKey, params(("name" = String, Path, description = "The project")),
    responses((status = 200, body = KeyInfo)))]
pub async fn rotate(call: Call, Path(name): Path<String>, Body(new): Body<NewKey>) -> Result<Answer<KeyInfo>, Error> {
    let old = call.read_current(|state| state.project_key(&name).cloned()).await??.current;
    // Without the old key, the rotation could not end.
    call.keys.get(&name, &old).await?;
    let key = generate(&call, &name, Some(new.provider.as_ref().unwrap_or(&old.provider)), Purpose::Rotation).await?;
    change(&call, &name, KeyChange::Rotate(key)).await.map(Answer)
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Consent {
    /// Delete the key even if volumes need it. Their data can never be read again.
    destroy_data: Option<bool>,
}

/// Delete a project's key, which destroys the data of its encrypted volumes
#[utoipa::path(delete, path = "/v1/projects/{name}/key", tag = "security", operation_id = "delete_key",
    params(("name" = String, Path, description = "The project"), Consent), responses((status = 204)))]
pub async fn delete(
    call: Call,
    Path(project): Path<String>,
    Query(given): Query<Consent>,
) -> Result<StatusCode, Error> {
    let change = KeyChange::Delete { destroy_data: given.destroy_data == Some(true) };
    call.propose(ChangeKey { project, change }).await?;
    Ok(StatusCode::NO_CONTENT)
}
