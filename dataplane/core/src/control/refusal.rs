//! Refusals of the meta servers, as gateways understand them.

use crate::gateway::NotDone;
use levee_proto::api::{Problem, ProblemKind};

/// What it means to a gateway that the meta servers refuse what it has asked for.
pub fn refusal(problem: Problem) -> NotDone {
    match problem.kind {
        ProblemKind::Fenced | ProblemKind::NotFound => NotDone::Fenced(problem.detail),
        ProblemKind::NoSpace => NotDone::Full(problem.detail),
        _ => NotDone::Retry(problem.detail),
    }
}
