//! The kinds of errors that programs can tell apart.

use levee_api_client::ClientError;

/// The command line asks for something that makes no sense: exit status 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Usage(pub String);

/// The stable word for a program: a [`levee_proto::api::ProblemKind`], or one of our own.
pub fn kind(error: &anyhow::Error) -> &str {
    use levee_proto::api::ProblemKind::*;
    if error.is::<Usage>() {
        return "usage";
    }
    match error.downcast_ref::<ClientError>() {
        Some(ClientError::Problem(problem)) => match problem.kind {
            Invalid => "invalid",
            NotFound => "not-found",
            Exists => "exists",
            Conflict => "conflict",
            Fenced => "fenced",
            NoSpace => "no-space",
            OverQuota => "over-quota",
            Unavailable => "unavailable",
            TooMany => "too-many",
            Unauthenticated => "unauthenticated",
            Forbidden => "forbidden",
            Internal => "internal",
        },
        Some(ClientError::Unreachable { .. }) => "unreachable",
        Some(ClientError::Untrusted { .. }) => "untrusted",
        Some(ClientError::NoAnswer { .. }) => "no-answer",
        Some(ClientError::Unexpected { .. }) => "unexpected",
        Some(ClientError::Encode(_)) => "invalid",
        None => levee_mount::kind(error),
    }
}
