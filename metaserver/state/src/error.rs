//! What goes wrong within the state machine, other than that a command is refused.

use levee_proto::api::{Problem, ProblemKind};
use std::fmt;

/// What kind of thing went wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A state breaks an invariant: a bug, or it was tampered with.
    Broken,
    /// A stored state cannot be read.
    Unreadable,
    /// A copy cannot go where it should, or a chunk cannot have the copies that were asked for.
    Misplaced,
}

impl ErrorKind {
    pub(crate) fn because(self, context: impl Into<String>) -> Error {
        Error { kind: self, context: context.into(), source: None }
    }
}

/// An error, and what caused it.
#[derive(Debug)]
pub struct Error {
    pub kind: ErrorKind,
    /// Human-readable text.
    pub context: String,
    pub source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

impl PartialEq for Error {
    fn eq(&self, other: &Error) -> bool {
        (self.kind, &self.context) == (other.kind, &other.context)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.context)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.source.as_deref().map(|source| source as _)
    }
}

impl From<levee_format::Error> for Error {
    fn from(error: levee_format::Error) -> Error {
        Error { source: Some(Box::new(error)), ..ErrorKind::Unreadable.because("parsing failed") }
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        let kind = match error.kind {
            ErrorKind::Misplaced => ProblemKind::Conflict,
            ErrorKind::Broken | ErrorKind::Unreadable => ProblemKind::Internal,
        };
        Problem::new(kind, error.context)
    }
}
