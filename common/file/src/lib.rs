//! Reads small text files, and replaces them atomically and durably: after a crash, a file has its old or its new
//! content.
//!
//! The content is written to `PATH.new` first, so only one writer may replace a file at a time.
#![forbid(unsafe_code)]

mod shell;
mod text;

pub use shell::quoted;
pub use text::{MAX_TEXT, read_text, text_from};

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Creates or replaces a file.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    replace_with_mode(path, content, 0o666)
}

/// Creates or replaces a file that only its owner can read.
pub fn replace_private(path: &Path, content: &[u8]) -> io::Result<()> {
    replace_with_mode(path, content, 0o600)
}

fn replace_with_mode(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let new = path.with_added_extension("new");
    // A leftover file could have other permissions.
    let _ = fs::remove_file(&new);
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&new)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&new, &path)?;
    File::open(path.parent().unwrap_or(&path))?.sync_all()
}

/// The outcome of an operation on a file; `None` if there is no such file.
pub fn if_exists<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_leftover_file_passes_on_neither_content_nor_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key.json");
        replace(&path, b"old").unwrap();
        let leftover = dir.path().join("key.json.new");
        fs::write(&leftover, b"half of something").unwrap();
        fs::set_permissions(&leftover, PermissionsExt::from_mode(0o644)).unwrap();

        replace_private(&path, b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!leftover.exists());
    }

    #[test]
    fn a_failure_keeps_the_old_content() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        replace(&path, b"old").unwrap();
        fs::create_dir(dir.path().join("state.new")).unwrap();

        assert!(replace(&path, b"new").is_err());
        assert_eq!(fs::read(&path).unwrap(), b"old");
    }
}
