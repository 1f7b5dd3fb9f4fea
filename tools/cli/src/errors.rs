//! The kinds of errors that a command can end with.

pub use levee_host::errors::{Usage, kind};

/// The command did its work and printed its document, but what it found is a failure.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Found(pub String);

impl Found {
    /// For what goes wrong when the document is out already: there must not be a second one.
    pub fn after_document(error: anyhow::Error) -> anyhow::Error {
        if error.is::<ReaderGone>() { error } else { Found(format!("{error:#}")).into() }
    }
}

/// The reader of standard output has gone away: nothing is left to say.
#[derive(Debug, thiserror::Error)]
#[error("nobody reads the output")]
pub struct ReaderGone;

/// Whether a signal has ended the work. A command that works on several volumes must then stop.
pub fn is_interrupted(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| cause.to_string() == "interrupted")
}
