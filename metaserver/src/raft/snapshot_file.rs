//! The file of one snapshot.
//!
//! ```text
//! magic (8) | length of meta (4) | meta, JSON | state: lines, zstd | CRC-32C of all before (4) | magic (8)
//! ```

use super::types::{Meta, Types};
use anyhow::{Context, bail, ensure};
use levee_meta_state::{Frozen, State};
use openraft::type_config::alias::SnapshotOf;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context as Waker, Poll};
use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite, ReadBuf};

/// Where a member keeps its snapshots.
pub const DIRECTORY: &str = "snapshots";
/// The digit is the version.
const MAGIC: &[u8; 8] = b"LVMETA1\n";
const FORMAT: u32 = 1;
const TRAILER: u64 = 4 + MAGIC.len() as u64;
/// Bytes of the meta data: a membership of a few members.
const MAX_META: u32 = 1 << 20;
/// Fast: a snapshot competes with commits for the processor.
const LEVEL: i32 = 1;
const BUFFER: usize = 1 << 20;

pub type SnapshotData = (Meta, SnapshotFile);
pub type Snapshot = SnapshotOf<Types, SnapshotData>;

/// A snapshot's file, as it is sent and received.
pub struct SnapshotFile {
    file: tokio::fs::File,
    path: PathBuf,
    /// Nobody else has it: it goes when it is dropped.
    partial: bool,
    /// What is in it, once that was checked.
    state: Option<State>,
}

impl SnapshotFile {
    /// An empty file at `path` to receive another member's snapshot in.
    pub async fn receive(path: PathBuf) -> io::Result<SnapshotFile> {
        let options = File::options().create_new(true).read(true).write(true).to_owned();
        let file = tokio::fs::OpenOptions::from(options).open(&path).await?;
        Ok(SnapshotFile { file, path, partial: true, state: None })
    }

    /// The named snapshot at `path`.
    pub async fn open(path: PathBuf) -> io::Result<SnapshotFile> {
        Ok(SnapshotFile { file: tokio::fs::File::open(&path).await?, path, partial: false, state: None })
    }

    /// The form in which openraft takes it.
    pub fn into_snapshot(self, meta: Meta) -> Snapshot {
        let (last_log_id, last_membership) = (meta.last_log_id, meta.last_membership.clone());
        Snapshot { meta: openraft::SnapshotMeta { last_log_id, last_membership }, snapshot: (meta, self) }
    }

    /// Reads what was received, to the end, and remembers it; durable when this returns.
    pub fn check(&mut self, meta: &Meta) -> anyhow::Result<()> {
        self.state = Some(read_file(&self.path, meta)?);
        File::open(&self.path)?.sync_all()?;
        Ok(())
    }

    /// The level of what was received.
    pub fn level(&self, meta: &Meta) -> anyhow::Result<u32> {
        read_level(&self.path, meta)
    }

    /// What was checked, and where it is; nobody removes that any more.
    pub fn into_checked(mut self) -> Option<(State, PathBuf)> {
        let state = self.state.take()?;
        self.partial = false;
        Some((state, self.path.clone()))
    }
}

/// The file of the snapshot `id` in a directory of snapshots.
pub fn path_in(dir: &Path, id: &str) -> PathBuf {
    dir.join(format!("{id}.snapshot"))
}

/// Refuses a member's snapshot if a newer release wrote it. Damage is reported when it is loaded.
pub fn refuse_newer(member: &Path, meta: &Meta, level: u32) -> anyhow::Result<()> {
    let path = path_in(&member.join(DIRECTORY), &meta.snapshot_id);
    match read_level(&path, meta) {
        Ok(found) => Ok(levee_format::check_level(path.display(), found, level)?),
        Err(error) if levee_format::may_be_newer(error.as_ref()) => Err(error.context(path.display().to_string())),
        Err(_) => Ok(()),
    }
}

/// Writes a whole file; durable when this returns.
pub fn write_file(path: &Path, meta: &Meta, state: &Frozen) -> anyhow::Result<()> {
    let file = File::options().create_new(true).write(true).open(path)?;
    let mut summed = Summed { inner: BufWriter::with_capacity(BUFFER, file), sum: 0 };
    let head = serde_json::to_vec(meta)?;
    summed.write_all(MAGIC)?;
    summed.write_all(&u32::try_from(head.len())?.to_le_bytes())?;
    summed.write_all(&head)?;
    let mut encoder = zstd::stream::write::Encoder::new(&mut summed, LEVEL)?;
    state.save(&mut encoder)?;
    encoder.finish()?;
    let Summed { mut inner, sum } = summed;
    inner.write_all(&sum.to_le_bytes())?;
    inner.write_all(MAGIC)?;
    inner.into_inner().map_err(io::IntoInnerError::into_error)?.sync_all()?;
    Ok(())
}

/// Reads a file that should be the snapshot of `meta`, and checks all of it.
pub fn read_file(path: &Path, meta: &Meta) -> anyhow::Result<State> {
    read_with(path, meta, |lines| State::load(lines))
}

/// Checks the file's versions and checksum, and returns the level of its state without parsing the records.
pub fn read_level(path: &Path, meta: &Meta) -> anyhow::Result<u32> {
    read_with(path, meta, |lines| State::saved_level(lines))
}

fn read_with<T>(
    path: &Path,
    meta: &Meta,
    parse: impl FnOnce(&mut dyn BufRead) -> Result<T, levee_meta_state::Error>,
) -> anyhow::Result<T> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    ensure!(length > TRAILER + 12, "it has {length} bytes only");
    let mut trailer = [0; TRAILER as usize];
    file.seek(io::SeekFrom::End(-(TRAILER as i64)))?;
    file.read_exact(&mut trailer)?;
    let (sum, magic) = trailer.split_at(4);
    file.rewind()?;
    // A later version does not end with this magic. If the file does, another digit in its head is damage.
    if magic != MAGIC {
        let mut first = [0; MAGIC.len()];
        file.read_exact(&mut first)?;
        if let [b'L', b'V', b'M', b'E', b'T', b'A', digit @ b'1'..=b'9', _] = first {
            levee_format::check_version("the file", (digit - b'0').into(), FORMAT)?;
        }
        bail!("it ends early");
    }
    let mut summed = Summed { inner: BufReader::with_capacity(BUFFER, file.take(length - TRAILER)), sum: 0 };
    check_head(&mut summed, meta)?;
    let state = {
        let decoder = zstd::stream::read::Decoder::new(&mut summed)?;
        parse(&mut BufReader::with_capacity(BUFFER, decoder)).map_err(Into::into)
    };
    // A wrong sum tells more than what the wrong bytes led to.
    io::copy(&mut summed, &mut io::sink())?;
    ensure!(summed.sum.to_le_bytes() == sum, "its checksum is wrong");
    state
}

fn check_head(from: &mut impl Read, meta: &Meta) -> anyhow::Result<()> {
    let (mut magic, mut length) = ([0; 8], [0; 4]);
    from.read_exact(&mut magic)?;
    ensure!(&magic == MAGIC, "it is no snapshot of this format");
    from.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length);
    ensure!(length <= MAX_META, "its head is damaged");
    let mut head = vec![0; length as usize];
    from.read_exact(&mut head)?;
    let found: Meta = serde_json::from_slice(&head).context("its head is damaged")?;
    if found != *meta {
        bail!("it is the snapshot {}, not {}", found.snapshot_id, meta.snapshot_id);
    }
    Ok(())
}

/// Sums up what goes through.
struct Summed<T> {
    inner: T,
    sum: u32,
}

impl<T: Write> Write for Summed<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let n = self.inner.write(bytes)?;
        self.sum = crc32c::crc32c_append(self.sum, &bytes[..n]);
        Ok(n)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl<T: Read> Read for Summed<T> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let n = self.inner.read(bytes)?;
        self.sum = crc32c::crc32c_append(self.sum, &bytes[..n]);
        Ok(n)
    }
}

impl Drop for SnapshotFile {
    fn drop(&mut self) {
        if self.partial {
            // Renamed if it was installed; else nobody needs it.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

impl AsyncRead for SnapshotFile {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Waker<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.file).poll_read(cx, to)
    }
}

impl AsyncWrite for SnapshotFile {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Waker<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.file).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Waker<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.file).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Waker<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.file).poll_shutdown(cx)
    }
}

impl AsyncSeek for SnapshotFile {
    fn start_seek(mut self: Pin<&mut Self>, position: io::SeekFrom) -> io::Result<()> {
        Pin::new(&mut self.file).start_seek(position)
    }

    fn poll_complete(mut self: Pin<&mut Self>, cx: &mut Waker<'_>) -> Poll<io::Result<u64>> {
        Pin::new(&mut self.file).poll_complete(cx)
    }
}
