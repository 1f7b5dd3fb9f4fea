//! The way in for other members' messages: one at a time, and only if they make sense.
//!
//! A message is compared with where this member stands, and must meet openraft there: so the next one waits until
//! openraft has dealt with it, as it would inside. See `validate` for what is refused.

use super::messages::{AppendResponse, SnapshotPiece};
use super::snapshot_file::SnapshotFile;
use super::validate::{Refusal, Standing};
use super::{Contact, Directory, LeaderId, LogId, LogStore, Raft, Types, Vote};
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard};

/// A handle to it.
#[derive(Clone)]
pub struct Gate {
    raft: Raft,
    log: LogStore,
    directory: Directory,
    contact: Contact,
    turn: Arc<Mutex<Agreed>>,
}

/// Up to where a leader has said that the log is its own.
type Agreed = Option<(LeaderId, LogId)>;

/// Members expect the response inside a `Result`. This side always sends `Ok`, or an HTTP error.
type Answer<T> = Result<Result<T, ()>, Refusal>;

fn stopping(fatal: impl std::fmt::Display) -> Refusal {
    Refusal::Unable(format!("this member is shutting down: {fatal}"))
}

impl Gate {
    pub fn new(raft: Raft, log: LogStore, directory: Directory, contact: Contact) -> Gate {
        Gate { raft, log, directory, contact, turn: Arc::default() }
    }

    async fn standing(&self, agreed: &Agreed) -> Result<Standing, Refusal> {
        let core = self.raft.with_raft_state(|state| {
            (*state.vote_ref(), state.local_committed().copied(), state.membership_state.effective().clone())
        });
        let (vote, committed, membership) = core.await.map_err(stopping)?;
        let agreed = agreed.filter(|(leader, _)| *leader == vote.leader_id).map(|(_, id)| id);
        let own = self.directory.own;
        // With another directory, the sole voter is an earlier member with this id, and the log goes on.
        let is_sole_voter = membership.voter_ids().eq([own.id]) && self.directory.pinned(own.id) == Some(own.folder);
        // Without a recovery, an unknown leader means that this directory is an old copy, which must not go on alone.
        let knows_all = is_sole_voter && self.directory.pins.were_recovered();
        let all_members = knows_all.then(|| membership.nodes().map(|(id, _)| *id).collect());
        Ok(Standing { own: own.id, level: own.level, vote, committed, agreed, log: self.log.positions(), all_members })
    }

    async fn enter(&self) -> Result<(MutexGuard<'_, Agreed>, Standing), Refusal> {
        let turn = self.turn.lock().await;
        let standing = self.standing(&turn).await?;
        Ok((turn, standing))
    }

    pub async fn append(&self, rpc: AppendEntriesRequest<Types>) -> Answer<AppendResponse> {
        let (mut turn, standing) = self.enter().await?;
        // Before the answer is there: who asked may not wait for it.
        if let Some(agreed) = standing.check_append(&rpc)? {
            *turn = Some((rpc.vote.leader_id, agreed));
        }
        let leads = rpc.vote >= standing.vote;
        if leads {
            self.contact.touch();
        }
        let answer = self.raft.append_entries(rpc).await;
        if leads {
            // A slow disk is not a silent leader.
            self.contact.touch();
        }
        Ok(Ok(match answer.map_err(stopping)? {
            Ok(_) => AppendResponse::Success,
            Err(AppendError::Conflict { .. }) => AppendResponse::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendResponse::HigherVote(vote),
        }))
    }

    pub async fn vote(&self, rpc: VoteRequest<Types>) -> Answer<VoteResponse<Types>> {
        let (_turn, standing) = self.enter().await?;
        standing.check_vote_request(&rpc)?;
        self.raft.vote(rpc).await.map(Ok).map_err(stopping)
    }

    /// openraft ignores a transfer unless it has this member's present vote. It takes no turn, because its target waits
    /// for the leader's last entries.
    pub async fn transfer(&self, rpc: TransferLeaderRequest<Types>) -> Answer<TransferLeaderResponse<Types>> {
        self.standing(&None).await?.check_transfer(&rpc)?;
        self.raft.handle_transfer_leader(rpc).await.map(Ok).map_err(stopping)
    }

    /// Whether a piece of a snapshot may be taken; answers this member's vote if it is not of a leader any more.
    pub async fn check_snapshot(&self, rpc: &SnapshotPiece) -> Result<Option<Vote>, Refusal> {
        let (_turn, standing) = self.enter().await?;
        standing.check_snapshot(rpc)?;
        if rpc.vote < standing.vote {
            return Ok(Some(standing.vote));
        }
        self.contact.touch();
        Ok(None)
    }

    /// Takes a snapshot that was received and checked whole; answers this member's vote.
    pub async fn install(&self, last: SnapshotPiece, file: SnapshotFile) -> Result<Vote, Refusal> {
        let (_turn, standing) = self.enter().await?;
        // Much may have happened while it was checked.
        standing.check_snapshot(&last)?;
        let installed = self.raft.install_full_snapshot(last.vote, file.into_snapshot(last.meta)).await;
        self.contact.touch();
        installed.map(|answer| answer.vote).map_err(stopping)
    }
}
