//! Sends a snapshot to another member, piece by piece. `receive` is the other side.

use super::messages::SnapshotPiece;
use super::snapshot_file::SnapshotData;
use super::types::{Types, Vote};
use crate::limits::{SNAPSHOT_CHUNK, UNREACHABLE_PAUSE};
use openraft::StorageError;
use openraft::errors::{ErrorSource, RPCError, StreamingError};
use tokio::io::AsyncReadExt;

/// After that many failures of one piece, openraft starts over with the newest snapshot.
const ATTEMPTS: u32 = 5;

/// Returns the member's vote once it has installed the snapshot, or as soon as that vote is higher than `vote`.
pub async fn send_snapshot<F: Future<Output = Result<Vote, RPCError<Types>>>>(
    vote: Vote,
    (meta, mut file): SnapshotData,
    send: impl Fn(SnapshotPiece) -> F,
) -> Result<Vote, StreamingError<Types>> {
    let mut offset = 0;
    loop {
        let mut data = Vec::new();
        let read = (&mut file).take(SNAPSHOT_CHUNK).read_to_end(&mut data).await;
        let length = read.map_err(|e| StorageError::read_snapshot(None, ErrorSource::from_error(&e)))? as u64;
        let piece = SnapshotPiece { vote, meta: meta.clone(), offset, data, done: length < SNAPSHOT_CHUNK };
        let mut attempts = 1;
        let theirs = loop {
            match send(piece.clone()).await {
                Err(_) if attempts < ATTEMPTS => attempts += 1,
                sent => break sent?,
            }
            tokio::time::sleep(UNREACHABLE_PAUSE).await;
        };
        if piece.done || theirs > vote {
            return Ok(theirs);
        }
        offset += length;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{Meta, snapshot_file::SnapshotFile};
    use openraft::errors::Unreachable;
    use std::cell::RefCell;

    /// Sends `length` bytes to a member that answers the nth request with a term, or fails it. Returns the term that
    /// ended the transfer, and the offset, length and `done` of each request.
    async fn send(length: u64, answer: impl Fn(usize) -> Option<u64>) -> (Option<u64>, Vec<(u64, u64, bool)>) {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(length).unwrap();
        let meta = Meta { last_log_id: None, last_membership: Default::default(), snapshot_id: "0".into() };
        let (data, seen) = ((meta, SnapshotFile::open(file.path().into()).await.unwrap()), RefCell::new(Vec::new()));
        let sent = send_snapshot(Vote::new_committed(1, 1), data, |piece| {
            let term = answer(seen.borrow().len());
            seen.borrow_mut().push((piece.offset, piece.data.len() as u64, piece.done));
            async move { term.map(|term| Vote::new_committed(term, 1)).ok_or(Unreachable::from_string("lost").into()) }
        });
        (sent.await.ok().map(|vote| vote.leader_id.term), seen.into_inner())
    }

    #[tokio::test]
    async fn pieces_are_retried_and_only_the_last_one_completes_the_snapshot() {
        const N: u64 = SNAPSHOT_CHUNK;
        assert_eq!(send(N, |_| Some(1)).await, (Some(1), vec![(0, N, false), (N, 0, true)]));
        let retried = vec![(0, N, false), (N, 7, true), (N, 7, true)];
        assert_eq!(send(N + 7, |n| (n != 1).then_some(1)).await, (Some(1), retried));
        assert_eq!(send(2 * N, |_| Some(2)).await, (Some(2), vec![(0, N, false)]));
        assert_eq!(send(7, |_| None).await, (None, vec![(0, 7, true); ATTEMPTS as usize]));
    }
}
