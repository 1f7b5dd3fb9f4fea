//! Names every request, logs it, and counts it.
//!
//! The name comes from the client if it brings a usable one, goes on to the leader, and is in the answer, so that one
//! word finds a request in the logs of every process that touched it.

use super::access::Need;
use crate::api::policy::{Policy, Traffic};
use crate::app::App;
use crate::origin::Origin;
use axum::Extension;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method};
use axum::middleware::Next;
use axum::response::Response;
use levee_listener::Connection;
use levee_proto::api::{REQUEST_ID_HEADER, is_valid_request_id};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Instant;
use uuid::Uuid;

/// Marks a request that came from another member; its value is the client's address.
pub const FORWARDED: &str = "levee-forwarded";
/// Names the caller of such a request.
pub const ACTOR: &str = "levee-actor";
/// Longest path in a log line.
const SHOWN_PATH: usize = 200;

pub async fn name_and_log(Extension(policy): Extension<Policy>, mut request: Request, next: Next) -> Response {
    // Members send each other thousands of requests a second.
    if policy.caller == Need::Member {
        return next.run(request).await;
    }
    let id = asked_id(request.headers()).unwrap_or_else(new_id);
    let header = HeaderValue::from_str(&id).unwrap_or(HeaderValue::from_static("none"));
    request.headers_mut().insert(REQUEST_ID_HEADER, header.clone());
    let client = request.extensions().get().map_or(Ipv4Addr::UNSPECIFIED.into(), Connection::address);
    request.extensions_mut().insert(Origin { id: id.as_str().into(), client, ..Origin::default() });
    let (method, path) = (request.method().clone(), request.uri().path().to_string());
    let began = Instant::now();
    let mut response = next.run(request).await;
    response.headers_mut().insert(REQUEST_ID_HEADER, header);
    log(&id, client, &method, &path, policy.traffic, response.status().as_u16(), began);
    response
}

fn asked_id(headers: &HeaderMap) -> Option<String> {
    let text = headers.get(REQUEST_ID_HEADER)?.to_str().ok()?;
    is_valid_request_id(text).then(|| text.to_string())
}

fn new_id() -> String {
    Uuid::new_v4().simple().to_string()
}

/// Changes are worth a line; heartbeats come every second from every daemon and are none.
fn log(id: &str, client: IpAddr, method: &Method, path: &str, traffic: Traffic, status: u16, began: Instant) {
    let ms = began.elapsed().as_millis();
    let shown: String = path.chars().take(SHOWN_PATH).flat_map(char::escape_default).collect();
    let changes = matches!(*method, Method::POST | Method::PUT | Method::PATCH | Method::DELETE);
    let is_quiet = traffic == Traffic::Polls || (traffic == Traffic::Routine && status < 400);
    // Strangers get these two, and must not be able to fill the log.
    if changes && !matches!(status, 401 | 404) && !is_quiet {
        tracing::info!("request {id} from {client}: {method} {shown}: {status} in {ms} ms");
    } else {
        tracing::debug!("request {id} from {client}: {method} {shown}: {status} in {ms} ms");
    }
}

/// Counts a request of the API once it is answered, refused ones included; those that fit no route are counted as one.
/// What the members say to each other is not counted.
pub async fn count(
    State(app): State<Arc<App>>,
    Extension(policy): Extension<Policy>,
    request: Request,
    next: Next,
) -> Response {
    if policy.caller == Need::Member {
        return next.run(request).await;
    }
    let method = known(request.method());
    let route = request.extensions().get::<MatchedPath>().map_or("none", MatchedPath::as_str).to_string();
    let response = next.run(request).await;
    app.requests.add(method, &route, response.status().as_u16());
    response
}

fn known(method: &Method) -> &'static str {
    match method.as_str() {
        "GET" => "GET",
        "POST" => "POST",
        "PUT" => "PUT",
        "PATCH" => "PATCH",
        "DELETE" => "DELETE",
        _ => "other",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_that_nobody_knows_are_counted_as_one() {
        assert_eq!((known(&Method::GET), known(&Method::TRACE)), ("GET", "other"));
    }
}
