//! The members of a tar archive. It accepts what Go's reader does, since that has tested every published image.
//!
//! The crate `tar` only decodes fields here. Its reader needs padding after the last file and digits in every number,
//! reads any amount of extended headers into memory, and rejects binary values with a newline.

use crate::fields::{BLOCK, Records, numeric, path_in, record};
use crate::limits::{MAX_EXTENSIONS, MAX_PATH};
use crate::sparse;
use anyhow::{Context, Result, ensure};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read, Take};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use tar::{EntryType, Header};

const SIZE: Range<usize> = 124..136;
const CHECKSUM: Range<usize> = 148..156;

pub struct Member<'a, R> {
    header: Header,
    /// Its PAX records. GNU's long names are stored as such.
    pub records: Records,
    /// The bytes that the archive has for it.
    pub content: Take<&'a mut R>,
    /// The sparse map of GNU's old format.
    old_map: Option<sparse::Map>,
}

#[derive(Clone, Copy)]
pub enum Field {
    Mode,
    Uid,
    Gid,
    Mtime,
}

impl<R: Read> Member<'_, R> {
    pub fn kind(&self) -> EntryType {
        kind_of(&self.header, &self.records)
    }

    pub fn path(&self) -> Result<PathBuf> {
        let is_renamed = sparse::size_in(&self.records).and(record(&self.records, sparse::NAME)).is_some();
        rooted(&self.name(if is_renamed { sparse::NAME } else { "path" }, &path_in(self.header.as_bytes()))?)
    }

    pub fn link(&self) -> Result<PathBuf> {
        self.name("linkpath", &self.header.link_name_bytes().unwrap_or_default())
    }

    fn name(&self, key: &str, short: &[u8]) -> Result<PathBuf> {
        let name = record(&self.records, key).unwrap_or(short);
        ensure!(name.len() <= MAX_PATH, "a path has more than {MAX_PATH} bytes");
        Ok(OsStr::from_bytes(name).into())
    }

    pub fn number(&self, field: Field) -> Result<i64> {
        let (key, range) = match field {
            // No record overrides it.
            Field::Mode => return number_of(&self.header, &Records::new(), "mode", 100..108),
            Field::Uid => ("uid", 108..116),
            Field::Gid => ("gid", 116..124),
            Field::Mtime => ("mtime", 136..148),
        };
        number_of(&self.header, &self.records, key, range)
    }

    /// Writes the content of a regular file. Holes stay holes.
    pub fn copy_to(&mut self, file: &mut File) -> Result<()> {
        match self.old_map.take().map(Ok).or_else(|| sparse::Map::of_pax(&self.records, &mut self.content)) {
            Some(map) => map?.expand(&mut self.content, file)?,
            None => _ = io::copy(&mut self.content, file)?,
        }
        ensure!(self.content.limit() == 0, "the layer ends within this file");
        Ok(())
    }
}

/// The oldest format marks a directory only by the slash after its name.
fn kind_of(header: &Header, records: &Records) -> EntryType {
    let has_slash = record(records, "path").unwrap_or(&header.path_bytes()).ends_with(b"/");
    if header.as_old().linkflag == [0] && has_slash { EntryType::Directory } else { header.entry_type() }
}

/// The whole part of a record's number, or else the header's field.
fn number_of(header: &Header, records: &Records, key: &str, field: Range<usize>) -> Result<i64> {
    let number = match record(records, key) {
        Some(text) => String::from_utf8_lossy(text).split('.').next().and_then(|whole| whole.parse().ok()),
        None => numeric(&header.as_bytes()[field]),
    };
    number.with_context(|| format!("the field {key} is not a number"))
}

/// The absolute form of a path in an archive.
pub fn rooted(path: &Path) -> Result<PathBuf> {
    ensure!(path.components().all(|part| part != Component::ParentDir), "the path {path:?} contains '..'");
    Ok(Path::new("/").join(path).components().collect())
}

/// `skip` passes over bytes that `visit` has not read, and returns how many there were.
pub fn for_each<R: Read>(
    mut source: R,
    skip: impl Fn(&mut R, u64) -> io::Result<u64>,
    mut visit: impl FnMut(&mut Member<R>) -> Result<()>,
) -> Result<()> {
    let (mut records, none, mut room) = (Records::new(), Records::new(), MAX_EXTENSIONS);
    while let Some(header) = next_header(&mut source)? {
        let kind = kind_of(&header, &records);
        let is_extension = kind.is_pax_local_extensions() || kind.is_gnu_longname() || kind.is_gnu_longlink();
        let size = size_of(&header, kind, if is_extension { &none } else { &records })?;
        if is_extension {
            room = room.checked_sub(size).context("the extended headers of a file are too large")?;
            let mut data = vec![0; size as usize];
            source.read_exact(&mut data).context("the archive ends within an extended header")?;
            add_extension(kind, &data, &mut records)?;
        } else {
            let old_map = kind.is_gnu_sparse().then(|| sparse::Map::of_old(&header, &mut source)).transpose()?;
            let content = (&mut source).take(size);
            let mut member = Member { header, records: std::mem::take(&mut records), content, old_map };
            if !kind.is_pax_global_extensions() {
                visit(&mut member)?;
            }
            let unread = member.content.limit();
            ensure!(skip(&mut source, unread)? == unread, "not a valid tar archive: it ends within a file");
            room = MAX_EXTENSIONS;
        }
        skip(&mut source, size.wrapping_neg() % BLOCK as u64)?;
    }
    Ok(())
}

/// `None` at two blocks of zeros, or at the end of the input.
fn next_header(source: &mut impl Read) -> Result<Option<Header>> {
    let mut block = Vec::with_capacity(BLOCK);
    source.take(BLOCK as u64).read_to_end(&mut block)?;
    if block.iter().all(|byte| *byte == 0) {
        source.take(BLOCK as u64).read_to_end(&mut block)?;
        ensure!(block.iter().all(|byte| *byte == 0), "not a valid tar archive: it goes on after a block of zeros");
        return Ok(None);
    }
    ensure!(block.len() == BLOCK, "not a valid tar archive: it ends within a header");
    // Old programs have summed signed bytes.
    let sum = |value: fn(u8) -> i64| {
        let bytes = block.iter().enumerate().map(|(at, byte)| if CHECKSUM.contains(&at) { b' ' } else { *byte });
        Some(bytes.map(value).sum())
    };
    let is_intact = [sum(i64::from), sum(|byte| byte.cast_signed().into())].contains(&numeric(&block[CHECKSUM]));
    ensure!(is_intact, "not a valid tar archive: a header has a wrong checksum");
    Ok(Some(Header::from_byte_slice(&block).clone()))
}

/// Only files have content, whatever size the header of a link or directory states.
fn size_of(header: &Header, kind: EntryType, records: &Records) -> Result<u64> {
    use EntryType::{Block, Char, Directory, Fifo, Link, Symlink};
    if matches!(kind, Link | Symlink | Char | Block | Directory | Fifo) {
        return Ok(0);
    }
    u64::try_from(number_of(header, records, "size", SIZE)?).ok().context("a file has a negative size")
}

fn add_extension(kind: EntryType, data: &[u8], records: &mut Records) -> Result<()> {
    let key = match kind {
        EntryType::GNULongName => "path",
        EntryType::GNULongLink => "linkpath",
        _ => return parse_records(data, records).context("an extended header is malformed"),
    };
    records.insert(key.into(), data.split(|byte| *byte == 0).next().unwrap_or_default().into());
    Ok(())
}

/// Each record is `LENGTH KEY=VALUE\n`, and the length counts all of that.
fn parse_records(mut data: &[u8], records: &mut Records) -> Option<()> {
    while !data.is_empty() {
        let space = data.iter().position(|byte| *byte == b' ')?;
        let (record, rest) = data.split_at_checked(str::from_utf8(&data[..space]).ok()?.parse().ok()?)?;
        let mut pair = record.get(space + 1..)?.strip_suffix(b"\n")?.splitn(2, |byte| *byte == b'=');
        let (key, value) = (String::from_utf8_lossy(pair.next()?).into_owned(), pair.next()?);
        match key.as_str() {
            // The first sparse format repeats these keys, and the second has their values in one list.
            "GNU.sparse.offset" | "GNU.sparse.numbytes" => {
                let map = records.entry(sparse::MAP.into()).or_default();
                map.extend((!map.is_empty()).then_some(b','));
                map.extend(value);
            }
            _ => drop(records.insert(key, value.into())),
        }
        data = rest;
    }
    Some(())
}
