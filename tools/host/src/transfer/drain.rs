//! From a volume into a file.

use super::read::read_ranges;
use crate::limits::{TRANSFER_PIECE, TRANSFER_QUEUE};
use crate::progress::Update;
use crate::transfer::device::{Device, Socket};
use crate::transfer::{Job, Moved};
use levee_image::{Checksum, Format, Writer, is_zero};
use levee_proto::api::ByteRange;
use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};

/// Bytes of the disk, in ascending order, without those that are zero.
type Piece = (u64, Vec<u8>);

/// Writes what a volume holds to a file that is new and open for writing; `path` is for messages. Only what is `mapped`
/// is read, if that is known: ranges in order, of which the rest is zeros.
pub fn drain(
    socket: &Socket,
    mapped: Option<Vec<ByteRange>>,
    (file, path): (File, &Path),
    format: Format,
    job: &Job,
) -> anyhow::Result<Moved> {
    let mut device = Device::new(socket, job)?;
    let size = device.capacity();
    let mut writer = Writer::create(file, path, format, size)?;
    let (sender, pieces) = sync_channel(TRANSFER_QUEUE);
    let (checksum, data) = std::thread::scope(|scope| {
        let writing = scope.spawn(move || -> anyhow::Result<_> {
            let sums = write_pieces(&mut writer, &pieces, size)?;
            Ok((writer, sums))
        });
        let everything = vec![ByteRange { offset: 0, length: size }];
        let read =
            read_ranges(&mut device, aligned(&mapped.unwrap_or(everything), size), None, move |offset, bytes| {
                job.progress.report(Update::Position(offset + bytes.len() as u64));
                is_zero(&bytes) || sender.send((offset, bytes)).is_ok()
            });
        let written = writing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // Where writing failed, reading has come to an early end.
        let (writer, sums) = written?;
        read?;
        // Only a disk that was read as a whole makes an image.
        writer.finish()?;
        anyhow::Ok(sums)
    })?;
    device.finish()?;
    job.progress.report(Update::Position(size));
    Ok(Moved { size, data, checksum })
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

/// Writes pieces until there are no more. The disk's checksum, and the bytes that were not zero.
fn write_pieces(writer: &mut Writer, pieces: &Receiver<Piece>, size: u64) -> anyhow::Result<(u32, u64)> {
    let mut checksum = Checksum::default();
    let mut data = 0;
    while let Ok((offset, bytes)) = pieces.recv() {
        checksum.add(offset, &bytes);
        data += bytes.len() as u64;
        writer.write(offset, &bytes)?;
    }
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
