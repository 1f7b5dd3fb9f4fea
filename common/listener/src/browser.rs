//! Keeps web pages of other sites from using an operator's browser, in open clusters too.

use crate::connection::invalid;
use axum::body::HttpBody;
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::uri::Authority;
use levee_proto::api::{Problem, ProblemKind, shown_name};
use std::net::IpAddr;

/// Refuses requests from other origins (RFC 6454), and for host names that `is_own` does not know: whoever controls a
/// name can point it here (DNS rebinding). Addresses and `localhost` are always accepted.
pub fn check_browser(request: &Request, is_own: impl Fn(&str) -> bool) -> Result<(), Problem> {
    let header = |name| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
    let host = header(HOST).unwrap_or("localhost");
    let name = host.parse::<Authority>().map(|authority| authority.host().to_ascii_lowercase()).unwrap_or_default();
    if name != "localhost" && name.trim_matches(['[', ']']).parse::<IpAddr>().is_err() && !is_own(&name) {
        let name = shown_name(&name);
        return Err(invalid(421, format!("this server is not known as '{name}': use its address, or see --api-names")));
    }
    let is_same = |origin: &str| origin.split_once("://").is_some_and(|(_, site)| site.eq_ignore_ascii_case(host));
    match header(ORIGIN).is_none_or(is_same) {
        true => Ok(()),
        false => Err(Problem::new(ProblemKind::Forbidden, "requests from pages of other sites are refused")),
    }
}

/// Refuses a browser's change whose body is not declared as JSON, a type that an HTML form cannot send. Browsers send
/// `Origin` with every change; other clients, such as `curl -d`, may declare any type.
pub fn check_json(request: &Request) -> Result<(), Problem> {
    let is_json = match request.headers().get(CONTENT_TYPE).map(|kind| kind.to_str().unwrap_or_default()) {
        Some(kind) => kind.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case("application/json"),
        None => request.body().is_end_stream(),
    };
    match is_json || request.method().is_safe() || !request.headers().contains_key(ORIGIN) {
        true => Ok(()),
        false => Err(invalid(415, "a change with an Origin needs the header 'Content-Type: application/json'")),
    }
}
