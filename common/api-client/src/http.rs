//! One request of the command line to one server, and what its failure means.

use super::{Access, ClientError, name};
use crate::limits::{CONNECT_TIMEOUT, REQUEST_TIMEOUT};
use levee_client::Failure;
use reqwest::Method;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use serde::Serialize;

/// With `access`, every request carries the token: such a client must only be given URLs from [`addressed`].
pub(super) fn http_client(access: Option<&Access>) -> reqwest::Client {
    let mut headers = name::headers();
    let Some(Access { token, authorities }) = access else {
        return levee_client::http_client(CONNECT_TIMEOUT, headers);
    };
    if let Ok(mut bearer) = HeaderValue::try_from(format!("Bearer {}", token.0)) {
        bearer.set_sensitive(true);
        headers.insert(AUTHORIZATION, bearer);
    }
    levee_client::https_client(CONNECT_TIMEOUT, headers, levee_trust::tls::to_meta_servers(authorities.clone()))
}

/// A token is sent only over TLS, whatever the URL says.
pub(super) fn addressed(url: &str, has_token: bool) -> String {
    if has_token { levee_client::with_tls(url) } else { url.trim_end_matches('/').into() }
}

pub(super) fn encode(body: Option<&impl Serialize>) -> Result<Option<Vec<u8>>, ClientError> {
    body.map(serde_json::to_vec).transpose().map_err(ClientError::Encode)
}

/// `key`: by which a change is known when it comes again.
pub(super) async fn attempt(
    http: &reqwest::Client,
    method: &Method,
    url: &str,
    body: Option<&[u8]>,
    key: Option<&str>,
) -> Result<Vec<u8>, Failure> {
    let mut request = http.request(method.clone(), url).timeout(REQUEST_TIMEOUT);
    if let Some(body) = body {
        request = request.header(CONTENT_TYPE, "application/json").body(body.to_vec());
    }
    if let Some(key) = key {
        let (name, value) = name::key_header(key);
        request = request.header(name, value);
    }
    levee_client::ask(request).await
}

/// The server at `url` has answered, and it was nothing good.
pub(super) fn answered(url: &str, failure: Failure) -> ClientError {
    match failure {
        Failure::Refused(mut problem, id) => {
            if let Some(id) = id {
                problem.detail.push_str(&format!(" (request {id})"));
            }
            ClientError::Problem(problem)
        }
        Failure::Unexpected(detail) => ClientError::Unexpected { url: url.into(), detail },
        Failure::NotTaken(reason) | Failure::Lost(reason) => ClientError::NoAnswer { url: url.into(), reason },
    }
}

/// The URL of a request within a project.
pub(super) fn within(url: String, project: Option<&str>) -> String {
    match project {
        Some(project) => format!("{url}{}project={project}", if url.contains('?') { '&' } else { '?' }),
        None => url,
    }
}

/// Schemes are ignored, because a cluster keeps its addresses when it is secured.
pub fn share_a_server(these: &[String], those: &[String]) -> bool {
    these.iter().any(|this| those.iter().any(|that| levee_client::with_tls(this) == levee_client::with_tls(that)))
}
