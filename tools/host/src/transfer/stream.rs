//! What has changed between two snapshots as a stream of bytes, from one cluster to another.
//!
//! A header, then records: each says that a range is zero, or brings its data; the last one that nothing is missing.
//! Everything has a CRC-32C. Records say up to where the disk is complete, so that a transfer that broke off can go on
//! there.

use crate::progress::Update;
use crate::transfer::Job;
use crate::transfer::device::{Device, Socket};
use anyhow::{Context, Result, bail, ensure};
use levee_backup::{BLOCK, Change, REGION};
use levee_proto::api::is_valid_name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use tokio::sync::mpsc::Receiver;
use uuid::Uuid;

/// The last two digits are the version.
const MAGIC: &[u8; 8] = b"LVDIFF01";
const FORMAT: u32 = 1;
/// Bytes of the header's JSON; it has two names and five UUIDs.
const MAX_HEADER: u32 = 4096;
/// Kind, then three numbers: of a range its offset and length, and up to where everything was sent.
const RECORD: usize = 4 + 3 * 8;

/// What a stream brings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// Of the disk, bytes.
    pub size: u64,
    /// The snapshot that has to be there already; none: an empty disk.
    pub from: Option<String>,
    /// The snapshot that it leads to.
    pub to: String,
    /// What lies before is left out: it was transferred earlier.
    #[serde(default)]
    pub after: u64,
    /// The exported volume. Streams of release 0.2.0 have none of the UUIDs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_uuid: Option<Uuid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_uuid: Option<Uuid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_uuid: Option<Uuid>,
    /// The identities of the snapshots' contents, which copies share with their originals; absent if unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_content: Option<Uuid>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_content: Option<Uuid>,
    /// The bytes of data that follow, at most. Streams of release 0.4.0 do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<u64>,
}

impl Header {
    /// Equal for streams of which one can resume the other.
    pub fn id(&self) -> String {
        let id = |uuid: Option<Uuid>, name: &str| uuid.map_or_else(|| format!("@{name}"), |uuid| uuid.to_string());
        let from = self.from.as_deref().map(|name| id(self.from_content.or(self.from_uuid), name));
        format!("{}:{}:{}", self.size, from.unwrap_or_default(), id(self.to_content.or(self.to_uuid), &self.to))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Zeros = 0,
    Data = 1,
    End = 2,
}

struct Record {
    kind: Kind,
    offset: u64,
    len: u64,
    complete: u64,
}

fn put(to: &mut impl Write, record: &Record, data: &[u8]) -> Result<()> {
    let mut head = [0; RECORD];
    head[..4].copy_from_slice(&(record.kind as u32).to_le_bytes());
    for (to, number) in head[4..].as_chunks_mut::<8>().0.iter_mut().zip([record.offset, record.len, record.complete]) {
        to.copy_from_slice(&number.to_le_bytes());
    }
    let crc = crc32c::crc32c_append(crc32c::crc32c(&head), data);
    to.write_all(&head)?;
    to.write_all(data)?;
    to.write_all(&crc.to_le_bytes()).context("the stream cannot be written")
}

/// Writes the changes of these regions as they come. The stream is incomplete until [`end`].
pub fn send(
    mut to: impl Write,
    header: &Header,
    mut regions: BTreeSet<u64>,
    mut changes: Receiver<Change>,
) -> Result<()> {
    let text = serde_json::to_vec(header)?;
    to.write_all(MAGIC)?;
    to.write_all(&(text.len() as u32).to_le_bytes())?;
    to.write_all(&text)?;
    to.write_all(&crc32c::crc32c(&text).to_le_bytes())?;
    while let Some(change) = changes.blocking_recv() {
        let complete = regions.first().map_or(header.size, |region| region * REGION);
        let at = |block: u16| change.region * REGION + u64::from(block) * BLOCK as u64;
        // Zeros first, over all of it: there is no need to find the holes.
        let mut zero = |from: u16, end: u16| {
            if from >= end {
                return Ok(());
            }
            let (offset, len) = (at(from), at(end).min(header.size) - at(from));
            put(&mut to, &Record { kind: Kind::Zeros, offset, len, complete }, &[])
        };
        for range in &change.changed {
            let mut from = range.start;
            let runs = change.data.iter().map(|(start, bytes)| *start..*start + (bytes.len() / BLOCK) as u16);
            for run in runs.filter(|run| run.start < range.end && run.end > range.start) {
                zero(from, run.start)?;
                from = from.max(run.end);
            }
            zero(from, range.end)?;
        }
        for (start, bytes) in &change.data {
            let len = bytes.len() as u64;
            put(&mut to, &Record { kind: Kind::Data, offset: at(*start), len, complete }, bytes)?;
        }
        regions.remove(&change.region);
    }
    ensure!(regions.is_empty(), "not everything that has changed was read");
    to.flush().context("the stream cannot be written")
}

/// Completes the stream of a disk of this size.
pub fn end(mut to: impl Write, size: u64) -> Result<()> {
    put(&mut to, &Record { kind: Kind::End, offset: size, len: 0, complete: size }, &[])?;
    to.flush().context("the stream cannot be written")
}

/// Reads what a stream brings, before its records.
pub fn read_header(from: &mut impl Read) -> Result<Header> {
    let what = "this is not a stream of `levee snapshot export-diff`";
    let mut magic = [0; MAGIC.len()];
    from.read_exact(&mut magic).context(what)?;
    let version = magic.strip_prefix(&MAGIC[..6]).and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
    levee_format::check_version("the stream", version.context(what)?, FORMAT)?;
    ensure!(magic == *MAGIC, what);
    let len = number(from)?;
    ensure!(len <= MAX_HEADER, "the stream is damaged");
    let mut text = vec![0; len as usize];
    from.read_exact(&mut text).context("the stream ends early")?;
    ensure!(number(from)? == crc32c::crc32c(&text), "the stream is damaged");
    let header: Header = levee_format::parse("the stream", &text)?;
    let has_names = header.from.iter().chain([&header.to]).all(|name| is_valid_name(name));
    ensure!(has_names && header.after <= header.size, "the stream is damaged");
    Ok(header)
}

fn number(from: &mut impl Read) -> Result<u32> {
    let mut bytes = [0; 4];
    from.read_exact(&mut bytes).context("the stream ends early")?;
    Ok(u32::from_le_bytes(bytes))
}

/// The next record, with its data; checked.
fn next(from: &mut impl Read, size: u64) -> Result<(Record, Vec<u8>)> {
    let mut head = [0; RECORD];
    from.read_exact(&mut head).context("the stream ends early")?;
    let numbers: Vec<u64> = head[4..].as_chunks::<8>().0.iter().map(|number| u64::from_le_bytes(*number)).collect();
    let (offset, len, complete) = (numbers[0], numbers[1], numbers[2]);
    let kind = match head[0] {
        0 => Kind::Zeros,
        1 => Kind::Data,
        2 => Kind::End,
        _ => bail!("the stream is damaged"),
    };
    let is_within = offset.checked_add(len).is_some_and(|end| end <= size) && complete <= size;
    ensure!(is_within && (kind != Kind::Data || len <= REGION), "the stream is damaged");
    let mut data = vec![0; if kind == Kind::Data { len as usize } else { 0 }];
    from.read_exact(&mut data).context("the stream ends early")?;
    ensure!(number(from)? == crc32c::crc32c_append(crc32c::crc32c(&head), &data), "the stream is damaged");
    Ok((Record { kind, offset, len, complete }, data))
}

/// Writes what a stream brings to a volume. Where it ends early, what was complete before is durable, and
/// [`Job::durable`] says how far that goes.
pub fn receive(from: &mut impl Read, header: &Header, socket: &Socket, job: &Job) -> Result<()> {
    let mut device = Device::new(socket, job)?;
    let mut complete = header.after;
    let outcome = loop {
        let (record, data) = match next(from, header.size) {
            Ok(next) => next,
            Err(e) => break Err(e),
        };
        complete = complete.max(record.complete);
        match record.kind {
            Kind::Zeros => device.zero(record.offset, record.offset + record.len)?,
            Kind::Data => device.write(record.offset, &data)?,
            Kind::End => break Ok(()),
        }
        job.progress.report(Update::Advance(record.len));
    };
    device.finish()?;
    job.set_durable(complete);
    outcome.with_context(|| format!("the stream is incomplete: continue with `export-diff --after {complete}`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream() -> (Header, Vec<u8>) {
        let header = Header { size: 3 * REGION, from: Some("a".into()), to: "b".into(), ..Header::default() };
        let (sender, changes) = tokio::sync::mpsc::channel(8);
        let change = |region, changed, data| Change { region, changed, data };
        // The second region is read before the first.
        sender.try_send(change(2, vec![0..1, 5..6], vec![])).expect("room");
        sender.try_send(change(0, vec![1..6, 8..9], vec![(2, vec![7; 2 * BLOCK]), (8, vec![8; BLOCK])])).expect("room");
        drop(sender);
        let mut bytes = vec![];
        send(&mut bytes, &header, [0, 2].into(), changes).expect("memory takes it");
        end(&mut bytes, header.size).expect("memory takes it");
        (header, bytes)
    }

    fn read(mut bytes: &[u8]) -> Result<Vec<(Kind, u64, u64, u64)>> {
        let header = read_header(&mut bytes)?;
        let (mut all, blocks) = (vec![], |bytes: u64| bytes / BLOCK as u64);
        loop {
            let (Record { kind, offset, len, complete }, data) = next(&mut bytes, header.size)?;
            assert!(data.iter().all(|byte| u64::from(*byte) == if offset == 8 * BLOCK as u64 { 8 } else { 7 }));
            all.push((kind, blocks(offset), blocks(len), blocks(complete)));
            if kind == Kind::End {
                return Ok(all);
            }
        }
    }

    #[test]
    fn a_stream_has_zeros_and_data_and_an_end() {
        let (header, bytes) = stream();
        assert_eq!(read_header(&mut bytes.as_slice()).expect("a header"), header);
        let expected = [
            (Kind::Zeros, 2048, 1, 0),
            (Kind::Zeros, 2053, 1, 0),
            (Kind::Zeros, 1, 1, 0),
            (Kind::Zeros, 4, 2, 0),
            (Kind::Data, 2, 2, 0),
            (Kind::Data, 8, 1, 0),
            (Kind::End, 3072, 0, 3072),
        ];
        assert_eq!(read(&bytes).expect("whole"), expected);
    }

    #[test]
    fn what_is_cut_or_changed_is_refused() {
        let (_, bytes) = stream();
        for at in (0..bytes.len()).step_by(7) {
            assert!(read(&bytes[..at]).is_err(), "cut at {at}");
            let mut bad = bytes.clone();
            bad[at] ^= 0x10;
            assert!(read(&bad).is_err(), "changed at {at}");
        }
    }

    #[test]
    fn streams_of_namesakes_differ() {
        let old: Header = serde_json::from_str(r#"{"size":4096,"from":"a","to":"b","after":0}"#).unwrap();
        let uuid = |number| Some(Uuid::from_u128(number));
        let new = Header { from_uuid: uuid(1), to_uuid: uuid(2), ..old.clone() };
        assert_eq!(Header { after: 4096, ..new.clone() }.id(), new.id());
        assert_eq!(Header { to_uuid: uuid(3), to_content: uuid(2), ..new.clone() }.id(), new.id());
        for other in [old, Header { to_uuid: uuid(3), ..new.clone() }, Header { from: None, ..new.clone() }] {
            assert_ne!(other.id(), new.id());
        }
    }

    #[test]
    fn a_stream_of_a_newer_release_is_refused() {
        let message = read_header(&mut &b"LVDIFF02"[..]).unwrap_err().to_string();
        assert!(message.starts_with("the stream was written by a newer Levee (it has format version 2"), "{message}");
    }
}
