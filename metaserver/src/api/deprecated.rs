//! Routes and response fields of release 0.1.0 that have successors.
//!
//! An old route has the handler and the documented operation of its successor, so the same role, limits and checks
//! apply. Fields are added by the member that the client called, so it does not matter which version the leader runs.

use super::middleware::trace::FORWARDED;
use super::registry::Registry;
use super::{capacity, operate, placement};
use crate::error::Error;
use axum::extract::{MatchedPath, Request, State};
use axum::http::header::CONTENT_LENGTH;
use axum::middleware::Next;
use axum::response::Response;
use axum::routing::post;
use levee_client::aliases::{Alias, EVENT_PAGE, Kind, MAINTENANCE, MEMBERS, REBALANCE, SNAPSHOT, is_own_program};
use levee_proto::api::ProblemKind;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Path and operation id of each old `POST`, and the path of the `PATCH` that succeeds it.
const ROUTES: [(&str, &str, &str); 3] = [
    ("/v1/capacity/limits", "post_capacity_limits", "/v1/capacity/limits"),
    ("/v1/placement", "post_placement", "/v1/placement"),
    ("/v1/disks/{id}/weight", "post_disks_weight", "/v1/disks/{id}"),
];

pub fn declare(registry: &mut Registry) {
    let handlers = [post(capacity::set_limits), post(placement::change), post(operate::set_disk_weight)];
    ROUTES.iter().zip(handlers).for_each(|((path, _, successor), it)| registry.add_deprecated(path, successor, it));
}

/// Where a response has objects with deprecated fields, and which fields.
type Place = (&'static str, &'static [Alias]);

/// `body` points to the response's schema.
fn place_in(body: &str) -> Option<Place> {
    Some(match body.rsplit('/').next()? {
        "SnapshotInfo" => ("", SNAPSHOT),
        "Page_SnapshotInfo" => ("items/*", SNAPSHOT),
        "CreatedSnapshots" => ("snapshots/*", SNAPSHOT),
        "EventPage" => ("", EVENT_PAGE),
        "Members" => ("", MEMBERS),
        "MaintenanceInfo" => ("", MAINTENANCE),
        "RebalanceStatus" => ("", REBALANCE),
        _ => return None,
    })
}

/// The responses that have deprecated fields, by route and method.
pub struct Fields(BTreeMap<String, BTreeMap<String, Place>>);

/// Adds the old routes and fields to the OpenAPI document.
pub fn document(document: &mut Value) -> Fields {
    for (path, id, successor) in ROUTES {
        let mut operation = document["paths"][successor]["patch"].clone();
        operation["operationId"] = id.into();
        operation["deprecated"] = true.into();
        operation["description"] = format!("Deprecated: use `PATCH {successor}`.").into();
        document["paths"][path]["post"] = operation;
    }
    let mut fields = Fields(BTreeMap::new());
    for (path, methods) in document["paths"].as_object().cloned().into_iter().flatten() {
        for (method, operation) in methods.as_object().into_iter().flatten() {
            let responses = operation["responses"].as_object().into_iter().flatten();
            for body in
                responses.filter_map(|(_, response)| reference(&response["content"]["application/json"]["schema"]))
            {
                let Some((at, aliases)) = place_in(&body) else { continue };
                fields.0.entry(path.clone()).or_default().insert(method.to_uppercase(), (at, aliases));
                for alias in aliases {
                    describe(document, &body, &format!("{at}/{}", alias.within), alias);
                }
            }
        }
    }
    fields
}

/// The JSON pointer of the schema that this one refers to.
fn reference(schema: &Value) -> Option<String> {
    schema["$ref"].as_str()?.strip_prefix('#').map(String::from)
}

/// Adds the alias to the schema of the objects at `path` in a response; `body` points to the response's schema.
fn describe(document: &mut Value, body: &str, path: &str, alias: &Alias) {
    let pointer = path.split('/').filter(|step| !step.is_empty()).fold(body.to_string(), |pointer, step| {
        let next = if step == "*" { format!("{pointer}/items") } else { format!("{pointer}/properties/{step}") };
        document.pointer(&next).and_then(reference).unwrap_or(next)
    });
    let Some(schema) = document.pointer_mut(&pointer) else { return };
    let (old, new) = (alias.old, alias.new);
    let mut property = schema["properties"][new].clone();
    let mut text = format!("Deprecated: use `{new}`.");
    if alias.kind != Kind::Renamed {
        let kind = if property["type"].is_array() { json!(["integer", "null"]) } else { json!("integer") };
        property = json!({ "type": kind, "format": "int64", "minimum": 0, "maximum": u64::MAX });
        text.push_str(" Milliseconds since 1970.");
    }
    if alias.kind == Kind::ExclusiveTime {
        text.push_str(" Absent if the request has `Accept: */*` and no `User-Agent`.");
    } else if let Some(required) = schema["required"].as_array_mut().filter(|names| !names.contains(&old.into())) {
        required.push(old.into());
    }
    property["deprecated"] = true.into();
    property["description"] = text.into();
    schema["properties"][old] = property;
}

/// Adds the deprecated fields to a response. Responses that get none are not parsed.
pub async fn add_fields(State(fields): State<Arc<Fields>>, request: Request, next: Next) -> Result<Response, Error> {
    let methods = request.extensions().get::<MatchedPath>().and_then(|route| fields.0.get(route.as_str()));
    let place = methods.and_then(|methods| methods.get(request.method().as_str()));
    let (at, aliases) = place.copied().filter(|_| !request.headers().contains_key(FORWARDED)).unwrap_or_default();
    let is_readable = |alias: &&Alias| alias.kind != Kind::ExclusiveTime || !is_own_program(request.headers());
    let aliases: Vec<&Alias> = aliases.iter().filter(is_readable).collect();
    let response = next.run(request).await;
    if aliases.is_empty() || !response.status().is_success() {
        return Ok(response);
    }
    let (mut parts, body) = response.into_parts();
    // Handlers build their responses in memory.
    let bytes = axum::body::to_bytes(body, usize::MAX).await;
    let bytes = bytes.map_err(|e| Error::new(ProblemKind::Internal, format!("the response cannot be read: {e}")))?;
    let Ok(mut json) = serde_json::from_slice(&bytes) else { return Ok(Response::from_parts(parts, bytes.into())) };
    aliases.iter().for_each(|alias| alias.add(&mut json, at));
    parts.headers.remove(CONTENT_LENGTH);
    Ok(Response::from_parts(parts, json.to_string().into()))
}
