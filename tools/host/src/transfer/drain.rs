//! From a volume into a file, a device or a pipe.

use super::read::read_ranges;
use crate::limits::{TRANSFER_PIECE, TRANSFER_QUEUE, TRANSFER_TICK};
use crate::progress::Update;
use crate::transfer::device::{Device, Socket};
use crate::transfer::{Job, Moved};
use anyhow::Context;
use levee_image::{Checksum, Writer, data_bytes, is_zero};
use levee_proto::api::ByteRange;
use std::ops::Range;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};

/// Bytes of the disk, in ascending order, without those that are zero. `None` follows the last of a complete disk.
type Piece = Option<(u64, Vec<u8>)>;

/// Writes what a volume holds to the writer that `create` returns for its size. Only what is `mapped` is read, if that
/// is known: ranges in order, of which the rest is zeros.
pub fn drain(
    socket: &Socket,
    mapped: Option<Vec<ByteRange>>,
    create: impl FnOnce(u64) -> levee_image::Result<Writer>,
    job: &Job,
) -> anyhow::Result<Moved> {
    let mut device = Device::new(socket, job)?;
    let size = device.capacity();
    let writer = create(size)?;
    let ((sender, pieces), (acknowledge, written)) = (channel(), channel());
    // Not joined if reading fails or is cancelled: it may be blocked on a pipe.
    let writing = std::thread::Builder::new().spawn(move || write_pieces(writer, &pieces, &acknowledge, size))?;
    let (everything, mut queued) = (vec![ByteRange { offset: 0, length: size }], 0);
    let ranges = mapped.unwrap_or(everything);
    let is_complete = read_ranges(&mut device, aligned(&ranges, size), None, |offset, bytes| {
        job.progress.report(Update::Position(offset + bytes.len() as u64));
        if is_zero(&bytes) {
            return true;
        }
        queued += 1;
        sender.send(Some((offset, bytes))).is_ok() && (queued < TRANSFER_QUEUE || wait_for_writer(&written, job))
    })?;
    // If the writer has failed, it returns the reason below.
    if is_complete && sender.send(None).is_ok() {
        while wait_for_writer(&written, job) {}
    }
    job.check()?;
    let (checksum, data) = writing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    device.finish()?;
    job.progress.report(Update::Position(size));
    Ok(Moved { size, data, checksum })
}

/// Waits until one more piece is written. Returns false if the writer has ended, or the job is cancelled.
fn wait_for_writer(written: &Receiver<()>, job: &Job) -> bool {
    loop {
        match written.recv_timeout(TRANSFER_TICK) {
            Err(RecvTimeoutError::Timeout) if job.check().is_ok() => {}
            received => return received.is_ok(),
        }
    }
}

/// Extends the ranges to whole pieces, each once, since image formats allocate whole clusters.
fn aligned(ranges: &[ByteRange], size: u64) -> impl Iterator<Item = Range<u64>> {
    let (piece, mut next) = (TRANSFER_PIECE as u64, 0);
    ranges.iter().map(move |range| {
        let start = (range.offset / piece * piece).max(next);
        next = next.max(range.offset.saturating_add(range.length).min(size).next_multiple_of(piece));
        start..next.min(size)
    })
}

/// Returns the disk's checksum, and the bytes that were not zero. Only a disk that was read as a whole is finished.
fn write_pieces(
    mut writer: Writer,
    pieces: &Receiver<Piece>,
    written: &Sender<()>,
    size: u64,
) -> anyhow::Result<(u32, u64)> {
    let mut checksum = Checksum::default();
    let mut data = 0;
    while let Some((offset, bytes)) = pieces.recv().context("the volume was not read completely")? {
        checksum.add(offset, &bytes);
        data += data_bytes(&bytes);
        writer.write(offset, &bytes)?;
        written.send(())?;
    }
    writer.finish()?;
    Ok((checksum.finish(size), data))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_piece_with_data_is_read_once() {
        let piece = TRANSFER_PIECE as u64;
        let ranges = [4096..8192, 16384..piece + 1, piece + 8192..2 * piece, 5 * piece + 4096..9 * piece];
        let read: Vec<_> = aligned(&ranges.map(ByteRange::from), 6 * piece + 4096).collect();
        assert_eq!(read, [0..piece, piece..2 * piece, 2 * piece..2 * piece, 5 * piece..6 * piece + 4096]);
    }
}
