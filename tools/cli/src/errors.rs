//! The kinds of errors that a command can end with.

use std::fmt;

pub use levee_host::errors::{Usage, kind};

/// The command did its work and printed its document, but what it found is a failure.
#[derive(Debug)]
pub struct Found(pub String);

impl Found {
    /// For what goes wrong when the document is out already: there must not be a second one.
    pub fn after_document(error: anyhow::Error) -> anyhow::Error {
        if error.is::<ReaderGone>() { error } else { Found(format!("{error:#}")).into() }
    }
}

/// The reader of standard output has gone away: nothing is left to say.
#[derive(Debug)]
pub struct ReaderGone;

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for ReaderGone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("nobody reads the output")
    }
}

impl std::error::Error for Found {}
impl std::error::Error for ReaderGone {}

/// Whether a signal has ended the work. A command that works on several volumes must then stop.
pub fn is_interrupted(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| cause.to_string() == "interrupted")
}
