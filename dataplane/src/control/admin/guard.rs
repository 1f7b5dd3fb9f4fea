//! Who may use the admin endpoint: in a secured cluster only meta servers, which relay operators' requests.

use super::ask::refusal;
use axum::Extension;
use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::Next;
use axum::response::Response;
use levee_listener::limits::STRANGER_DELAY;
use levee_listener::{Connection, check_browser, check_json};
use levee_proto::api::{Principal, Problem, ProblemKind};

/// Largest body, in bytes.
const MAX_BODY: usize = 64 << 10;

/// `may_be_open`: the daemon was not given credentials. One that waits for its certificate is closed meanwhile.
pub async fn admit(
    State(may_be_open): State<bool>,
    Extension(connection): Extension<Connection>,
    request: Request,
    next: Next,
) -> Response {
    match check(may_be_open, &connection, request).await {
        Ok(request) => next.run(request).await,
        Err(problem) => refusal(problem),
    }
}

async fn check(may_be_open: bool, connection: &Connection, mut request: Request) -> Result<Request, Problem> {
    let is_meta = connection.peer().ok().flatten().is_some_and(|peer| matches!(peer.principal, Principal::Meta(_)));
    if !(is_meta || may_be_open && connection.is_open()) {
        tokio::time::sleep(STRANGER_DELAY).await;
        let detail = "the cluster is secured: ask a meta server, below /v1/nodes/ID/daemon";
        return Err(Problem::new(ProblemKind::Unauthenticated, detail));
    }
    connection.vouch();
    // Monitoring may know this host by any name.
    check_browser(&request, |_| request.uri().path() == "/metrics")?;
    check_json(&request)?;
    // The handlers' extractor insists on the type.
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    let body = connection.read_body(std::mem::take(request.body_mut()), MAX_BODY).await?;
    *request.body_mut() = body.into();
    Ok(request)
}
