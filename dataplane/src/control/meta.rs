//! The meta servers as the daemon calls them.
//!
//! Which ones there are is learned from themselves: the command line's URLs are only where that begins. What was
//! learned is remembered in the daemon's directory, so that a group all of whose members were replaced meanwhile is
//! found again.

use super::NotTheNode;
use super::members::Members;
use super::request_id;
use crate::meta_requests::Attached;
use levee_client::{DaemonHttp, Failure};
use levee_core::sync::join_all;
use levee_proto::api::*;
use levee_proto::{DiskId, Epoch, NodeId, VolumeId};
use levee_trust::Keyring;
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::debug;
use uuid::Uuid;

/// Longest wait for a connection, its TLS handshake included.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// An answer has to come within this, beside what the call itself waits for.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How long a heartbeat may take before the meta servers are probed, and how long each has to answer the probe.
const PROBE_TIME: Duration = Duration::from_millis(500);

/// Why a call failed.
#[derive(Debug)]
pub enum MetaError {
    /// The meta server says no.
    Refused(Problem),
    /// None of the meta servers answers as it should; why.
    Unreachable(String),
}

impl std::fmt::Display for MetaError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            MetaError::Refused(p) => write!(f, "{}", p.detail),
            MetaError::Unreachable(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for MetaError {}

impl MetaError {
    /// Another process is the node that asked.
    pub fn replaced(&self) -> Option<NotTheNode> {
        match self {
            MetaError::Refused(p) if p.kind == ProblemKind::Fenced => Some(NotTheNode(p.detail.clone())),
            _ => None,
        }
    }
}

type Result<T> = std::result::Result<T, MetaError>;

/// One request, whichever meta server answers it.
struct Call<'a> {
    method: Method,
    path: &'a str,
    body: Option<Vec<u8>>,
    timeout: Duration,
}

/// Calls whichever meta server answers.
pub struct MetaClient {
    pub http: DaemonHttp,
    /// Held alone while all grants are fetched, so that none that an earlier authority has signed arrives afterwards.
    granting: tokio::sync::RwLock<()>,
    pub members: Members,
    /// The meta servers that did not answer the last probe.
    silent: watch::Sender<Vec<String>>,
}

impl MetaClient {
    pub fn new(members: Members, keyring: Keyring) -> MetaClient {
        MetaClient {
            http: DaemonHttp::new(keyring, CONNECT_TIMEOUT),
            granting: Default::default(),
            members,
            silent: watch::Sender::default(),
        }
    }

    pub async fn register(&self, node: &RegisterNode) -> Result<Registered> {
        self.post("/v1/nodes", node).await
    }

    pub async fn rejoin(&self, id: NodeId, node: &RegisterNode) -> Result<Rejoined> {
        self.post(&format!("/v1/nodes/{id}/rejoin"), node).await
    }

    pub async fn heartbeat(&self, node: NodeId, beat: &Heartbeat) -> Result<HeartbeatAck> {
        let path = format!("/v1/nodes/{node}/heartbeat");
        tokio::select! {
            answer = self.post(&path, beat) => answer,
            never = self.probe() => match never {},
        }
    }

    /// Ends the calls to meta servers that are silent while others answer. A host that loses power resets no
    /// connection: until the calls timed out, this node would count as down, and not hear of volumes to take over.
    async fn probe(&self) -> Infallible {
        loop {
            sleep(PROBE_TIME).await;
            let urls = self.members.in_order();
            // There is no other to turn to, and probes would only add handshakes to the load of a slow one.
            if urls.len() == 1 {
                continue;
            }
            let answers = join_all(urls.iter().map(|url| timeout(PROBE_TIME, self.cluster_at(url)))).await;
            if answers.iter().any(|answer| matches!(answer, Ok(Ok(_)))) {
                let silent = urls.into_iter().zip(answers).filter(|(_, answer)| answer.is_err());
                self.silent.send_replace(silent.map(|(url, _)| url).collect());
            }
        }
    }

    /// Returns when a probe from now on finds this meta server silent.
    async fn found_silent(&self, url: &String) -> MetaError {
        let mut silent = self.silent.subscribe();
        while silent.changed().await.is_ok() && !silent.borrow().contains(url) {}
        MetaError::Unreachable(format!("the meta server at {url} does not answer"))
    }

    /// Waits at most `wait` for an intent newer than `after`. `peers`: the [`Intent::peers_mark`] of those that are
    /// known.
    pub async fn intent(
        &self,
        node: NodeId,
        incarnation: Uuid,
        after: u64,
        peers: u64,
        wait: Duration,
    ) -> Result<Intent> {
        let query = format!("after={after}&peers={peers}&wait_ms={}&incarnation={incarnation}", wait.as_millis());
        let path = format!("/v1/nodes/{node}/intent?{query}");
        self.call(Call { method: Method::GET, path: &path, body: None, timeout: wait + TIMEOUT }).await
    }

    pub async fn inventory(&self, node: NodeId, inventory: &Inventory) -> Result<()> {
        self.post(&format!("/v1/nodes/{node}/inventory"), inventory).await
    }

    /// A disk as the cluster knows it; `None`: it does not.
    pub async fn disk(&self, id: DiskId) -> Result<Option<DiskInfo>> {
        let page: Page<DiskInfo> = self.get(&format!("/v1/disks?after={}&limit=1", id.0.saturating_sub(1))).await?;
        Ok(page.items.into_iter().find(|d| d.id == id))
    }

    pub async fn set_disk_state(&self, id: DiskId, state: &SetDiskState) -> Result<DiskInfo> {
        self.post(&format!("/v1/disks/{id}/state"), state).await
    }

    pub async fn open(&self, by: &Attached, open: &OpenVolume) -> Result<OpenedVolume> {
        let answer = self.post(&by.path("open"), open).await?;
        let (OpenAnswer::Plain(mut opened) | OpenAnswer::Encrypted { encrypted: mut opened }) = answer;
        self.complete_map((opened.id, Some(opened.epoch)), opened.size, &mut opened.chunks, &mut opened.more).await?;
        self.complete_ancestors(&mut opened.parent).await?;
        self.fetch_grant(open.node, opened.id).await?;
        Ok(opened)
    }

    pub async fn claim(&self, name: &str, claim: &ClaimVolume) -> Result<Claimed> {
        self.post(&format!("/v1/volumes/{name}/claim"), claim).await
    }

    pub async fn allocate(&self, node: NodeId, by: &Attached, ask: &AllocateChunks) -> Result<AllocatedChunks> {
        let allocated = self.post(&by.path("allocate"), ask).await?;
        // The grant has to cover the new ids.
        self.fetch_grant(node, by.caller.volume).await.map(|()| allocated)
    }

    pub async fn change(&self, node: NodeId, by: &Attached, ask: &ChangeReplicas) -> Result<ChangedReplicas> {
        let changed = self.post(&by.path("replicas"), ask).await?;
        if ask.changes.iter().any(|change| change.add > 0) {
            self.fetch_grant(node, by.caller.volume).await?;
        }
        Ok(changed)
    }

    pub async fn change_pack(&self, node: NodeId, by: &Attached, request: &ChangePack) -> Result<ChangedPack> {
        let changed = self.post(&by.path("packs"), request).await?;
        if matches!(request.step, PackStep::Begin { .. } | PackStep::BeginMove { .. } | PackStep::Commit { .. }) {
            self.fetch_grant(node, by.caller.volume).await?;
        }
        Ok(changed)
    }

    pub async fn versions(&self, by: &Attached) -> Result<VolumeVersions> {
        self.get(&by.path("versions")).await
    }

    pub async fn parent(&self, node: NodeId, by: &Attached) -> Result<VolumeParent> {
        let mut found: VolumeParent = self.get(&by.path("parent")).await?;
        self.complete_ancestors(&mut found.parent).await?;
        // The ancestors may have new mirrors.
        self.fetch_grant(node, by.caller.volume).await?;
        Ok(found)
    }

    /// Waits at most `wait` for a roster with another mark.
    pub async fn roster(&self, mark: u64, wait: Duration) -> Result<Roster> {
        let path = format!("/v1/roster?mark={mark}&wait_ms={}", wait.as_millis());
        self.call(Call { method: Method::GET, path: &path, body: None, timeout: wait + TIMEOUT }).await
    }

    /// Puts the grants of all volumes that the node has opened into the keyring.
    pub async fn fetch_grants(&self, node: NodeId) -> Result<()> {
        let _alone = self.granting.write().await;
        self.store_grants(&format!("/v1/nodes/{node}/grants")).await
    }

    async fn fetch_grant(&self, node: NodeId, volume: VolumeId) -> Result<()> {
        let _shared = self.granting.read().await;
        self.store_grants(&format!("/v1/nodes/{node}/grants?volume={volume}")).await
    }

    async fn store_grants(&self, path: &str) -> Result<()> {
        if self.http.keyring.keys().is_some() {
            let signed: Vec<SignedGrant> = self.get(path).await?;
            self.http.keyring.change_grants(|grants| signed.into_iter().for_each(|one| grants.add(one)));
        }
        Ok(())
    }

    /// Chunks of a volume behind an index.
    pub(super) async fn map_page(
        &self,
        volume: VolumeId,
        epoch: Option<Epoch>,
        after: Option<u32>,
    ) -> Result<ChunkPage> {
        let after = after.map(|index| format!("after={index}"));
        let epoch = epoch.map(|epoch| format!("epoch={epoch}"));
        let query: Vec<String> = after.into_iter().chain(epoch).chain(["rows=true".into()]).collect();
        self.get(&format!("/v1/maps/{volume}?{}", query.join("&"))).await
    }

    pub async fn moved(&self, by: &Attached, report: &Moved) -> Result<VolumeVersions> {
        self.post(&by.path("moved"), report).await
    }

    pub async fn sealed(&self, by: &Attached, report: &Sealed) -> Result<VolumeVersions> {
        self.post(&by.path("sealed"), report).await
    }

    pub async fn pruned(&self, by: &Attached, report: &Pruned) -> Result<VolumeVersions> {
        self.post(&by.path("pruned"), report).await
    }

    pub async fn flattened(&self, by: &Attached, report: &Flattened) -> Result<VolumeVersions> {
        self.post(&by.path("flattened"), report).await
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.call(Call { method: Method::GET, path, body: None, timeout: TIMEOUT }).await
    }

    async fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        let body =
            serde_json::to_vec(body).map_err(|e| MetaError::Unreachable(format!("cannot ask for {path}: {e}")))?;
        self.call(Call { method: Method::POST, path, body: Some(body), timeout: TIMEOUT }).await
    }

    /// Tries each meta server once, the last good one first.
    async fn call<T: DeserializeOwned>(&self, call: Call<'_>) -> Result<T> {
        let id = request_id::fresh();
        let mut last = MetaError::Unreachable("no meta server is named".into());
        for url in self.members.in_order() {
            let answer = tokio::select! {
                answer = self.ask(&url, &call, &id) => answer,
                silence = self.found_silent(&url) => Err(silence),
            };
            match answer {
                Err(e @ MetaError::Unreachable(_)) => {
                    self.members.failed();
                    last = e;
                }
                done => {
                    self.members.answered(&url);
                    return done;
                }
            }
        }
        Err(last)
    }

    /// What one meta server knows of all.
    pub async fn cluster_at(&self, url: &str) -> Result<ClusterInfo> {
        let call = Call { method: Method::GET, path: "/v1/cluster", body: None, timeout: TIMEOUT };
        self.ask(url, &call, &request_id::fresh()).await
    }

    async fn ask<T: DeserializeOwned>(&self, url: &str, call: &Call<'_>, id: &str) -> Result<T> {
        let Call { method, path, body, timeout } = call;
        let mut request = self.http.meta(method.clone(), url, path).timeout(*timeout);
        request = request.header(REQUEST_ID_HEADER, id);
        if let Some(body) = body {
            request = request.header("content-type", "application/json").body(body.clone());
        }
        let answer = levee_client::ask(request).await.map_err(|failure| meaning(url, failure)).and_then(|body| {
            // Where there is nothing to say the body is empty.
            let body = if body.is_empty() { &b"null"[..] } else { &body[..] };
            serde_json::from_slice(body).map_err(|e| meaning(url, Failure::Unexpected(e.to_string())))
        });
        match &answer {
            Ok(_) => debug!(request_id = id, meta = url, "{method} {path}: done"),
            Err(e) => debug!(request_id = id, meta = url, "{method} {path}: {e}"),
        }
        answer
    }
}

/// What it means that one meta server has no good answer.
fn meaning(url: &str, failure: Failure) -> MetaError {
    use ProblemKind::{Internal, TooMany, Unavailable};
    MetaError::Unreachable(match failure {
        Failure::Refused(problem, _) if matches!(problem.kind, Unavailable | TooMany | Internal) => {
            format!("the meta server at {url} is not ready: {}", problem.detail)
        }
        Failure::Refused(problem, _) => return MetaError::Refused(problem),
        Failure::NotTaken(why) | Failure::Lost(why) => format!("cannot reach the meta server at {url}: {why}"),
        Failure::Unexpected(what) => format!("the meta server at {url} answered unexpectedly: {what}"),
    })
}
