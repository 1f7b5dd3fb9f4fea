//! Relays operators' requests to the admin endpoints of storage daemons. So roles and the audit log are in one place,
//! and no token is ever shown to a node.

use super::call::Call;
use super::extract::{self, Path};
use super::middleware::access::check_cluster_wide;
use super::middleware::audit;
use super::middleware::scope::full_name;
use super::nodes;
use crate::error::{Error, unavailable};
use crate::limits::RELAY_WAIT;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use levee_meta_state::Audit;
use levee_proto::NodeId;
use levee_proto::api::{AuditResult, Problem, ProblemKind, REQUEST_ID_HEADER};

/// What a node may answer with. It must not be able to serve a page or a script under the dashboard's origin.
const TYPES: [&str; 4] =
    ["application/json", "application/problem+json", "application/x-ndjson", "text/plain; version=0.0.4"];

pub async fn relay(call: Call, Path((id, path)): Path<(NodeId, String)>, request: Request) -> Result<Response, Error> {
    if call.http.keyring.keys().is_none() {
        return Err(Error::new(ProblemKind::NotFound, "the cluster is open: ask the node's admin endpoint directly"));
    }
    // The role was chosen by the path, so nothing in it may lead elsewhere.
    let is_plain = |part: &str| {
        !part.trim_matches('.').is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-@:".contains(&b))
    };
    if !path.split('/').all(is_plain) || request.uri().path().split('/').count() != 5 + path.split('/').count() {
        return Err(Error::new(ProblemKind::Invalid, "this is not a path of a storage daemon"));
    }
    let path = confined(&call, &path)?;
    let node = call.replicated.read(|state| state.node(id).map(|node| (node.name.clone(), node.admin_url.clone())));
    let (name, url) = node.ok_or_else(|| nodes::no_node(id))?;
    if let Some(due) = &call.origin.audit {
        audit::record(&call, Audit { request: due.request.clone(), result: AuditResult::Begun, status: None }).await?;
    }
    let (parts, body) = request.into_parts();
    let path = format!("/{path}?{}", parts.uri.query().unwrap_or_default());
    let request = call.http.node(parts.method, &name, &url, &path).body(extract::read(body).await?);
    let request = request.header(CONTENT_TYPE, TYPES[0]).header(REQUEST_ID_HEADER, &*call.origin.id);
    let unreachable = |why: &str| unavailable(&format!("node '{name}' is unreachable at {url} ({why})"));
    let answer = tokio::time::timeout(RELAY_WAIT, request.send()).await.map_err(|_| unreachable("timed out"))?;
    let answer = answer.map_err(|e| unreachable(&levee_client::reason_of(&e)))?;
    let kind = TYPES.into_iter().find(|kind| answer.headers().get(CONTENT_TYPE).is_some_and(|given| given == kind));
    let headers = [(CONTENT_TYPE, kind.unwrap_or("text/plain")), (CONTENT_SECURITY_POLICY, "sandbox")];
    Ok((answer.status(), headers, Body::from_stream(answer.bytes_stream())).into_response())
}

/// The path to ask for. A project's token may only examine its own volumes, and not by reading all their data, which
/// no limit would cover.
fn confined(call: &Call, path: &str) -> Result<String, Problem> {
    match path.split('/').collect::<Vec<_>>()[..] {
        ["v1", "volumes", name, what @ ("diff" | "data-map" | "usage" | "latency")] => {
            Ok(format!("v1/volumes/{}/{what}", full_name(call.scope(), name)?))
        }
        _ => check_cluster_wide(&call.origin.actor).map(|()| path.into()),
    }
}
