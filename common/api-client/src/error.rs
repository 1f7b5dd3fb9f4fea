//! Why a request has no good answer.

use super::name;
use levee_proto::api::{Problem, ProblemKind};

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No server took the request, or responded to a read.
    #[error("cannot reach {what}: {reason}; is it running? ({hint})")]
    Unreachable { what: String, reason: String, hint: String },
    /// No server has proven that it belongs to the cluster, so the token was not sent.
    #[error(
        "cannot trust {url}: {reason}; the token is for another cluster, or the CA was rotated: then give --ca-file \
         the output of `levee security ca show`"
    )]
    Untrusted { url: String, reason: String },
    /// The request was sent and no answer came.
    #[error(
        "{url} did not answer: {reason}; the request may or may not have taken effect: check before repeating it \
         (request {})",
        name::request_id()
    )]
    NoAnswer { url: String, reason: String },
    /// The server refused.
    #[error("{0}")]
    Problem(Problem),
    /// Something answered, but not as the API says.
    #[error("{url} answered unexpectedly: {detail}; is it a Levee server of this version?")]
    Unexpected { url: String, detail: String },
    /// The request holds something that JSON cannot, such as a path that is not UTF-8.
    #[error("cannot encode the request: {0}")]
    Encode(serde_json::Error),
}

pub type Result<T> = std::result::Result<T, ClientError>;

impl ClientError {
    /// Whether the server refused for this reason.
    pub fn is(&self, kind: ProblemKind) -> bool {
        matches!(self, ClientError::Problem(problem) if problem.kind == kind)
    }
}
