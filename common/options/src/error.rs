//! What is wrong with a file of options.

use std::fmt;
use std::path::{Path, PathBuf};

/// Why a file cannot be used, and where.
#[derive(Debug)]
pub struct Error {
    file: PathBuf,
    /// `None`: it cannot be read at all.
    line: Option<usize>,
    what: String,
}

impl Error {
    pub(crate) fn unreadable(file: &Path, why: &std::io::Error) -> Error {
        Error { file: file.into(), line: None, what: why.to_string() }
    }

    pub(crate) fn at(file: &Path, line: usize, what: String) -> Error {
        Error { file: file.into(), line: Some(line), what }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (file, what) = (self.file.display(), &self.what);
        match self.line {
            Some(line) => write!(f, "{file}, line {line}: {what}"),
            None => write!(f, "cannot read the options in {file}: {what}"),
        }
    }
}

impl std::error::Error for Error {}
