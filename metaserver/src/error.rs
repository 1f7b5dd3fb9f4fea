//! What goes wrong, with the kind of API problem that it is; as an answer `application/problem+json`, always.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use levee_proto::api::{Problem, ProblemKind};
use std::fmt;

/// Why something was not done, and what caused that.
#[derive(Debug)]
pub struct Error {
    /// The kind, and human-readable.
    pub problem: Problem,
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

impl Error {
    pub fn new(kind: ProblemKind, context: impl Into<String>) -> Error {
        Problem::new(kind, context).into()
    }

    pub fn caused_by(mut self, source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
        self.source = Some(source.into());
        self
    }

    /// Where HTTP has a more precise status than the kind.
    pub fn with_status(mut self, status: u16) -> Error {
        self.problem.status = status;
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.problem.detail)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.source.as_deref().map(|source| source as _)
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Error {
        Error { problem, source: None }
    }
}

impl From<levee_trust::Error> for Error {
    fn from(error: levee_trust::Error) -> Error {
        Error::new(ProblemKind::Invalid, error.to_string())
    }
}

impl From<reqwest::Error> for Error {
    fn from(error: reqwest::Error) -> Error {
        let why = match (error.is_connect(), error.is_timeout()) {
            (true, _) => levee_client::reason_of(&error).replace("connection refused", "nothing listens there"),
            (_, true) => "it does not answer".into(),
            _ => error.to_string(),
        };
        Error::new(ProblemKind::Unavailable, why).caused_by(error)
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, axum::Json(self.problem.into_body())).into_response();
        let kind = HeaderValue::from_static("application/problem+json");
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

/// Nobody knows whether it was done, or it may be soon.
pub fn unavailable(why: &str) -> Problem {
    Problem::new(ProblemKind::Unavailable, format!("{why}: try again in a moment"))
}
