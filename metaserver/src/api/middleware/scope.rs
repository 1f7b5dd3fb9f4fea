//! Confines a request to a project: that of its token, or the one that a cluster-wide caller asks for.
//!
//! Names in the request become full names before the handler sees them, so it cannot look anything up in another
//! project. In the answer they become plain again. That second step is for convenience: isolation does not rest on it.

use crate::api::extract::{self, FullPath};
use crate::api::policy::{Policy, Rule};
use crate::app::App;
use crate::error::Error;
use crate::origin::Origin;
use axum::Extension;
use axum::body::Body;
use axum::extract::{FromRequestParts, Query, Request, State};
use axum::http::header::{CONTENT_LENGTH, LOCATION};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Uri};
use axum::middleware::Next;
use axum::response::Response;
use levee_proto::api::{Problem, ProblemKind, Scope, shown_name};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

/// Replaces the cluster's own reasons, whose figures say how much other projects have.
const NO_SPACE: &str = "the cluster has too little space or too few nodes for this: ask for less or for fewer copies, \
                        or tell the cluster's operator";

/// The parameter `project`, which every operation accepts.
pub fn asked(uri: &Uri) -> Result<Option<String>, Problem> {
    #[derive(Deserialize)]
    struct Asked {
        project: Option<String>,
    }
    let query = Query::<Asked>::try_from_uri(uri);
    query.map(|query| query.0.project).map_err(|e| invalid(format!("invalid query: {}", e.body_text())))
}

/// The full name for what the caller wrote. A refusal does not depend on what exists.
pub fn full_name(scope: Scope<'_>, name: &str) -> Result<String, Problem> {
    let full = scope.full_name(name);
    if scope.covers(&full) { Ok(full) } else { Err(outside(name, scope.0.unwrap_or_default())) }
}

fn outside(name: &str, project: &str) -> Problem {
    let detail = format!("'{}' is outside of project '{project}', to which this request is confined", shown_name(name));
    Problem::new(ProblemKind::Forbidden, detail)
}

fn invalid(detail: String) -> Problem {
    Problem::new(ProblemKind::Invalid, detail)
}

pub async fn confine(
    State(app): State<Arc<App>>,
    Extension(Policy { scope: rule, .. }): Extension<Policy>,
    Extension(origin): Extension<Origin>,
    request: Request,
    next: Next,
) -> Result<Response, Error> {
    let own = origin.actor.project();
    let project = match (own, asked(request.uri())?) {
        (Some(own), Some(asked)) if asked != own => return Err(outside(&asked, own).into()),
        (Some(own), _) => own.to_string(),
        (None, Some(asked)) if rule.takes_project() => {
            app.barrier.pass().await?;
            app.replicated.read(|state| state.check_project(&asked))?;
            asked
        }
        (None, _) => return Ok(next.run(request).await),
    };
    let scope = Scope(Some(&project));
    let (mut parts, mut body) = request.into_parts();
    qualify_path(&mut parts, rule, &project).await?;
    if let Rule::Names(fields @ [_, ..]) = rule {
        let json = serde_json::from_slice(&extract::read(body).await?);
        let mut json: Value = json.map_err(|e| invalid(format!("invalid request body: {e}")))?;
        fields.iter().try_for_each(|field| qualify(&mut json, field, scope))?;
        body = json.to_string().into();
    }
    parts.extensions.insert(Origin { project: Some(project.clone()), ..origin.clone() });
    let response = next.run(Request::from_parts(parts, body)).await;
    present(response, &scope.prefix(), own.is_some()).await
}

async fn qualify_path(parts: &mut Parts, rule: Rule, project: &str) -> Result<(), Error> {
    let extract::Path(mut all) = extract::Path::<Vec<(String, String)>>::from_request_parts(parts, &()).await?;
    let Some((_, name)) = all.iter_mut().find(|(key, _)| key == "name") else { return Ok(()) };
    match rule {
        Rule::OwnProject if name != project => return Err(outside(name, project).into()),
        _ if rule.takes_project() => *name = full_name(Scope(Some(project)), name)?,
        _ => return Ok(()),
    }
    parts.extensions.insert(FullPath(all.into_iter().map(|(_, value)| value).collect()));
    Ok(())
}

/// Makes full names of the texts at `path`. Any other shape is refused, because serde also reads a struct from a list.
fn qualify(json: &mut Value, path: &str, scope: Scope<'_>) -> Result<(), Problem> {
    match (path.split_once('/').unwrap_or((path, "")), json) {
        (_, Value::Null) => Ok(()),
        (("", _), Value::String(name)) => full_name(scope, name).map(|full| *name = full),
        (("*", rest), Value::Array(items)) => items.iter_mut().try_for_each(|item| qualify(item, rest, scope)),
        ((key, rest), Value::Object(fields)) if !["", "*"].contains(&key) => {
            fields.get_mut(key).map_or(Ok(()), |field| qualify(field, rest, scope))
        }
        _ => Err(invalid("invalid request body: a name, or what contains it, has the wrong type".into())),
    }
}

/// The answer as a project sees it.
async fn present(response: Response, prefix: &str, hides_capacity: bool) -> Result<Response, Error> {
    let (mut parts, body) = response.into_parts();
    let location = parts.headers.get(LOCATION).and_then(|path| path.to_str().ok());
    if let Some(Ok(plain)) = location.map(|path| HeaderValue::try_from(path.replacen(prefix, "", 1))) {
        parts.headers.insert(LOCATION, plain);
    }
    // Handlers build their answers in memory.
    let bytes = axum::body::to_bytes(body, usize::MAX).await;
    let bytes = bytes.map_err(|e| Error::new(ProblemKind::Internal, format!("the answer cannot be read: {e}")))?;
    let Ok(mut json) = serde_json::from_slice(&bytes) else { return Ok(Response::from_parts(parts, bytes.into())) };
    rewrite(&mut json, prefix, hides_capacity);
    parts.headers.remove(CONTENT_LENGTH);
    Ok(Response::from_parts(parts, Body::from(json.to_string())))
}

fn rewrite(json: &mut Value, prefix: &str, hides_capacity: bool) {
    if hides_capacity && json["kind"] == "no-space" && json["status"].is_number() {
        // A request of several commands first says how far it came.
        let done = json["detail"].as_str().and_then(|detail| detail.split_once("; then: "));
        json["detail"] = done.map_or(NO_SPACE.into(), |(done, _)| format!("{done}; then: {NO_SPACE}")).into();
    }
    match json {
        Value::String(text) if !prefix.is_empty() && text.contains(prefix) => *text = with_plain_names(text, prefix),
        Value::Array(items) => items.iter_mut().for_each(|item| rewrite(item, prefix, hides_capacity)),
        Value::Object(fields) => fields.values_mut().for_each(|field| rewrite(field, prefix, hides_capacity)),
        _ => {}
    }
}

/// Removes the prefix where it begins a word. Paths, such as those of sockets, and URLs keep it.
fn with_plain_names(text: &str, prefix: &str) -> String {
    let is_name = |rest: &&str| !rest.starts_with([' ', '/']);
    let words = text.split_inclusive([' ', '\'', '`', '(']);
    words.map(|word| word.strip_prefix(prefix).filter(is_name).unwrap_or(word)).collect()
}
