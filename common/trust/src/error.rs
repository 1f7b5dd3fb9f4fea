//! Why a credential cannot be made, stored or believed.

use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Something is not what it claims to be.
    #[error("{0}")]
    Invalid(String),
    #[error("{}: {cause}", path.display())]
    File { path: PathBuf, cause: String },
    #[error(transparent)]
    Format(#[from] levee_format::Error),
    #[error("a key or certificate cannot be made: {0}")]
    Signing(#[from] rcgen::Error),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

impl Error {
    pub(crate) fn invalid(why: impl ToString) -> Error {
        Error::Invalid(why.to_string())
    }

    pub(crate) fn file(path: &Path, cause: impl ToString) -> Error {
        Error::File { path: path.into(), cause: cause.to_string() }
    }
}
