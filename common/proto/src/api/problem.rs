//! What a server answers when it does not do what it was asked.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The kind of error. It is stable: programs may act on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    /// The request is malformed or breaks a limit (400).
    Invalid,
    /// The request has no valid token or certificate (401).
    Unauthenticated,
    /// The caller is not allowed to do this (403).
    Forbidden,
    /// The resource does not exist (404).
    NotFound,
    /// The name is taken (409).
    Exists,
    /// The resource is in the wrong state: attached, detached, in use (409).
    Conflict,
    /// A project's quota does not allow it (409).
    OverQuota,
    /// A newer epoch or incarnation exists: the caller must stop (409).
    Fenced,
    /// Not enough nodes, disks or space (507).
    NoSpace,
    /// No leader, or this member is not it and cannot say who is; try again (503).
    Unavailable,
    /// A rate limit is exceeded; try again later (429).
    TooMany,
    /// A bug (500).
    Internal,
}

impl ProblemKind {
    /// The HTTP status that goes with the kind.
    pub fn http_status(self) -> u16 {
        match self {
            ProblemKind::Invalid => 400,
            ProblemKind::Unauthenticated => 401,
            ProblemKind::Forbidden => 403,
            ProblemKind::NotFound => 404,
            ProblemKind::Exists | ProblemKind::Conflict | ProblemKind::OverQuota | ProblemKind::Fenced => 409,
            ProblemKind::NoSpace => 507,
            ProblemKind::Unavailable => 503,
            ProblemKind::TooMany => 429,
            ProblemKind::Internal => 500,
        }
    }
}

/// Problem details, RFC 9457 (`application/problem+json`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Always `about:blank`: `kind` says more.
    #[serde(rename = "type")]
    pub type_uri: String,
    pub title: String,
    pub status: u16,
    /// Human-readable description of the error and its remedy.
    pub detail: String,
    pub kind: ProblemKind,
}

impl Problem {
    pub fn new(kind: ProblemKind, detail: impl Into<String>) -> Problem {
        let title = match kind {
            ProblemKind::Invalid => "Invalid request",
            ProblemKind::Unauthenticated => "Not authenticated",
            ProblemKind::Forbidden => "Forbidden",
            ProblemKind::NotFound => "Not found",
            ProblemKind::Exists => "Already exists",
            ProblemKind::Conflict => "Wrong state",
            ProblemKind::Fenced => "Fenced",
            ProblemKind::OverQuota => "Quota exceeded",
            ProblemKind::NoSpace => "Not enough space",
            ProblemKind::Unavailable => "Unavailable",
            ProblemKind::TooMany => "Too many requests",
            ProblemKind::Internal => "Internal error",
        };
        Problem {
            type_uri: "about:blank".into(),
            title: title.into(),
            status: kind.http_status(),
            detail: detail.into(),
            kind,
        }
    }

    /// The body of a response. Its `reason` is derived each time, because problems are also part of the replicated
    /// state.
    pub fn into_body(self) -> impl Serialize {
        #[derive(Serialize)]
        struct Body {
            #[serde(flatten)]
            problem: Problem,
            reason: String,
        }
        Body { reason: without_commands(&self.detail), problem: self }
    }
}

/// The text of an error without its request id, so that a problem that repeats has the same text.
pub fn without_request_id(text: &str) -> &str {
    text.rsplit_once(" (request ").map_or(text, |(problem, _)| problem)
}

/// An error message without the clauses that advise a command or an option of Levee's programs. Users of other
/// systems cannot follow such advice, or would bypass their system if they did.
pub fn without_commands(message: &str) -> String {
    let (message, request) = message.split_at(without_request_id(message).len());
    let has_command = |text: &str| ["`levee", "`--", " --"].iter().any(|start| text.contains(start));
    let mut rest = message.to_string();
    while let Some(start) = rest.find(" (`levee") {
        let end = rest[start..].find(')').map_or(rest.len(), |at| start + at + 1);
        rest.replace_range(start..end, "");
    }
    let mut kept = String::new();
    let (mut rest, mut joint) = (rest.as_str(), "");
    while !rest.is_empty() {
        let found = ["; ", ": ", ". ", ", or "].into_iter().filter_map(|next| Some((rest.find(next)?, next))).min();
        let (end, next) = found.unwrap_or((rest.len(), ""));
        let clause = &rest[..end];
        if !has_command(clause) {
            kept.extend([if kept.is_empty() { "" } else { joint }, clause]);
        }
        // An alternative to a command takes its place.
        joint = if has_command(clause) && next == ", or " { joint } else { next };
        rest = &rest[end + next.len()..];
    }
    format!("{}{request}", if kept.is_empty() { message } else { &kept })
}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.detail)
    }
}

impl std::error::Error for Problem {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_advice_for_the_command_line_is_removed() {
        for (message, reason) in [
            ("'a' has a snapshot: delete it, with `levee snapshot delete a@b`", "'a' has a snapshot"),
            ("no type 'p:x': `levee type list` shows them (request 7)", "no type 'p:x' (request 7)"),
            (
                "cannot mount: no daemon: name one with --node; it may be down",
                "cannot mount: no daemon; it may be down",
            ),
            ("too old: upgrade them (`levee meta list` shows them), then retry", "too old: upgrade them, then retry"),
            ("not possible: too many, or clone it with `levee volume create`", "not possible: too many"),
            ("it is busy: run `levee volume detach a`, or wait", "it is busy: wait"),
            ("it is full: add disks; or wait", "it is full: add disks; or wait"),
            ("--size is too small", "--size is too small"),
            ("`levee up` has failed", "`levee up` has failed"),
        ] {
            assert_eq!(without_commands(message), reason);
        }
    }
}
