//! From a file into a volume.

use crate::limits::{TRANSFER_PIECE, TRANSFER_QUEUE, TRANSFER_TICK};
use crate::progress::{Progress, Update};
use crate::transfer::{Difference, Job, Moved, Overwrite};
use anyhow::ensure;
use levee_image::{Checksum, Image, data_runs};
use levee_proto::BLOCK_SIZE;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};

/// Bytes of the disk that are not all zero: whole blocks, at most [`TRANSFER_PIECE`].
struct Piece {
    offset: u64,
    bytes: Vec<u8>,
}

/// Makes a volume hold what an image holds, and zeros behind it.
pub fn fill(image: Image, mut target: Overwrite, job: &Job) -> anyhow::Result<Moved> {
    // The end of a stream may block too.
    let ((), moved) = copy(image, Image::finish, &mut target, job)?;
    target.finish().map(|_| moved)
}

/// What [`fill`] would change. Returns the image ready for that.
pub fn compare(image: Image, target: Overwrite, job: &Job) -> anyhow::Result<(Image, Difference)> {
    let mut target = target.dry_run();
    let (mut image, _) = copy(image, Ok, &mut target, job)?;
    image.rewind();
    Ok((image, target.finish()?))
}

/// `end` gets the image on the thread that has read it.
fn copy<T: Send + 'static>(
    mut image: Image,
    end: fn(Image) -> levee_image::Result<T>,
    target: &mut Overwrite,
    job: &Job,
) -> anyhow::Result<(T, Moved)> {
    let (size, needed) = (target.capacity(), image.size());
    ensure!(needed <= size, "the image's disk of {needed} bytes does not fit a volume of {size} bytes");
    job.begin(size);
    let ((sender, pieces), progress) = (sync_channel(TRANSFER_QUEUE), job.progress.clone());
    let read = move || {
        let checksum = read_pieces(&mut image, &sender, size, &progress)?;
        let ended = end(image)?;
        drop(sender);
        anyhow::Ok((ended, checksum))
    };
    // Not joined if writing fails or is cancelled: it may be blocked on a pipe or a server.
    let reader = std::thread::Builder::new().spawn(read)?;
    let data = write_pieces(target, pieces)?;
    let (ended, checksum) = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    job.progress.report(Update::Position(size));
    Ok((ended, Moved { size, data, checksum }))
}

/// Reads the image from start to end. The checksum of a volume of `size` bytes that holds it.
fn read_pieces(image: &mut Image, pieces: &SyncSender<Piece>, size: u64, progress: &Progress) -> anyhow::Result<u32> {
    const BLOCK: u64 = BLOCK_SIZE as u64;
    const PIECE: u64 = TRANSFER_PIECE as u64;
    let mut checksum = Checksum::default();
    let mut at = 0;
    while let Some(data) = image.next_data(at)? {
        let start = data / BLOCK * BLOCK;
        let end = ((data / PIECE + 1) * PIECE).min(image.size());
        let len = (end - start) as usize;
        // A disk that ends within a block goes on with zeros.
        let mut bytes = vec![0; len.next_multiple_of(BLOCK_SIZE)];
        image.read(start, &mut bytes[..len])?;
        checksum.add(start, &bytes);
        for run in data_runs(&bytes, BLOCK_SIZE) {
            let piece = Piece { offset: start + run.start as u64, bytes: bytes[run].to_vec() };
            if pieces.send(piece).is_err() {
                // The other side has failed, and tells why.
                anyhow::bail!("interrupted");
            }
        }
        // Reported here, because long runs of zeros never reach the writer.
        progress.report(Update::Position(end));
        at = end;
    }
    Ok(checksum.finish(size))
}

/// Writes pieces until there are no more. Returns how many bytes they had.
fn write_pieces(target: &mut Overwrite, pieces: Receiver<Piece>) -> anyhow::Result<u64> {
    let mut data = 0;
    loop {
        match next_piece(target, &pieces) {
            Ok(Piece { offset, bytes }) => {
                target.put(offset, &bytes)?;
                data += bytes.len() as u64;
            }
            Err(TryRecvError::Empty) => target.turn()?,
            Err(TryRecvError::Disconnected) => return Ok(data),
        }
    }
}

/// Waits for the file only while the volume has nothing to do.
fn next_piece(target: &Overwrite, pieces: &Receiver<Piece>) -> Result<Piece, TryRecvError> {
    if !target.is_idle() {
        return pieces.try_recv();
    }
    pieces.recv_timeout(TRANSFER_TICK).map_err(|e| match e {
        RecvTimeoutError::Timeout => TryRecvError::Empty,
        RecvTimeoutError::Disconnected => TryRecvError::Disconnected,
    })
}
