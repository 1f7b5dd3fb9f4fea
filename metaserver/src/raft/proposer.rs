//! Packs the commands that wait into one Raft entry.
//!
//! While one entry is being committed the next one fills: a commit costs a flush on a majority of the
//! members, and sharing it is what makes thousands of small requests a second possible.

use super::Types;
use super::{Batch, Raft, Replicated};
use crate::clock::{self, now_ms};
use crate::error::unavailable;
use crate::limits::*;
use crate::origin::Origin;
use crate::traffic::counts::Histogram;
use levee_meta_state::{Change, Command, MIN_LEVEL, Outcome, State};
use levee_proto::api::{Problem, ProblemKind};
use openraft::errors::{ClientWriteError, ForwardReason, RaftError};
use openraft::rt::WatchReceiver;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};

type Reply = oneshot::Sender<Outcome>;
type Waiting = (Command, Reply);

/// Takes commands from requests.
#[derive(Clone)]
pub struct Proposer {
    queue: mpsc::Sender<Waiting>,
    replicated: Replicated,
    counts: Arc<Counts>,
}

/// What went through since the start.
#[derive(Default)]
pub struct Counts {
    pub commands: AtomicU64,
    pub entries: AtomicU64,
    /// Entries whose outcome nobody heard: without a leader, or without a majority.
    pub failures: AtomicU64,
    /// From the proposal of an entry until it was applied.
    pub commits: Histogram,
}

impl Proposer {
    /// `level`: the newest that this member knows.
    pub fn start(raft: Raft, replicated: Replicated, level: u32) -> Proposer {
        let (queue, waiting) = mpsc::channel(MAX_QUEUE);
        let counts = Arc::new(Counts::default());
        let stamps = Stamps { replicated: replicated.clone(), level };
        tokio::spawn(collect(raft, waiting, counts.clone(), stamps));
        Proposer { queue, replicated, counts }
    }

    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    /// Commands that wait to be proposed.
    pub fn waiting(&self) -> u64 {
        self.queue.max_capacity().saturating_sub(self.queue.capacity()) as u64
    }

    /// Commits the command and answers what came of it. `Unavailable` means that the outcome is unknown: the command
    /// may still take effect.
    pub async fn propose<C: Change + Into<Command>>(&self, origin: &Origin, command: C) -> Result<C::Answer, Problem> {
        let outcome = self.commit(origin.command(command.into())).await;
        let answer = outcome.inspect_err(|why| tracing::debug!("request {} of {}: {why}", origin.id, origin.client))?;
        origin.took_effect();
        C::Answer::try_from(answer).map_err(|_| {
            Problem::new(ProblemKind::Internal, "the answer is that of another command: please report this")
        })
    }

    async fn commit(&self, command: Command) -> Outcome {
        command.validate()?;
        command.check_level(self.replicated.read(State::level).max(MIN_LEVEL))?;
        let (reply, answer) = oneshot::channel();
        self.queue.try_send((command, reply)).map_err(|_| unavailable("too many requests are waiting"))?;
        match tokio::time::timeout(COMMIT_WAIT, answer).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(unavailable("this member is stopping")),
            Err(_) => Err(unavailable("a majority of the meta servers does not answer")),
        }
    }
}

/// Makes entries of commands.
struct Stamps {
    replicated: Replicated,
    level: u32,
}

impl Stamps {
    fn batch(&self, commands: Vec<Command>, at_ms: u64) -> Batch {
        // A new cluster begins at the newest level.
        let level = self.replicated.read(|state| if state.cluster().is_some() { state.level() } else { self.level });
        let needed = commands.iter().map(Command::level).max().unwrap_or(0);
        // A batch raises the state to its level before its commands are applied.
        Batch { level: level.max(needed).max(MIN_LEVEL), at_ms, commands }
    }
}

async fn collect(raft: Raft, mut waiting: mpsc::Receiver<Waiting>, counts: Arc<Counts>, stamps: Stamps) {
    while let Some(first) = waiting.recv().await {
        catch_up(&raft).await;
        let (mut commands, mut replies) = gather(first, &mut waiting);
        if commands.is_empty() {
            continue;
        }
        // Read first, so that a jump to an unconfirmed time never enters the log without its correction.
        let at_ms = now_ms();
        if let Some(correction) = stamps.replicated.read(clock::correction) {
            commands.insert(0, correction.into());
            replies.insert(0, oneshot::channel().0);
        }
        counts.commands.fetch_add(commands.len() as u64, Ordering::Relaxed);
        counts.entries.fetch_add(1, Ordering::Relaxed);
        let batch = stamps.batch(commands, at_ms);
        // Giving up the wait does not take the entry back, it lets those behind it have their turn.
        let begun = Instant::now();
        let outcomes = match tokio::time::timeout(COMMIT_WAIT, write(&raft, batch)).await {
            Ok(Ok(outcomes)) => Ok(outcomes),
            Ok(Err(error)) => {
                tracing::debug!("a proposal failed: {error}");
                Err(unavailable("the meta servers are choosing a leader"))
            }
            Err(_) => Err(unavailable("a majority of the meta servers does not answer")),
        };
        match &outcomes {
            Ok(_) => counts.commits.add(begun.elapsed()),
            Err(_) => _ = counts.failures.fetch_add(1, Ordering::Relaxed),
        }
        answer(replies, outcomes);
    }
}

/// A leader refuses entries while no majority has answered it within the lease. Such an entry was not appended, so it
/// is proposed again.
async fn write(raft: &Raft, batch: Batch) -> Result<Vec<Outcome>, RaftError<Types, ClientWriteError<Types>>> {
    loop {
        match raft.client_write(batch.clone()).await {
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(refusal)))
                if refusal.reason == ForwardReason::LeaseExpired =>
            {
                tokio::time::sleep(LEADER_RETRY).await
            }
            written => return written.map(|response| response.data),
        }
    }
}

/// A new leader compares its clock with the state only after it has applied the entries of earlier terms.
async fn catch_up(raft: &Raft) {
    let mut metrics = raft.metrics();
    let applied = metrics.wait_until(|m| {
        m.current_leader != Some(m.id) || m.last_applied.is_some_and(|id| id.leader_id.term == m.current_term)
    });
    // Without a majority, the proposal fails anyway.
    let _ = tokio::time::timeout(COMMIT_WAIT, applied).await;
}

/// What is queued now, up to the bounds; requests that were abandoned are left out.
fn gather(first: Waiting, waiting: &mut mpsc::Receiver<Waiting>) -> (Vec<Command>, Vec<Reply>) {
    let (mut commands, mut replies, mut weight) = (Vec::new(), Vec::new(), 0);
    let mut next = Some(first);
    while let Some((command, reply)) = next {
        if !reply.is_closed() {
            weight += command.weight();
            commands.push(command);
            replies.push(reply);
        }
        // One place is left for a correction of the clock.
        let full = commands.len() + 1 >= MAX_BATCH || weight >= MAX_BATCH_WEIGHT;
        next = if full { None } else { waiting.try_recv().ok() };
    }
    (commands, replies)
}

fn answer(replies: Vec<Reply>, outcomes: Result<Vec<Outcome>, Problem>) {
    // A requester that is gone needs no answer.
    match outcomes {
        Ok(outcomes) => replies.into_iter().zip(outcomes).for_each(|(reply, outcome)| {
            let _ = reply.send(outcome);
        }),
        Err(problem) => replies.into_iter().for_each(|reply| {
            let _ = reply.send(Err(problem.clone()));
        }),
    }
}
