//! From a volume into a file.

use crate::limits::{TRANSFER_PIECE, TRANSFER_QUEUE, TRANSFER_WINDOW};
use crate::progress::Update;
use crate::transfer::device::{Device, Socket};
use crate::transfer::{Job, Moved};
use levee_image::{Checksum, Format, Writer, is_zero};
use levee_proto::api::ByteRange;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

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
        let read = read_ranges(&mut device, &mapped.unwrap_or(everything), sender, job);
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

/// The pieces that overlap the ranges, each once. They are aligned, since image formats allocate whole clusters.
fn pieces_of(ranges: &[ByteRange], size: u64) -> impl Iterator<Item = u64> {
    let (piece, mut next) = (TRANSFER_PIECE as u64, 0);
    ranges.iter().flat_map(move |range| {
        let start = (range.offset / piece * piece).max(next);
        let end = range.offset.saturating_add(range.length).min(size);
        next = next.max(end.next_multiple_of(piece));
        (start..end).step_by(TRANSFER_PIECE)
    })
}

/// Reads parts of the volume, and hands on what is not zero, in order.
fn read_ranges(device: &mut Device, ranges: &[ByteRange], pieces: SyncSender<Piece>, job: &Job) -> anyhow::Result<()> {
    let size = device.capacity();
    let len_at = |offset: u64| (size - offset).min(TRANSFER_PIECE as u64) as usize;
    let mut offsets = pieces_of(ranges, size).peekable();
    // Requested pieces by offset, with their data once it has arrived.
    let mut window: BTreeMap<u64, Option<Vec<u8>>> = BTreeMap::new();
    while offsets.peek().is_some() || !window.is_empty() {
        while ((window.len() * TRANSFER_PIECE) as u64) < TRANSFER_WINDOW
            && let Some(tag) = device.free_slot()
            && let Some(offset) = offsets.next()
        {
            device.read(tag, offset, len_at(offset));
            window.insert(offset, None);
        }
        for (tag, offset) in device.turn()? {
            window.insert(offset, Some(device.data(tag, len_at(offset))));
        }
        while let Some(bytes) = window.first_entry().and_then(|mut first| first.get_mut().take())
            && let Some((offset, _)) = window.pop_first()
        {
            job.progress.report(Update::Position(offset + bytes.len() as u64));
            if !is_zero(&bytes) && pieces.send((offset, bytes)).is_err() {
                // The other side has failed, and tells why.
                return Ok(());
            }
        }
    }
    Ok(())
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
        let offsets: Vec<u64> = pieces_of(&ranges.map(ByteRange::from), 6 * piece + 4096).collect();
        assert_eq!(offsets, [0, piece, 5 * piece, 6 * piece]);
    }
}
