//! Typed clients of the meta servers' API and of a storage daemon's admin endpoint.
//!
//! A request goes to one meta server after the other until one answers, and is repeated while they have no leader or
//! are too busy. A request whose answer is `unavailable`, or got lost, may have taken effect all the same: each change
//! has a key (`name.rs`) by which the servers know it when it comes again, and answer as they did the first time. A
//! repeated one that finds its work done has succeeded in any case.
#![forbid(unsafe_code)]

mod access;
mod cold;
mod error;
mod events;
mod group;
mod http;
mod iscsi;
mod jobs;
mod keys;
pub mod limits;
mod members;
mod meta_backup;
mod name;
mod operate;
mod projects;
mod qos;
mod renewal;
mod replication;
mod security;
mod silence;
mod trash;
mod versions;

use http::{answered, attempt, encode, within};
use levee_backoff::Backoff;
use levee_client::Failure;
use levee_proto::api::*;
use levee_proto::ids::DiskId;
use limits::*;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use renewal::{Http, Reload};
use reqwest::Method;
use serde::{Serialize, de::DeserializeOwned};
use std::cell::Cell;
use std::time::{Duration, Instant};
use uuid::Uuid;

pub use access::Access;
pub use error::{ClientError, Result};
pub use events::Events;
pub use group::{Survey, Surveyed};
pub use http::share_a_server;
pub use levee_proto::api::without_request_id;
pub use name::request_id;

/// The meta servers of one cluster.
pub struct MetaClient {
    http: Http,
    has_token: bool,
    project: Option<String>,
    urls: Vec<String>,
    /// What to do when none answers.
    hint: String,
    /// The server that answered last; none: they were not asked yet.
    preferred: Cell<Option<usize>>,
}

struct Request<'a> {
    method: Method,
    path: &'a str,
    body: Option<Vec<u8>>,
    /// It goes to the next server as soon as one is silent, although that one may still carry it out.
    may_duplicate: bool,
}

impl MetaClient {
    /// `urls` are roots, at least one. An open cluster needs no `access`.
    pub fn new(urls: &[String], hint: &str, access: Option<&Access>) -> MetaClient {
        let has_token = access.is_some();
        let urls = urls.iter().map(|url| http::addressed(url, has_token)).collect();
        MetaClient {
            http: Http::new(access),
            has_token,
            urls,
            project: None,
            hint: hint.into(),
            preferred: Cell::new(None),
        }
    }

    /// Makes each request use the credentials that are current then.
    pub fn following(self, reload: Reload) -> MetaClient {
        self.http.follow(reload);
        self
    }

    /// The URL under which this client reaches a meta server.
    pub fn addressed(&self, url: &str) -> String {
        http::addressed(url, self.has_token)
    }

    /// A node's admin endpoint. In a secured cluster, the meta server that answered last relays to it.
    pub fn admin(&self, node: &NodeInfo) -> AdminClient {
        let url = match self.has_token {
            true => format!("{}/v1/nodes/{}/daemon", self.urls[self.preferred.get().unwrap_or(0)], node.id),
            false => node.admin_url.clone(),
        };
        AdminClient { http: self.http.clone(), url, project: self.project.clone() }
    }

    pub async fn cluster(&self) -> Result<ClusterInfo> {
        self.call(Method::GET, "/v1/cluster", None::<&()>).await
    }

    pub async fn nodes(&self) -> Result<Vec<NodeInfo>> {
        self.list("/v1/nodes").await
    }

    pub async fn disks(&self) -> Result<Vec<DiskInfo>> {
        self.list("/v1/disks").await
    }

    /// Includes the volumes that store images.
    pub async fn volumes(&self) -> Result<Vec<VolumeInfo>> {
        self.list_with("/v1/volumes", "images=true").await
    }

    /// The same with their `space`.
    pub async fn measured_volumes(&self) -> Result<Vec<VolumeInfo>> {
        self.list_with("/v1/volumes", "images=true&space=true").await
    }

    pub async fn volume(&self, name: &str) -> Result<VolumeInfo> {
        self.call(Method::GET, &format!("/v1/volumes/{name}"), None::<&()>).await
    }

    pub async fn create_volume(&self, request: &CreateVolume) -> Result<VolumeInfo> {
        let mut repeated = false;
        let answer = self.send_noting(Method::POST, "/v1/volumes", Some(request), &mut repeated).await;
        match answer {
            Err(error) if repeated && error.is(ProblemKind::Exists) => {
                let found = self.volume(&request.name).await?;
                let same = (found.size, found.copies, found.min_copies, found.epoch.0)
                    == (request.size, request.copies.unwrap_or(found.copies), request.min_copies, 0);
                let options = &request.options;
                let is_as_safe = found.encryption.is_some() >= options.encrypt && found.protected >= options.protected;
                if same && is_as_safe { Ok(found) } else { Err(error) }
            }
            answer => self.decode("/v1/volumes", &answer?),
        }
    }

    pub async fn update_volume(&self, name: &str, request: &UpdateVolume) -> Result<VolumeInfo> {
        self.call(Method::PATCH, &format!("/v1/volumes/{name}"), Some(request)).await
    }

    pub async fn rename_volume(&self, name: &str, request: &Rename) -> Result<VolumeInfo> {
        self.call(Method::POST, &format!("/v1/volumes/{name}/rename"), Some(request)).await
    }

    pub async fn attach(&self, name: &str, request: &AttachVolume) -> Result<VolumeInfo> {
        self.call(Method::POST, &format!("/v1/volumes/{name}/attach"), Some(request)).await
    }

    pub async fn resume(&self, name: &str, request: &ResumeVolume) -> Result<VolumeInfo> {
        self.call(Method::POST, &format!("/v1/volumes/{name}/resume"), Some(request)).await
    }

    pub async fn migrate(&self, name: &str, request: &MigrateVolume) -> Result<VolumeInfo> {
        self.call(Method::POST, &format!("/v1/volumes/{name}/migrate"), Some(request)).await
    }

    pub async fn end_migration(&self, name: &str, keep: MigrationSide, migration: Option<u64>) -> Result<VolumeInfo> {
        let request = EndMigration { keep, migration };
        self.call(Method::POST, &format!("/v1/volumes/{name}/end-migration"), Some(&request)).await
    }

    /// Refused while a guest is connected, unless `force`.
    pub async fn detach(&self, name: &str, force: bool) -> Result<VolumeInfo> {
        let query = if force { "?force=true" } else { "" };
        self.call(Method::POST, &format!("/v1/volumes/{name}/detach{query}"), None::<&()>).await
    }

    /// Detaches only an attachment of `tenure`.
    pub async fn detach_tenure(&self, name: &str, tenure: u64, unless_kept: bool, force: bool) -> Result<VolumeInfo> {
        let path = format!("/v1/volumes/{name}/detach?tenure={tenure}&unless_kept={unless_kept}&force={force}");
        self.call(Method::POST, &path, None::<&()>).await
    }

    /// Detaches a volume that nobody uses any more: the daemon may not have told yet that its last user is gone.
    /// It ends whichever attachment it finds, so it is for operators only.
    pub async fn detach_unused(&self, name: &str, patience: Duration) -> Result<VolumeInfo> {
        self.detach_patiently(&format!("/v1/volumes/{name}/detach"), patience).await
    }

    /// The same, but only if the attachment is a temporary one of `owner`.
    pub async fn detach_owned(&self, name: &str, owner: Uuid, patience: Duration) -> Result<()> {
        match self.detach_patiently(&format!("/v1/volumes/{name}/detach?owner={owner}"), patience).await {
            Err(error) if !error.is(ProblemKind::NotFound) => Err(error),
            _ => Ok(()),
        }
    }

    async fn detach_patiently(&self, path: &str, patience: Duration) -> Result<VolumeInfo> {
        let begun = Instant::now();
        loop {
            match self.call(Method::POST, path, None::<&()>).await {
                Err(e) if e.is(ProblemKind::Conflict) && begun.elapsed() < patience => {
                    tokio::time::sleep(DETACH_RETRY).await;
                }
                detached => return detached,
            }
        }
    }

    pub async fn capacity(&self) -> Result<CapacityInfo> {
        self.call(Method::GET, "/v1/capacity", None::<&()>).await
    }

    /// The busiest, at most `limit` of each kind; `by`: requests, bytes or latency.
    pub async fn load(&self, limit: u16, by: &str) -> Result<ClusterLoad> {
        self.call(Method::GET, &format!("/v1/load?limit={limit}&by={by}"), None::<&()>).await
    }

    pub async fn set_limits(&self, change: &ChangeLimits) -> Result<CapacityInfo> {
        self.call(Method::PATCH, "/v1/capacity/limits", Some(change)).await
    }

    pub async fn set_disk(&self, disk: DiskId, request: &SetDiskState) -> Result<DiskInfo> {
        self.call(Method::POST, &format!("/v1/disks/{disk}/state"), Some(request)).await
    }

    /// Every state that an operator should know of.
    pub async fn health(&self) -> Result<Health> {
        self.call(Method::GET, "/v1/health", None::<&()>).await
    }

    async fn list<T: DeserializeOwned>(&self, path: &str) -> Result<Vec<T>> {
        self.list_with(path, "").await
    }

    /// `query` narrows the list; empty, or `NAME=VALUE` in the form that goes into a URL.
    async fn list_with<T: DeserializeOwned>(&self, path: &str, query: &str) -> Result<Vec<T>> {
        self.list_after(path, query, None).await
    }

    async fn list_after<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &str,
        mut after: Option<String>,
    ) -> Result<Vec<T>> {
        let more = if query.is_empty() { String::new() } else { format!("&{query}") };
        let mut items = Vec::new();
        for _ in 0..MAX_PAGES {
            let query = match &after {
                Some(after) => format!("{path}?limit={MAX_PAGE}{more}&after={}", percent_encode(after)),
                None => format!("{path}?limit={MAX_PAGE}{more}"),
            };
            let page: Page<T> = self.call(Method::GET, &query, None::<&()>).await?;
            items.extend(page.items);
            match page.next {
                None => return Ok(items),
                same if same == after => break,
                next => after = next,
            }
        }
        Err(self.unexpected(path, "the list never ends".into()))
    }

    async fn call<B: Serialize, T: DeserializeOwned>(&self, method: Method, path: &str, body: Option<&B>) -> Result<T> {
        let answer = self.send_noting(method, path, body, &mut false).await?;
        self.decode(path, &answer)
    }

    /// For a change that names the state that it replaces, so that a late duplicate fences nobody. A late claim may
    /// still attach an unused volume, which its target then releases.
    async fn call_conditional<B: Serialize, T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &B,
    ) -> Result<T> {
        let request = Request { method, path, body: encode(Some(body))?, may_duplicate: true };
        self.decode(path, &self.send_json(&request, &mut false).await?)
    }

    fn decode<T: DeserializeOwned>(&self, path: &str, answer: &[u8]) -> Result<T> {
        serde_json::from_slice(answer).map_err(|e| self.unexpected(path, e.to_string()))
    }

    fn unexpected(&self, path: &str, detail: String) -> ClientError {
        ClientError::Unexpected { url: format!("{}{path}", self.urls[self.preferred.get().unwrap_or(0)]), detail }
    }

    /// Sends a request to the servers in turn, again while they have no leader. Notes in `repeated`
    /// whether an earlier attempt may have taken effect.
    async fn send_noting<B: Serialize>(
        &self,
        method: Method,
        path: &str,
        body: Option<&B>,
        repeated: &mut bool,
    ) -> Result<Vec<u8>> {
        let may_duplicate = method == Method::GET;
        self.send_json(&Request { method, path, body: encode(body)?, may_duplicate }, repeated).await
    }

    /// Not generic, so that it is compiled once instead of once for each type of request.
    async fn send_json(&self, request: &Request<'_>, repeated: &mut bool) -> Result<Vec<u8>> {
        let started = Instant::now();
        let key = (request.method != Method::GET).then(name::new_key);
        loop {
            let pause = match self.send_round(request, key.as_deref(), repeated).await {
                Err(error) if started.elapsed() < NO_LEADER_TIMEOUT => match error {
                    error if error.is(ProblemKind::TooMany) => BUSY_PAUSE,
                    error if error.is(ProblemKind::Unavailable) => POLL_PAUSE,
                    // It may have taken effect, but the servers know it by its key.
                    ClientError::NoAnswer { .. } => POLL_PAUSE,
                    error => return Err(error),
                },
                // A read has no effect that the user would have to check.
                Err(ClientError::NoAnswer { url, reason }) if request.method == Method::GET => {
                    return Err(self.unreachable(&[(&url, reason)]));
                }
                outcome => return outcome,
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn send_round(&self, request: &Request<'_>, key: Option<&str>, repeated: &mut bool) -> Result<Vec<u8>> {
        let Request { method, path, body, may_duplicate } = request;
        let mut reasons = Vec::new();
        let mut unavailable = None;
        let first = self.first_to_ask().await;
        for turn in 0..self.urls.len() {
            let index = (first + turn) % self.urls.len();
            let url = &self.urls[index];
            let response = async {
                self.http.renew_pinned(url, self.project.is_some()).await;
                let address = within(format!("{url}{path}"), self.project());
                attempt(&self.http.current(), method, &address, body.as_deref(), key).await
            };
            let outcome = tokio::select! {
                outcome = response => outcome,
                () = self.until_silent(index), if *may_duplicate => {
                    self.forget_server();
                    unavailable = Some(answered(url, Failure::Lost("it has stopped responding".into())));
                    continue;
                }
            };
            match outcome {
                Err(Failure::Refused(problem, id)) if problem.kind == ProblemKind::Unavailable => {
                    *repeated = true;
                    unavailable = Some(answered(url, Failure::Refused(problem, id)));
                }
                Err(failure @ Failure::Lost(_)) if *method != Method::GET => {
                    *repeated = true;
                    unavailable = Some(answered(url, failure));
                }
                Err(Failure::NotTaken(reason) | Failure::Lost(reason)) => reasons.push((url, reason)),
                answer => {
                    self.preferred.set(Some(index));
                    return answer.map_err(|failure| answered(&format!("{url}{path}"), failure));
                }
            }
        }
        Err(unavailable.unwrap_or_else(|| self.unreachable(&reasons)))
    }

    fn unreachable(&self, reasons: &[(&String, String)]) -> ClientError {
        if let Some((url, reason)) = reasons.iter().find(|(_, reason)| reason.contains("not signed by a trusted CA")) {
            return ClientError::Untrusted { url: url.to_string(), reason: reason.clone() };
        }
        let lacks_tls =
            |reason: &str| ["corrupt message", "handshake", "reset"].iter().any(|sign| reason.contains(sign));
        let is_node = reasons.iter().any(|(_, reason)| reason.contains("another daemon, node/"));
        let hint = match self.has_token && reasons.iter().any(|(_, reason)| lacks_tls(reason)) {
            _ if is_node => "this is a storage daemon, not a meta server: check --cluster".into(),
            true => "a token needs TLS: for an open cluster, give no token, or run `levee logout`".into(),
            false => self.hint.clone(),
        };
        if let [(url, reason)] = reasons {
            return ClientError::Unreachable {
                what: format!("the meta server at {url}"),
                reason: reason.clone(),
                hint,
            };
        }
        let reason = reasons.iter().map(|(url, reason)| format!("{url}: {reason}")).collect::<Vec<_>>().join(", ");
        ClientError::Unreachable { what: "any meta server".into(), reason, hint }
    }
}

/// A storage daemon's admin endpoint.
pub struct AdminClient {
    http: Http,
    url: String,
    project: Option<String>,
}

impl AdminClient {
    pub async fn status(&self) -> Result<DaemonStatus> {
        self.get(self.url_of("/v1/status")).await
    }

    pub async fn disk(&self, disk: levee_proto::DiskId) -> Result<DiskDetails> {
        self.get(self.url_of(&format!("/v1/disks/{disk}"))).await
    }

    /// Where the time of a volume's requests goes.
    pub async fn latency(&self, volume: &str) -> Result<VolumeLatency> {
        self.get(self.volume_url(volume, "latency")).await
    }

    /// Which blocks of a volume hold data, from `offset` on.
    pub async fn data_map(&self, volume: &str, offset: u64) -> Result<DataMap> {
        self.get(self.volume_url(volume, &format!("data-map?offset={offset}"))).await
    }

    fn url_of(&self, path: &str) -> String {
        within(format!("{}{path}", self.url), self.project.as_deref())
    }

    /// Daemons know volumes by their full names.
    fn volume_url(&self, volume: &str, what: &str) -> String {
        self.url_of(&format!("/v1/volumes/{}/{what}", Scope(self.project.as_deref()).full_name(volume)))
    }

    async fn get<T: DeserializeOwned>(&self, url: String) -> Result<T> {
        let answer = match attempt(&self.http.current(), &Method::GET, &url, None, None).await {
            Err(Failure::NotTaken(reason) | Failure::Lost(reason)) => return Err(self.unreachable(reason)),
            answer => answer.map_err(|failure| answered(&url, failure))?,
        };
        serde_json::from_slice(&answer).map_err(|e| ClientError::Unexpected { url, detail: e.to_string() })
    }

    fn unreachable(&self, reason: String) -> ClientError {
        ClientError::Unreachable {
            what: format!("the storage daemon at {}", self.url),
            reason,
            hint: "`levee node list` shows the nodes".into(),
        }
    }
}

fn percent_encode(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Calls `look` until it has something, for at most `timeout`.
pub async fn wait_for<T, E>(
    timeout: Duration,
    mut look: impl AsyncFnMut() -> std::result::Result<Option<T>, E>,
) -> std::result::Result<Option<T>, E> {
    let started = Instant::now();
    let mut backoff = Backoff::new(FIRST_PAUSE, POLL_PAUSE);
    loop {
        if let Some(found) = look().await? {
            return Ok(Some(found));
        }
        if started.elapsed() >= timeout {
            return Ok(None);
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}
