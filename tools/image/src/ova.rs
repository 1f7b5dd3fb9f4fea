//! An OVA is a tar archive of an OVF description and disks. A disk is read where it lies in the archive.

use std::io::{self, Read, Seek, SeekFrom};

use quick_xml::events::Event;

use crate::error::{Error, Result};
use crate::file::ReadFile;
use crate::limits::MAX_ARCHIVE_HEADERS;

/// A compressed disk is listed too, so that it is refused for the right reason.
const DISKS: [&str; 8] = [".vmdk", ".vmdk.gz", ".vhdx", ".vhd", ".vdi", ".qcow2", ".img", ".raw"];

struct Member {
    name: String,
    offset: u64,
    len: u64,
    is_plain: bool,
}

fn has_extension(name: &str, extensions: &[&str]) -> bool {
    extensions.iter().any(|extension| name.to_ascii_lowercase().ends_with(extension))
}

/// The only disk, or the one with the `wanted` name or number.
pub(crate) fn disk(archive: &ReadFile, wanted: Option<&str>) -> Result<ReadFile> {
    let members = members(archive)?;
    for Member { name, offset, len, .. } in members.iter().filter(|member| member.is_plain) {
        archive.member(name, *offset, *len)?;
    }
    // Without it, further disks may have been cut off.
    let end = members.last().map_or(0, |last| last.offset.saturating_add(last.len).div_ceil(512).saturating_mul(512));
    archive.require(end, 512, "the archive's end marker")?;
    // macOS adds such a member with the attributes of each file.
    let files = || members.iter().filter(|member| !member.name.split('/').any(|part| part.starts_with("._")));
    let Some(description) = files().find(|member| has_extension(&member.name, &[".ovf"])) else {
        return archive.refused(
            "this is an archive (tar), but no OVA: unpack it and import the disk in it; --format raw takes the bytes \
             as they are",
        );
    };
    let disks: Vec<_> = files().filter(|member| has_extension(&member.name, &DISKS)).collect();
    // Zeros look like the end marker, and an interrupted download into a preallocated file leaves zeros.
    let (has, needs) = (disks.len(), referenced_disks(archive, description)?);
    if has < needs {
        return archive
            .damaged(format!("it has {has} of the {needs} disks in its description: is the file truncated?"));
    }
    let numbered = || (1u32..).zip(&disks);
    let chosen = match wanted {
        Some(wanted) => numbered().find(|(number, disk)| disk.name == wanted || number.to_string() == wanted),
        None => numbered().next().filter(|_| disks.len() == 1),
    };
    match chosen {
        Some((_, disk)) if disk.is_plain => archive.member(&disk.name, disk.offset, disk.len),
        Some((_, disk)) => archive.refused(format!("its disk '{}' is stored as a link or a sparse file", disk.name)),
        None if disks.is_empty() => archive.refused("this OVA has no disk"),
        None => {
            let list: Vec<_> = numbered().map(|(number, disk)| format!("{number} ({})", disk.name)).collect();
            archive.refused(format!("choose one of its disks with --disk: {}", list.join(", ")))
        }
    }
}

/// Counts them as far as the description can be parsed. Its references come first.
fn referenced_disks(archive: &ReadFile, description: &Member) -> Result<usize> {
    let mut bytes = vec![0; description.len.min(MAX_ARCHIVE_HEADERS) as usize];
    archive.read(description.offset, &mut bytes, "the description")?;
    let text = decode(&bytes);
    let (mut reader, mut count) = (quick_xml::Reader::from_str(&text), 0);
    loop {
        match reader.read_event() {
            Ok(Event::Start(tag) | Event::Empty(tag)) if tag.local_name().as_ref() == "File" => {
                let href = tag.attributes().flatten().find(|it| it.key.local_name().as_ref() == "href");
                count +=
                    usize::from(href.is_some_and(|it| has_extension(&it.value, &DISKS) && !it.value.contains("://")));
            }
            Ok(Event::Eof) | Err(_) => return Ok(count),
            Ok(_) => {}
        }
    }
}

/// XML is UTF-8, or UTF-16 with a byte order mark.
fn decode(bytes: &[u8]) -> String {
    let unit = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8_lossy(bytes).into_owned(),
    };
    String::from_utf16_lossy(&bytes.as_chunks::<2>().0.iter().map(|pair| unit(*pair)).collect::<Vec<_>>())
}

fn members(archive: &ReadFile) -> Result<Vec<Member>> {
    let mut tar = tar::Archive::new(Headers { archive, position: 0, budget: MAX_ARCHIVE_HEADERS });
    let member = |entry: io::Result<tar::Entry<'_, _>>| {
        let entry = entry?;
        let name = String::from_utf8_lossy(&entry.path_bytes()).replace(char::is_control, "?");
        let name = name.trim_start_matches("./").trim_start_matches('/').to_owned();
        let is_plain = entry.header().entry_type().is_file();
        io::Result::Ok(Member { name, offset: entry.raw_file_position(), len: entry.size(), is_plain })
    };
    let listed = tar.entries_with_seek().and_then(|entries| entries.map(member).collect::<io::Result<Vec<_>>>());
    listed.or_else(|error| match error.downcast::<Error>() {
        Ok(error) => Err(error),
        Err(error) => archive.damaged(format!("{}: is the file truncated?", error.to_string().escape_debug())),
    })
}

/// Bounds what is read, because `tar` keeps long names in memory.
struct Headers<'a> {
    archive: &'a ReadFile,
    position: u64,
    budget: u64,
}

impl Read for Headers<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some(budget) = self.budget.checked_sub(into.len() as u64) else {
            return self.archive.refused("this archive has too many members for an OVA").map_err(io::Error::other);
        };
        let len = self.archive.read_some(self.position, into).map_err(io::Error::other)?;
        (self.position, self.budget) = (self.position + len as u64, budget);
        Ok(len)
    }
}

impl Seek for Headers<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
            SeekFrom::End(distance) => self.archive.len.checked_add_signed(distance),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
