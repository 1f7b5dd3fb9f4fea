//! Why a session has ended.

use std::fmt;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The next session may succeed.
    Failed,
    /// The cluster has refused a step, which has had no effect.
    Refused,
    /// A volume has responded with an I/O error.
    Io,
    /// The standby has no room for the transfer.
    Full,
    /// The replicator is stopping.
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub kind: ErrorKind,
    pub context: String,
}

impl Error {
    pub fn new(kind: ErrorKind, context: impl Into<String>) -> Error {
        Error { kind, context: context.into() }
    }

    pub fn failed(context: impl Into<String>) -> Error {
        Error::new(ErrorKind::Failed, context)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.context)
    }
}

impl std::error::Error for Error {}
