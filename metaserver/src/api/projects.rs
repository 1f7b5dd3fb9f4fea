//! Projects, their quotas and their usage.

use super::call::Call;
use super::extract::{Answer, Body, Created, Paging, Path, Query, page};
use crate::clock::now_ms;
use crate::error::Error;
use axum::http::StatusCode;
use levee_meta_state::{DeleteProject, SetQuotas};
use levee_proto::api::*;
use serde::Deserialize;
use utoipa::IntoParams;

fn one(call: &Call, name: &str) -> Result<ProjectInfo, Problem> {
    call.replicated.read(|state| state.project_named(name, now_ms()))
}

/// Create a project
#[utoipa::path(post, path = "/v1/projects", tag = "projects", operation_id = "create_project",
    request_body = CreateProject, responses((status = 201, body = ProjectInfo)))]
pub async fn create(call: Call, Body(request): Body<CreateProject>) -> Result<Created<ProjectInfo>, Error> {
    let name = request.name.clone();
    call.propose(request).await?;
    Ok(Created(format!("/v1/projects/{name}"), one(&call, &name)?))
}

/// Which projects to list.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Selection {
    /// Include deleted projects, for their usage.
    #[serde(default)]
    #[param(required = false)]
    deleted: bool,
}

/// List projects with their quotas and usage, by name
#[utoipa::path(get, path = "/v1/projects", tag = "projects", operation_id = "list_projects", params(Paging, Selection),
    responses((status = 200, body = Page<ProjectInfo>)))]
pub async fn list(
    call: Call,
    Query(paging): Query<Paging>,
    Query(selection): Query<Selection>,
) -> Result<Answer<Page<ProjectInfo>>, Error> {
    let (limit, after) = (paging.limit()?, paging.after.as_deref().unwrap_or_default());
    call.barrier.pass().await?;
    let projects = call.replicated.read(|state| {
        let all = state.projects_in(call.scope(), after, now_ms());
        all.filter(|project| selection.deleted || !project.deleted).take(limit + 1).collect()
    });
    Ok(Answer(page(projects, limit, |project| project.name.clone())))
}

/// Get a project
#[utoipa::path(get, path = "/v1/projects/{name}", tag = "projects", operation_id = "get_project",
    params(("name" = String, Path, description = "The project")), responses((status = 200, body = ProjectInfo)))]
pub async fn show(call: Call, Path(name): Path<String>) -> Result<Answer<ProjectInfo>, Error> {
    call.barrier.pass().await?;
    Ok(Answer(one(&call, &name)?))
}

/// Change the quotas of a project
#[utoipa::path(patch, path = "/v1/projects/{name}", tag = "projects", operation_id = "update_project",
    request_body = UpdateProject,
    params(("name" = String, Path, description = "The project")), responses((status = 200, body = ProjectInfo)))]
pub async fn update(
    call: Call,
    Path(name): Path<String>,
    Body(request): Body<UpdateProject>,
) -> Result<Answer<ProjectInfo>, Error> {
    call.propose(SetQuotas { name: name.clone(), request }).await?;
    Ok(Answer(one(&call, &name)?))
}

/// Delete a project that has no volumes, with its tokens and schedules
#[utoipa::path(delete, path = "/v1/projects/{name}", tag = "projects", operation_id = "delete_project",
    params(("name" = String, Path, description = "The project")), responses((status = 204)))]
pub async fn delete(call: Call, Path(name): Path<String>) -> Result<StatusCode, Error> {
    call.propose(DeleteProject { name }).await?;
    Ok(StatusCode::NO_CONTENT)
}
