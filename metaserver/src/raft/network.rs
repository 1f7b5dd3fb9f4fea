//! Messages to the other members.

use super::directory::Directory;
use super::messages::{AppendResponse, Canvass, PieceResponse, SnapshotPiece, membership_header, pack_snapshot};
use super::send_snapshot::send_snapshot;
use super::snapshot_file::{Snapshot, SnapshotData};
use super::validate::{Refusal, check_term, higher_vote};
use super::{EXPECTED_HEADER, FOLDER_HEADER, FROM_HEADER, LEVEL_HEADER, LogId, TO_HEADER, Types, Vote};
use crate::error::Error;
use crate::limits::*;
use levee_client::DaemonHttp;
use levee_proto::api::{Hello, ProblemKind};
use openraft::BasicNode;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use serde::de::DeserializeOwned;
use std::time::Duration;

const VOTE_PATH: &str = "/raft/vote";

type Failure = RPCError<Types>;

fn unreachable(why: impl ToString) -> Failure {
    RPCError::Unreachable(Unreachable::from_string(why))
}

/// Makes connections to members.
#[derive(Clone)]
pub struct Network {
    pub http: DaemonHttp,
    pub directory: Directory,
}

impl Network {
    /// `url`: its address in the log.
    pub fn peer(&self, target: u64, url: &str) -> Peer {
        Peer { target, recorded: url.into(), http: self.http.clone(), directory: self.directory.clone() }
    }

    /// Asks whoever listens there who it is.
    pub async fn hello(&self, url: &str) -> Result<Hello, Error> {
        let request =
            self.http.meta(reqwest::Method::GET, url.trim_end_matches('/'), "/raft/hello").timeout(HELLO_WAIT);
        let response = request.send().await?;
        if !response.status().is_success() {
            return Err(silent(format!("it is not a meta server of this version (status {})", response.status())));
        }
        let body =
            whole(response).await.map_err(|e| e.map_or_else(|| silent("its answer is too long"), Error::from))?;
        serde_json::from_slice(&body).map_err(|e| silent("its answer is not understood").caused_by(e))
    }
}

/// The whole answer; the error is none if it is longer than any.
async fn whole(mut response: reqwest::Response) -> Result<Vec<u8>, Option<reqwest::Error>> {
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await? {
        if body.len() + piece.len() > MAX_ANSWER {
            return Err(None);
        }
        body.extend_from_slice(&piece);
    }
    Ok(body)
}

async fn understood<T: DeserializeOwned>(response: reqwest::Response) -> Option<T> {
    serde_json::from_slice(&whole(response.error_for_status().ok()?).await.ok()?).ok()
}

fn silent(why: impl Into<String>) -> Error {
    Error::new(ProblemKind::Unavailable, why)
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        self.peer(target, &node.addr)
    }
}

/// One other member.
pub struct Peer {
    target: u64,
    recorded: String,
    http: DaemonHttp,
    directory: Directory,
}

impl Peer {
    /// A request with the headers that identify both members.
    pub fn request(&self, method: reqwest::Method, path: &str, ttl: Duration) -> reqwest::RequestBuilder {
        let url = self.directory.url(self.target, Some(&self.recorded)).unwrap_or_else(|| self.recorded.clone());
        let own = self.directory.own;
        let mut request = self
            .http
            .meta(method, &url, path)
            .header(TO_HEADER, self.target)
            .header(FROM_HEADER, own.id)
            .header(FOLDER_HEADER, own.folder.to_string())
            .header(LEVEL_HEADER, own.level)
            .headers(membership_header(self.directory.pins.membership_id()))
            .timeout(ttl);
        if let Some(folder) = self.directory.pinned(self.target) {
            request = request.header(EXPECTED_HEADER, folder.to_string());
        }
        request
    }

    async fn call<T: DeserializeOwned>(
        &self,
        path: &str,
        body: Result<Vec<u8>, serde_json::Error>,
        ttl: Duration,
    ) -> Result<T, Failure> {
        let body = body.map_err(|e| NetworkError::new(&e))?;
        let sent = self.request(reqwest::Method::POST, path, ttl).body(body).send().await;
        let response = sent.map_err(|e| self.transport(e))?;
        let status = response.status();
        let check = if path == VOTE_PATH { Directory::check_sender } else { Directory::check_follower };
        let known = check(&self.directory, self.target, response.headers());
        let bytes = whole(response).await.map_err(|e| match e {
            Some(error) => self.transport(error),
            None => unreachable("the answer is too long"),
        })?;
        if !status.is_success() {
            self.directory.failed(self.target);
            let text: String = String::from_utf8_lossy(&bytes).chars().take(300).collect();
            return Err(unreachable(format!("{status}: {text}")));
        }
        known.map_err(unreachable)?;
        let answer: Result<T, serde_json::Value> = serde_json::from_slice(&bytes).map_err(|e| NetworkError::new(&e))?;
        answer.map_err(unreachable)
    }

    fn transport(&self, error: reqwest::Error) -> Failure {
        self.directory.failed(self.target);
        if error.is_connect() {
            RPCError::Unreachable(Unreachable::new(&error))
        } else {
            RPCError::Network(NetworkError::new(&error))
        }
    }

    /// Up to where a read must have applied the log, if it leads.
    pub async fn read_index(&self) -> Option<u64> {
        self.get("/raft/read-index", COMMIT_WAIT).await
    }

    async fn get<T: DeserializeOwned>(&self, path: &str, timeout: Duration) -> Option<T> {
        let Ok(response) = self.request(reqwest::Method::GET, path, timeout).send().await else {
            self.directory.failed(self.target);
            return None;
        };
        self.directory.check_sender(self.target, response.headers()).ok()?;
        understood(response).await
    }

    /// Makes it stand for election, unless it hears a leader.
    pub async fn stand(&self) {
        _ = self.request(reqwest::Method::POST, "/raft/stand", HELLO_WAIT).send().await;
    }

    /// An answer counts only if it can be one: openraft believes it.
    fn sensible<T>(&self, checked: Result<T, Refusal>) -> Result<T, Failure> {
        checked.map_err(|why| unreachable(format!("an answer of meta server {} was rejected: {why}", self.target)))
    }

    /// Answers what openraft may believe.
    fn check_appended(&self, asked: &Asked, answer: AppendResponse) -> Result<AppendResult<Types>, Refusal> {
        let senseless = |why: &str| Err(Refusal::Senseless(why.into()));
        let accepted = match (answer, asked.prev) {
            (AppendResponse::Success, _) => asked.last,
            (AppendResponse::PartialSuccess(upto), prev) if upto < prev || upto > asked.last => {
                return senseless("it has taken what it was not sent");
            }
            (AppendResponse::PartialSuccess(upto), _) => upto,
            (AppendResponse::HigherVote(vote), _) => {
                return Ok(Err(AppendError::HigherVote(higher_vote(vote, &asked.vote, self.target)?)));
            }
            (AppendResponse::Conflict, None) => return senseless("what begins a log follows nothing"),
            (AppendResponse::Conflict, Some(prev)) if self.directory.held(self.target, &asked.vote, prev) => {
                let lost = format!(
                    "meta server {} does not have entry {} of the log any more, which it had: was its directory \
                     restored from an old copy? `levee meta replace {}` re-adds it",
                    self.target, prev.index, self.target
                );
                self.directory.trouble(self.target, Some(lost.clone()));
                return senseless(&lost);
            }
            (AppendResponse::Conflict, Some(log_id)) => return Ok(Err(AppendError::Conflict { log_id, hint: None })),
        };
        self.now_holds(asked, accepted);
        Ok(Ok(accepted))
    }

    /// Returns the member's vote, which is higher than that of the piece if it has refused it.
    async fn send_piece(&self, piece: SnapshotPiece, ttl: Duration) -> Result<Vote, Failure> {
        let asked = Asked { vote: piece.vote, prev: None, last: piece.meta.last_log_id.filter(|_| piece.done) };
        let PieceResponse { vote } = self.call("/raft/snapshot", pack_snapshot(piece), ttl).await?;
        if vote > asked.vote {
            return self.sensible(higher_vote(vote, &asked.vote, self.target));
        }
        self.now_holds(&asked, asked.last);
        Ok(vote)
    }

    fn now_holds(&self, asked: &Asked, upto: Option<LogId>) {
        if let Some(upto) = upto {
            self.directory.holds(self.target, &asked.vote, upto);
        }
    }
}

/// What is left of a message when its answer comes.
struct Asked {
    vote: Vote,
    prev: Option<LogId>,
    last: Option<LogId>,
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, Failure> {
        let asked = Asked { vote: rpc.vote, prev: rpc.prev_log_id, last: rpc.last_log_id() };
        let answer = self.call("/raft/append", serde_json::to_vec(&rpc), option.hard_ttl()).await?;
        self.sensible(self.check_appended(&asked, answer))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let (peer, ttl) = (&*self, option.hard_ttl());
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = send_snapshot(vote, snapshot.snapshot, |piece| peer.send_piece(piece, ttl)) => {
                sent.map(SnapshotResponse::new)
            }
        }
    }

    async fn vote(&mut self, rpc: VoteRequest<Types>, option: RPCOption) -> Result<VoteResponse<Types>, Failure> {
        let asked = rpc.vote;
        let answer: VoteResponse<Types> = self.call(VOTE_PATH, serde_json::to_vec(&rpc), option.hard_ttl()).await?;
        self.sensible(check_term(answer.vote.leader_id.term, Some(asked.leader_id.term)))?;
        Ok(answer)
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<Types>, _: RPCOption) -> Result<VoteResponse<Types>, Failure> {
        let canvass = self.get("/raft/canvass", CANVASS_WAIT).await;
        let Canvass { silent, last } = canvass.ok_or_else(|| unreachable("no valid response to a pre-vote"))?;
        // The response has no term, and openraft would adopt a higher one. The election itself reveals it.
        Ok(VoteResponse::new(Vote::new(0, 0), last, silent && last <= rpc.last_log_id))
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, Failure> {
        self.call("/raft/transfer", serde_json::to_vec(&rpc), option.hard_ttl()).await
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(UNREACHABLE_PAUSE)))
    }
}
