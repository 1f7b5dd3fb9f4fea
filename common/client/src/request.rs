//! One request, and what became of it.

use levee_proto::api::{Problem, REQUEST_ID_HEADER, is_valid_request_id};
use reqwest::{RequestBuilder, Response, StatusCode, header::HeaderMap};
use std::time::Duration;

/// Largest answer that is read, bytes.
pub const MAX_ANSWER: usize = 64 << 20;
/// Idle connections are closed well before the server would close them under a request.
const KEPT_IDLE: Duration = Duration::from_secs(30);

/// Why a request has no good answer.
#[derive(Debug)]
pub enum Failure {
    /// It was not delivered.
    NotTaken(String),
    /// It was sent, but the answer is missing: it may have taken effect.
    Lost(String),
    /// The server refuses; by which id its log has the request.
    Refused(Problem, Option<String>),
    /// Something answered, but not as the API says.
    Unexpected(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Failure::NotTaken(why) | Failure::Lost(why) | Failure::Unexpected(why) => f.write_str(why),
            Failure::Refused(problem, _) => f.write_str(&problem.detail),
        }
    }
}

impl std::error::Error for Failure {}

/// A client of an open cluster's servers. `connect`: longest wait for a connection; `headers` go with every request.
pub fn http_client(connect: Duration, headers: HeaderMap) -> reqwest::Client {
    https_client(connect, headers, levee_trust::tls::to_meta_servers(Vec::new()))
}

/// The same for a secured cluster.
pub fn https_client(connect: Duration, headers: HeaderMap, tls: rustls::ClientConfig) -> reqwest::Client {
    // Neither a proxy from the environment nor a redirection may lead a request elsewhere.
    let builder = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
    let builder = builder.connect_timeout(connect).pool_idle_timeout(KEPT_IDLE).default_headers(headers);
    builder.tls_backend_preconfigured(tls).build().expect("a client that is given its TLS settings loads nothing")
}

/// Sends a request and reads the whole answer.
pub async fn ask(request: RequestBuilder) -> Result<Vec<u8>, Failure> {
    read_body(begin(request).await?).await.map_err(Failure::Lost)
}

/// Sends a request whose answer is read as it comes.
pub async fn begin(request: RequestBuilder) -> Result<Response, Failure> {
    let response = request.send().await.map_err(|e| match e.is_connect() || e.is_builder() {
        true => Failure::NotTaken(reason_of(&e)),
        false => Failure::Lost(reason_of(&e)),
    })?;
    match response.status() {
        status if status.is_success() => Ok(response),
        status => Err(refusal(status, response).await),
    }
}

async fn refusal(status: StatusCode, response: Response) -> Failure {
    let id = response.headers().get(REQUEST_ID_HEADER).and_then(|id| id.to_str().ok());
    let id = id.filter(|id| is_valid_request_id(id)).map(String::from);
    match read_body(response).await {
        Ok(body) => match serde_json::from_slice(&body) {
            Ok(problem) => Failure::Refused(problem, id),
            Err(_) => Failure::Unexpected(format!("status {status}")),
        },
        Err(reason) => Failure::Unexpected(format!("status {status}, {reason}")),
    }
}

async fn read_body(mut response: Response) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|e| reason_of(&e))? {
        if body.len() + chunk.len() > MAX_ANSWER {
            return Err(format!("the answer has more than {MAX_ANSWER} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// The innermost cause, in words that help.
pub fn reason_of(error: &reqwest::Error) -> String {
    if error.is_timeout() {
        return "timed out".into();
    }
    let mut cause: &dyn std::error::Error = error;
    loop {
        if let Some(io) = cause.downcast_ref::<std::io::Error>() {
            match io.kind() {
                std::io::ErrorKind::ConnectionRefused => return "connection refused".into(),
                std::io::ErrorKind::ConnectionReset => return "connection reset".into(),
                std::io::ErrorKind::TimedOut => return "timed out".into(),
                _ => {}
            }
        }
        match cause.source() {
            Some(source) => cause = source,
            None => return cause.to_string().trim_start_matches("other error: ").into(),
        }
    }
}
