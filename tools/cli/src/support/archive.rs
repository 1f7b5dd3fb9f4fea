//! The file of a support bundle. It appears only when it is complete, and only its owner can read it.

use super::part::Part;
use super::redact::Redactor;
use super::tarball::Tarball;
use anyhow::{Context, ensure};
use serde::Serialize;
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// Most bytes of all parts, before compression.
const MAX_BUNDLE: usize = 64 << 20;

/// A line of the index.
#[derive(Serialize)]
pub struct Entry {
    name: String,
    bytes: usize,
    truncated: bool,
    /// Why it is not in the archive.
    pub missing: Option<String>,
}

pub struct Archive {
    path: PathBuf,
    /// The directory that it unpacks to.
    root: String,
    tarball: Tarball<NamedTempFile>,
    redactor: Redactor,
    entries: Vec<Entry>,
    room: usize,
}

impl Archive {
    pub fn create(path: &Path, root: String, now: jiff::Timestamp, redactor: Redactor) -> anyhow::Result<Archive> {
        ensure!(path.symlink_metadata().is_err(), "{} exists: name a new file", path.display());
        let directory = path.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."));
        let file = tempfile::Builder::new().prefix("levee-support-").suffix(".partial").tempfile_in(directory);
        let file = file.with_context(|| format!("cannot create {}", path.display()))?;
        let tarball = Tarball::new(file, now.as_second().unsigned_abs());
        Ok(Archive { path: path.into(), root, tarball, redactor, entries: Vec::new(), room: MAX_BUNDLE })
    }

    pub fn add(&mut self, part: Part) -> anyhow::Result<()> {
        let mut entry = Entry { name: part.name, bytes: 0, truncated: part.is_truncated, missing: None };
        let fitting = |text: String| if text.len() <= self.room { Ok(text) } else { Err("the bundle is full".into()) };
        match part.content.and_then(fitting).map(|text| self.redactor.redact(&text)).and_then(fitting) {
            Ok(text) => {
                self.write(&entry.name, &text)?;
                (entry.bytes, self.room) = (text.len(), self.room - text.len());
            }
            Err(why) => entry.missing = Some(self.redactor.redact(&why)),
        }
        self.entries.push(entry);
        Ok(())
    }

    /// Returns the size of the file, and the index.
    pub fn finish(mut self) -> anyhow::Result<(u64, Vec<Entry>)> {
        let line = |entry: &Entry| match &entry.missing {
            Some(why) => format!("{}: missing: {why}\n", entry.name),
            None => {
                format!("{}: {} bytes{}\n", entry.name, entry.bytes, if entry.truncated { ", truncated" } else { "" })
            }
        };
        let index: String = self.entries.iter().map(line).collect();
        self.write("index.txt", &index)?;
        let failed = || format!("cannot write {}", self.path.display());
        let file = self.tarball.finish().with_context(failed)?;
        let file = file.persist_noclobber(&self.path).map_err(|refused| refused.error).with_context(failed)?;
        Ok((file.metadata()?.len(), self.entries))
    }

    fn write(&mut self, name: &str, text: &str) -> anyhow::Result<()> {
        let written = self.tarball.add(&format!("{}/{name}", self.root), text.as_bytes());
        written.with_context(|| format!("cannot write {}", self.path.display()))
    }
}
