//! The members of a tar archive.
//!
//! Extended headers are interpreted here, because the crate `tar` reads any amount of them into memory, and rejects
//! binary values with a newline, such as some file capabilities.

use crate::limits::{MAX_EXTENSIONS, MAX_PATH};
use anyhow::{Context, Result, anyhow, ensure};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use tar::{Entries, Entry, EntryType};

type Records = BTreeMap<String, Vec<u8>>;

pub struct Member<'a, R: Read> {
    pub entry: Entry<'a, R>,
    /// Its PAX records. GNU's long names are stored as such.
    pub records: Records,
}

impl<R: Read> Member<'_, R> {
    pub fn path(&self) -> Result<PathBuf> {
        rooted(&self.name("path", &self.entry.header().path_bytes())?)
    }

    pub fn link(&self) -> Result<PathBuf> {
        self.name("linkpath", &self.entry.header().link_name_bytes().unwrap_or_default())
    }

    fn name(&self, key: &str, short: &[u8]) -> Result<PathBuf> {
        let name = self.records.get(key).map_or(short, Vec::as_slice);
        ensure!(name.len() <= MAX_PATH, "a path has more than {MAX_PATH} bytes");
        Ok(OsStr::from_bytes(name).into())
    }

    /// The whole part of a record's number, or else the header's field.
    pub fn number(&self, key: &str, field: std::io::Result<u64>) -> Result<i64> {
        let number = match self.records.get(key) {
            Some(text) => String::from_utf8_lossy(text).split('.').next().and_then(|whole| whole.parse().ok()),
            None => field.ok().map(u64::cast_signed),
        };
        number.with_context(|| format!("the field {key} is not a number"))
    }
}

/// The absolute form of a path in an archive.
pub fn rooted(path: &Path) -> Result<PathBuf> {
    ensure!(path.components().all(|part| part != Component::ParentDir), "the path {path:?} contains '..'");
    Ok(Path::new("/").join(path).components().collect())
}

pub fn for_each<R: Read>(entries: Entries<R>, mut visit: impl FnMut(Member<R>) -> Result<()>) -> Result<()> {
    let (mut records, mut room) = (Records::new(), MAX_EXTENSIONS);
    for entry in entries.raw(true) {
        // The reason may quote the archive.
        let mut entry = entry.map_err(|error| anyhow!("not a valid tar archive: {:?}", error.to_string()))?;
        let key = match entry.header().entry_type() {
            EntryType::XGlobalHeader => continue,
            EntryType::XHeader => None,
            EntryType::GNULongName => Some("path"),
            EntryType::GNULongLink => Some("linkpath"),
            _ => {
                let size = entry.size().to_string().into_bytes();
                let agrees = records.get("size").is_none_or(|extended| *extended == size);
                ensure!(agrees, "a file has two sizes, or 8 GiB or more in the PAX format, which is not supported");
                visit(Member { entry, records: std::mem::take(&mut records) })?;
                room = MAX_EXTENSIONS;
                continue;
            }
        };
        room = room.checked_sub(entry.size()).context("the extended headers of a file are too large")?;
        let mut data = Vec::new();
        entry.read_to_end(&mut data)?;
        match key {
            Some(key) => drop(records.insert(key.into(), data.strip_suffix(b"\0").unwrap_or(&data).into())),
            None => parse_records(&data, &mut records).context("an extended header is malformed")?,
        }
    }
    Ok(())
}

/// Each record is `LENGTH KEY=VALUE\n`, and the length counts all of that.
fn parse_records(mut data: &[u8], records: &mut Records) -> Option<()> {
    while !data.is_empty() {
        let space = data.iter().position(|byte| *byte == b' ')?;
        let (record, rest) = data.split_at_checked(str::from_utf8(&data[..space]).ok()?.parse().ok()?)?;
        let mut pair = record.get(space + 1..)?.strip_suffix(b"\n")?.splitn(2, |byte| *byte == b'=');
        records.insert(str::from_utf8(pair.next()?).ok()?.into(), pair.next()?.into());
        data = rest;
    }
    Some(())
}
