//! Holds each request against its caller's role, and sees to it that every attempt at a change is in the audit log.

use super::access::check_cluster_wide;
use super::forward::Forwarded;
use crate::api::call::Call;
use crate::api::extract::{self, Answer, Body, Paging, Query, page};
use crate::api::policy::{Policy, Traffic};
use crate::app::App;
use crate::error::{Error, unavailable};
use crate::limits::{AUDIT_WAIT, FORWARD_WAIT};
use crate::origin::{AuditDue, Origin};
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use levee_meta_state::Audit;
use levee_meta_state::limits::MAX_AUDIT_TEXT;
use levee_proto::api::{AuditRecord, AuditResult, AuditedRequest, Page, Role};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Where other members hand records to the leader.
pub const RECORD: &str = "/raft/audit";

pub async fn authorize_and_record(
    State(app): State<Arc<App>>,
    Extension(Policy { caller, scope, traffic, .. }): Extension<Policy>,
    Extension(origin): Extension<Origin>,
    request: Request,
    next: Next,
) -> Result<Response, Error> {
    let in_scope = if scope.is_open() { Ok(()) } else { check_cluster_wide(&origin.actor) };
    let allowed = in_scope.and_then(|()| caller.check(&origin.actor));
    let is_step = allowed.is_ok() && matches!(traffic, Traffic::Steps | Traffic::Routine);
    let is_change = !request.method().is_safe() && !is_step && caller.role() > Some(Role::Viewer);
    if !is_change || !app.replicated.read(|state| state.is_secured()) {
        allowed?;
        return Ok(next.run(request).await);
    }
    let (mut parts, body) = request.into_parts();
    let body = extract::read(body).await?;
    let due = Arc::new(AuditDue { request: describe(&origin, &parts, &body), is_recorded: false.into() });
    parts.extensions.insert(Origin { audit: Some(due.clone()), ..origin });
    // A task of its own, so that a caller cannot avoid the record by hanging up.
    let handled = tokio::spawn(async move {
        let response = match allowed {
            Ok(()) => next.run(Request::from_parts(parts, body.into())).await,
            Err(denied) => Error::from(denied).into_response(),
        };
        if response.extensions().get::<Forwarded>().is_none() {
            conclude(&app, &due, traffic, response.status()).await;
        }
        response
    });
    Ok(handled.await.map_err(|_| unavailable("this member is stopping"))?)
}

fn describe(origin: &Origin, parts: &Parts, body: &[u8]) -> AuditedRequest {
    let short = |text: &str| {
        text.char_indices().take_while(|(at, c)| at + c.len_utf8() <= MAX_AUDIT_TEXT).map(|(_, c)| c).collect()
    };
    // Written again without white space, which could push what matters out of the record.
    let body = serde_json::from_slice(body).map(|json| without_secret(json).to_string()).unwrap_or_default();
    AuditedRequest {
        who: short(&origin.actor.name()),
        from: origin.client.to_string(),
        request_id: origin.id.to_string(),
        method: short(parts.method.as_str()),
        path: short(parts.uri.path_and_query().map_or("/", |path| path.as_str())),
        body: short(&body),
    }
}

fn without_secret(mut body: serde_json::Value) -> serde_json::Value {
    if let Some(secret) = body.get_mut("secret") {
        *secret = "(secret)".into();
    }
    body
}

async fn conclude(app: &App, due: &AuditDue, traffic: Traffic, status: StatusCode) {
    let AuditedRequest { who, from, request_id, method, path, .. } = &due.request;
    tracing::info!("request {request_id} from {from}: {who:?} asked for {method} {path:?}: {}", status.as_u16());
    let (result, status) = match status {
        StatusCode::FORBIDDEN => (AuditResult::Denied, Some(status.as_u16())),
        _ if !status.is_success() => (AuditResult::Failed, Some(status.as_u16())),
        _ if due.is_recorded.load(Ordering::Relaxed) || traffic == Traffic::Renewals => return,
        _ => (AuditResult::Done, None),
    };
    let recorded = record(app, Audit { request: due.request.clone(), result, status });
    if !matches!(tokio::time::timeout(AUDIT_WAIT, recorded).await, Ok(Ok(()))) {
        tracing::warn!("request {request_id} may be missing from the audit log: the meta servers have no leader");
    }
}

/// Commits a record, on whichever member leads.
pub async fn record(app: &App, audit: Audit) -> Result<(), Error> {
    let Some(leader) = app.leader().filter(|id| *id != app.id).and_then(|id| app.directory().url(id, None)) else {
        return Ok(app.proposer.propose(&Origin::default(), audit).await?);
    };
    app.http.meta(Method::POST, &leader, RECORD).timeout(FORWARD_WAIT).json(&audit).send().await?.error_for_status()?;
    Ok(())
}

pub async fn accept(call: Call, Body(audit): Body<Audit>) -> Result<(), Error> {
    Ok(call.propose(audit).await?)
}

/// List the audit log, the oldest record first
#[utoipa::path(get, path = "/v1/audit", tag = "security", params(Paging), operation_id = "list_audit_records",
    responses((status = 200, body = Page<AuditRecord>)))]
pub async fn list(call: Call, Query(paging): Query<Paging>) -> Result<Answer<Page<AuditRecord>>, Error> {
    let (limit, after) = (paging.limit()?, paging.after_number()?);
    let records = call.read_current(|state| state.audit_after(after, limit + 1)).await?;
    Ok(Answer(page(records, limit, |record| record.seq.to_string())))
}
