//! Sends a snapshot to another member, piece by piece. `receive` is the other side.

use super::messages::SnapshotPiece;
use super::network::{Failure, Peer};
use super::types::{SnapshotData, Types, Vote};
use crate::limits::{SNAPSHOT_CHUNK, UNREACHABLE_PAUSE};
use openraft::StorageError;
use openraft::errors::{ErrorSource, StreamingError};
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// After that many failures of one piece, openraft starts over with the newest snapshot.
const ATTEMPTS: u32 = 5;

/// Returns the member's vote once it has installed the snapshot, or as soon as that vote is higher than `vote`.
pub async fn send_snapshot(
    peer: &Peer,
    vote: Vote,
    (meta, mut file): SnapshotData,
    ttl: Duration,
) -> Result<Vote, StreamingError<Types>> {
    let mut offset = 0;
    loop {
        let mut data = Vec::new();
        let read = (&mut file).take(SNAPSHOT_CHUNK).read_to_end(&mut data).await;
        let length = read.map_err(|e| StorageError::read_snapshot(None, ErrorSource::from_error(&e)))? as u64;
        let done = length < SNAPSHOT_CHUNK;
        let theirs = send_piece(peer, SnapshotPiece { vote, meta: meta.clone(), offset, data, done }, ttl).await?;
        if done || theirs > vote {
            return Ok(theirs);
        }
        offset += length;
    }
}

async fn send_piece(peer: &Peer, piece: SnapshotPiece, ttl: Duration) -> Result<Vote, Failure> {
    for _ in 1..ATTEMPTS {
        if let Ok(vote) = peer.send_piece(piece.clone(), ttl).await {
            return Ok(vote);
        }
        tokio::time::sleep(UNREACHABLE_PAUSE).await;
    }
    peer.send_piece(piece, ttl).await
}
