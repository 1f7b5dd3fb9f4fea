//! From a backup into a volume that has never held anything.

use crate::progress::Update;
use crate::transfer::Job;
use crate::transfer::device::{Device, Socket};
use levee_backup::Piece;
use tokio::sync::mpsc::Receiver;
use tokio::sync::mpsc::error::TryRecvError;

/// Writes pieces, in any order, until there are no more.
pub fn write_pieces(socket: &Socket, mut pieces: Receiver<Piece>, job: &Job) -> anyhow::Result<()> {
    let mut device = Device::new(socket, job)?;
    loop {
        // The repository is waited for only while the volume has nothing to do.
        let next =
            if device.is_idle() { pieces.blocking_recv().ok_or(TryRecvError::Disconnected) } else { pieces.try_recv() };
        match next {
            Ok(Piece { offset, bytes }) => {
                device.write(offset, &bytes)?;
                job.progress.report(Update::Advance(bytes.len() as u64));
            }
            Err(TryRecvError::Empty) => drop(device.turn()?),
            Err(TryRecvError::Disconnected) => return device.finish(),
        }
    }
}
