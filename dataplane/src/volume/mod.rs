//! One volume served by this core: from the meta server's epoch to the socket and back.

mod diff;
mod endpoint;
mod examine;
mod qos;

pub use endpoint::{Endpoint, ServeOptions};

use crate::links::{Links, VolumeLinks};
use crate::ports::GlommioRuntime;
use crate::stats::{IoSnapshot, IoStats};
use levee_buffer::Bytes;
use levee_core::control::Leaving;
use levee_core::gateway::{Gateway, GatewayReport, Options, Stopped};
use levee_proto::api::{
    AttachIntent, Claimed, Findings, FrontEndReport, IoDemand, IoRates, IoShare, IoTotals, MemberReport, OpenedVolume,
    REPOSITORY_FAILS, STALLED_MS, ServeState, SpaceGrant, StallReport, VolumeLoad, VolumeReport, VolumeVersions,
    owner_of,
};
use levee_proto::wire::Reply;
use levee_proto::{NodeId, VolumeId};
use levee_vhost::{FrontEnd, IoUsage, ServeError, ServerHandle};
use qos::Qos;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Before a socket that could not be made is tried again.
const SOCKET_RETRY: Duration = Duration::from_secs(1);
/// For how long another node of this host may still have the socket, and how often it is looked whether it has.
const SOCKET_HANDOVER: Duration = Duration::from_secs(5);
const HANDOVER_LOOK: Duration = Duration::from_millis(50);

/// What is done with volumes beside serving them.
#[derive(Clone, Debug, Default)]
pub struct Background {
    pub leaving: Arc<Leaving>,
    /// Bytes per second that one volume may copy; `None`: no limit.
    pub rate: Option<u64>,
    /// As in [`levee_proto::api::HeartbeatAck::space`].
    pub space: Option<Arc<[SpaceGrant]>>,
}

/// Those of one core.
pub type Volumes = Rc<RefCell<BTreeMap<VolumeId, Volume>>>;

/// A volume that this core serves, or tries to. A cheap handle.
#[derive(Clone)]
pub struct Volume(Rc<Inner>);

struct Inner {
    /// It may have been taken from a daemon that has not heard of that.
    has_moved: bool,
    id: VolumeId,
    gateway: Gateway<GlommioRuntime, VolumeLinks>,
    links: Links,
    opened: OpenedVolume,
    endpoint: Endpoint,
    stats: Rc<IoStats>,
    qos: RefCell<Qos>,
    options: ServeOptions,
    state: RefCell<State>,
    longest_cut: Cell<Duration>,
    /// Somebody has asked for a scrub that is not done yet.
    scrubbing: Cell<bool>,
    /// Each examination that runs holds a clone.
    examinations: Rc<()>,
    /// Tells the control thread that there is something new to report.
    news: async_channel::Sender<()>,
}

/// How a volume does.
pub struct VolumeStatus {
    pub name: String,
    /// Its gateway has ended by itself.
    pub stopped: bool,
    pub report: VolumeReport,
    pub counts: Counts,
    /// The rates that it may sustain, given its own limits and its share of common ones.
    pub limits: IoRates,
    pub demand: Option<IoDemand>,
    /// One per kind of request.
    pub io: Vec<IoSnapshot>,
}

/// What its gateway has counted since it was opened, beside what is reported.
pub struct Counts {
    /// Reads that were sent to a second copy because the first took long.
    pub hedged_reads: u64,
    /// Times that a disk was left behind for being slow.
    pub evictions: u64,
    /// Blocks that were read to find out whether they can be.
    pub scrubbed_blocks: u64,
    /// Blocks found bad.
    pub bad_blocks: u64,
    /// The longest time for which no write could begin because the volume's version was moved.
    pub longest_cut: Duration,
}

enum State {
    Opening,
    Serving(Option<ServerHandle>),
    Closing,
    Failed(String),
}

impl Volume {
    /// Takes the volume over and serves it, in the background.
    pub fn open(
        mut opened: OpenedVolume,
        want: &AttachIntent,
        endpoint: Endpoint,
        node: NodeId,
        links: VolumeLinks,
        options: ServeOptions,
        news: async_channel::Sender<()>,
    ) -> Volume {
        let rt = GlommioRuntime;
        // Nobody uses one without a socket: it is open for its copies' sake.
        let gateway_options = Options { scrub_at_once: options.socket.is_none(), ..Options::default() };
        let chunks = std::mem::take(&mut opened.chunks);
        let core_links = links.links.clone();
        let gateway = Gateway::open(rt, links, node, OpenedVolume { chunks, ..opened.clone() }, gateway_options);
        endpoint.device.open(&gateway, &opened, Claimed { attachment: want.attachment, borrowed: want.borrowed });
        let volume = Volume(Rc::new(Inner {
            id: opened.id,
            qos: RefCell::new(Qos::new(opened.id, &opened.versions)),
            has_moved: (1..want.attachment).contains(&want.tenure.id) || opened.seizures.is_some(),
            gateway,
            links: core_links,
            opened,
            stats: endpoint.device.stats.clone(),
            endpoint,
            options,
            state: RefCell::new(State::Opening),
            longest_cut: Cell::default(),
            scrubbing: Cell::new(false),
            examinations: Rc::default(),
            news,
        }));
        let this = volume.clone();
        levee_reactor::spawn_local(async move { this.serve().await }).detach();
        volume
    }

    async fn serve(&self) {
        match &self.0.options.socket {
            Some(socket) => _ = self.serve_socket(socket).await,
            None if self.0.gateway.ready().await.is_ok() && self.is_wanted() => {
                let OpenedVolume { name, epoch, .. } = &self.0.opened;
                info!(volume = %name, %epoch, "opened for repair");
                self.enter(State::Serving(None));
            }
            None => {}
        }
        let why = self.0.gateway.wait_stopped().await;
        let server = self.shut();
        self.0.endpoint.close().await;
        if let Some(server) = server {
            server.stop().await;
        }
        let closing = matches!(*self.0.state.borrow(), State::Closing);
        if !closing {
            warn!(volume = %self.0.opened.name, "no longer served: {}", why.0);
            self.enter(State::Failed(why.0));
        }
    }

    async fn serve_socket(&self, socket: &Path) -> Result<(), Stopped> {
        self.0.gateway.usable().await?;
        let handed_over = Instant::now() + SOCKET_HANDOVER;
        while let Some(pause) = self.listen(socket, handed_over).await {
            glommio::timer::sleep(pause).await;
        }
        if !self.0.gateway.is_ready() {
            self.0.gateway.ready().await?;
            let _ = self.0.news.try_send(());
        }
        Ok(())
    }

    fn is_wanted(&self) -> bool {
        self.0.gateway.stopped().is_none() && !matches!(*self.0.state.borrow(), State::Closing)
    }

    /// Opens the socket; after how long to try again if that did not work.
    async fn listen(&self, socket: &Path, handed_over: Instant) -> Option<Duration> {
        if !self.is_wanted() {
            return None;
        }
        let limits = self.0.qos.borrow().limits();
        match self.0.endpoint.listen(socket, &self.0.options, limits, &self.0.news).await {
            Ok(_) if !self.is_wanted() => None,
            Ok(server) => {
                if !levee_proto::api::is_point_reader(&self.0.opened.name) {
                    info!(volume = %self.0.opened.name, epoch = %self.0.opened.epoch, "served at {}", socket.display());
                }
                self.enter(State::Serving(Some(server)));
                None
            }
            // Daemons of one host may share a directory, and a frozen one never gives the path up.
            Err(ServeError::InUse(_)) if self.0.has_moved && std::fs::remove_file(socket).is_ok() => {
                Some(HANDOVER_LOOK)
            }
            Err(ServeError::InUse(_)) if Instant::now() < handed_over => Some(HANDOVER_LOOK),
            Err(e) => {
                let why = format!("the socket cannot be opened: {e}");
                warn!(volume = %self.0.opened.name, "{why}");
                self.enter(State::Failed(why));
                Some(SOCKET_RETRY)
            }
        }
    }

    fn enter(&self, state: State) {
        *self.0.state.borrow_mut() = state;
        let _ = self.0.news.try_send(());
    }

    fn shut(&self) -> Option<ServerHandle> {
        match &mut *self.0.state.borrow_mut() {
            State::Serving(server) => server.take(),
            _ => None,
        }
    }

    /// Answers what is in flight, closes the socket, and stops the gateway.
    pub async fn close(&self, why: &str) -> Findings {
        let server = self.shut();
        self.enter(State::Closing);
        self.0.endpoint.close().await;
        if let Some(server) = server {
            server.stop().await;
        }
        self.0.gateway.close(why).await
    }

    /// See [`Gateway::read_for_clone`].
    pub async fn read_for_clone(&self, index: u32, blocks: Range<u32>) -> (Reply, Bytes) {
        self.0.gateway.read_for_clone(index, blocks).await
    }

    /// How it does.
    pub fn status(&self) -> VolumeStatus {
        let gateway = self.0.gateway.report();
        let (state, mut detail) = match &*self.0.state.borrow() {
            State::Serving(_) if self.0.gateway.is_ready() => (ServeState::Serving, None),
            State::Opening | State::Serving(_) => {
                (ServeState::Opening, Some("fencing and reconciling the replicas".to_string()))
            }
            State::Closing => (ServeState::Closing, None),
            State::Failed(why) => (ServeState::Failed, Some(why.clone())),
        };
        if state == ServeState::Serving {
            detail = what_waits(&gateway, &self.0.links);
        }
        let stall = self.stall(&gateway);
        let counts = Counts {
            hedged_reads: gateway.hedged_reads,
            evictions: gateway.evictions,
            scrubbed_blocks: gateway.scrubbed_blocks,
            bad_blocks: gateway.bad_blocks,
            longest_cut: self.0.longest_cut.get(),
        };
        let socket = self.0.options.socket.as_ref().filter(|_| matches!(*self.0.state.borrow(), State::Serving(_)));
        let report = VolumeReport {
            socket: socket.map(|path| path.display().to_string()),
            detail,
            versions_progress: self.0.gateway.versions_progress(),
            load: VolumeLoad { throttled: self.0.qos.borrow().throttled(), ..self.0.stats.load() },
            front_end: match &*self.0.state.borrow() {
                State::Serving(Some(server)) => front_end(server.front_end()),
                _ => front_end(self.0.endpoint.front_end()),
            },
            stall,
            ..gateway.into_report(self.0.id, self.0.opened.epoch, state)
        };
        let stopped = state == ServeState::Failed && self.0.gateway.stopped().is_some();
        let (limits, demand) = self.qos_status();
        VolumeStatus {
            name: self.name().to_string(),
            stopped,
            report,
            counts,
            limits,
            demand,
            io: self.0.stats.snapshot(),
        }
    }

    fn qos_status(&self) -> (IoRates, Option<IoDemand>) {
        let mut qos = self.0.qos.borrow_mut();
        let limits = qos.limits();
        (limits.rates.lower(&limits.share), self.io_usage().and_then(|usage| qos.demand(&usage)))
    }

    fn io_usage(&self) -> Option<IoUsage> {
        if let State::Serving(Some(server)) = &*self.0.state.borrow() { Some(server.usage()) } else { None }
    }

    /// Makes a change, and tells the device the limits that hold afterwards.
    fn change_qos(&self, change: impl FnOnce(&mut Qos)) {
        let mut qos = self.0.qos.borrow_mut();
        change(&mut qos);
        if let State::Serving(Some(server)) = &*self.0.state.borrow() {
            server.set_limits(&qos.limits());
        }
    }

    pub fn set_share(&self, share: IoShare) {
        self.change_qos(|qos| qos.set_share(share));
    }

    /// Requests that have waited for long, and what for.
    fn stall(&self, gateway: &GatewayReport) -> Option<StallReport> {
        let (requests, oldest) = self.0.stats.waiting(Duration::from_millis(STALLED_MS))?;
        let why =
            what_waits(gateway, &self.0.links).unwrap_or_else(|| match self.0.endpoint.device.writers.is_waiting() {
                true => "the first write of its guest waits for the meta servers".into(),
                false => "its copies have not answered".into(),
            });
        Some(StallReport { requests: requests as u32, oldest_ms: oldest.as_millis() as u64, why })
    }

    /// Looks at what its guest does: to be called about once a second.
    pub fn sample(&self) {
        self.0.stats.sample(self.0.gateway.hot_chunks());
        if let Some(usage) = self.io_usage() {
            self.change_qos(|qos| qos.sample(&usage));
        }
    }

    /// Adds the reads and writes of its guests to the totals of its project.
    pub fn add_io(&self, projects: &mut BTreeMap<String, IoTotals>) {
        *projects.entry(owner_of(&self.0.opened.name).into()).or_default() += self.0.stats.totals();
    }

    /// Changes what is done beside serving guests.
    pub fn set_background(&self, background: &Background) {
        background.leaving.tell(self.0.id, &self.0.gateway);
        self.0.gateway.set_background_rate(background.rate);
        let own = |all: &[SpaceGrant]| all.iter().find(|grant| grant.volume == self.0.id).map_or(0, |it| it.bytes);
        self.0.gateway.grant_space(background.space.as_deref().map(own));
    }

    /// Follows the volume's versions, as the meta server tells them now, and its size: the guest hears of a larger one.
    pub fn set_versions(&self, versions: VolumeVersions) {
        self.change_qos(|qos| qos.follow(&versions));
        let (size, begun) = (versions.size, Instant::now());
        let followed = self.0.gateway.set_versions(versions);
        self.0.longest_cut.set(self.0.longest_cut.get().max(begun.elapsed()));
        match followed.and_then(|()| self.0.gateway.grow(size)) {
            Ok(true) => {
                if let State::Serving(Some(server)) = &*self.0.state.borrow() {
                    server.resized();
                }
            }
            Ok(false) => {}
            Err(why) => warn!(volume = %self.name(), "the meta server's versions are refused: {why}"),
        }
        let _ = self.0.news.try_send(());
    }

    pub fn name(&self) -> &str {
        &self.0.opened.name
    }
}

fn front_end(front_end: FrontEnd) -> FrontEndReport {
    let FrontEnd { connected, used, refused, last_refusal } = front_end;
    let seconds = connected.as_ref().map_or(0, |it| it.since.elapsed().as_secs());
    FrontEndReport {
        connected: connected.is_some(),
        process: connected.as_ref().and_then(|it| it.process),
        guest: connected.as_ref().and_then(|it| it.guest.clone()),
        seconds,
        can_migrate: connected.as_ref().is_some_and(|it| it.can_migrate),
        started: connected.is_some_and(|it| it.started),
        used,
        refused,
        last_refusal,
    }
}

/// What a volume that is served waits for: human-readable.
fn what_waits(gateway: &GatewayReport, links: &Links) -> Option<String> {
    let chunks = gateway.health.waiting_chunks();
    let copies = (chunks > 0).then(|| {
        let nodes = unreached(gateway, links);
        format!("{chunks} chunks wait for copies that cannot be reached{nodes}")
    });
    let space = gateway.full.then(|| "writes wait because disks are full".to_string());
    let backup = gateway.backup_problem.as_ref().map(|why| format!("{REPOSITORY_FAILS}: {why}"));
    let all: Vec<String> = [copies, space, backup].into_iter().flatten().collect();
    (!all.is_empty()).then(|| all.join("; "))
}

/// Where the copies are that are missing, as far as chunks are named.
fn unreached(gateway: &GatewayReport, links: &Links) -> String {
    let behind =
        gateway.degraded.iter().filter(|chunk| !chunk.served || chunk.current < chunk.wanted).flat_map(|c| &c.behind);
    let nodes: BTreeSet<NodeId> =
        behind.filter(|it| it.doing != MemberReport::AWAITS_QUORUM).map(|it| it.node).collect();
    let names: Vec<String> = nodes.into_iter().map(|node| links.node_name(node)).collect();
    if names.is_empty() { String::new() } else { format!(", on {}", names.join(", ")) }
}
