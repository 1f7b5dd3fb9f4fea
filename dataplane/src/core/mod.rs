//! One core of the daemon: its shards, its replicas, its links, and the volumes it serves.
//!
//! The control thread tells it what to do through a bounded channel; everything else stays here.

mod command;

pub use command::{Command, CoreReport, Examine, Reply};

use crate::backups::Backups;
use crate::disks::{CHECK_INTERVAL, PROBE_EVERY, ShardOptions, Shards, add_holdings};
use crate::error::{Error, ErrorKind};
use crate::link_test;
use crate::links::{Calling, Links, VolumeLinks};
use crate::meta_requests::Asks;
use crate::ports::GlommioRuntime;
use crate::service::{CoreLink, Replicas};
use crate::volume::{Background, Endpoint, ServeOptions, Volume, Volumes};
use levee_core::control::Holdings;
use levee_core::shared::SharedBlocks;
use levee_proto::api::{
    AttachIntent, DiffEvent, Findings, IoShare, IoTotals, LinkTest, OpenedVolume, ReplicaRef, ReplicaSize,
    StandbyIntent, UsageEvent, VerifyEvent,
};
use levee_proto::{Caller, ChunkId, DiskId, NodeId, VolumeId};
use levee_rdma::{Callers, ClientLimits, Identity, Mesh, MeshEndpoint, Security, Server, ServerLimits};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Instant;
use tracing::{debug, warn};

/// What a core is started with.
pub struct CoreConfig {
    pub core: u16,
    pub cores: usize,
    pub shard_options: ShardOptions,
    pub listen: SocketAddr,
    pub commands: async_channel::Receiver<Command>,
    pub asks: Asks,
    pub news: async_channel::Sender<()>,
    /// Who calls this process, on whichever core.
    pub callers: Callers,
    pub mesh: Mesh,
    pub security: Security,
    /// What all cores remember of snapshots.
    pub shared: Option<SharedBlocks>,
    pub backups: Backups,
}

/// What a core has once the cluster knows it.
struct Joined {
    node: NodeId,
    /// By position.
    disks: RefCell<BTreeMap<usize, DiskId>>,
    replicas: Replicas,
    links: Links,
    server: Server,
    mesh: MeshEndpoint,
}

struct Core {
    config: CoreConfig,
    shards: Shards,
    joined: RefCell<Option<Joined>>,
    volumes: Volumes,
    /// Sockets of volumes that the other node of their migration serves.
    standby: RefCell<BTreeMap<VolumeId, Endpoint>>,
    background: RefCell<Background>,
    /// Reads and writes of the volumes that were closed, by project.
    closed_io: RefCell<BTreeMap<String, IoTotals>>,
}

/// Serves until told to stop.
pub async fn run(config: CoreConfig) {
    let shards = Shards::new(config.core, config.cores, config.shard_options);
    let commands = config.commands.clone();
    let core = Rc::new(Core {
        config,
        shards,
        joined: RefCell::default(),
        volumes: Volumes::default(),
        standby: RefCell::default(),
        background: RefCell::default(),
        closed_io: RefCell::default(),
    });
    let watcher = core.clone();
    spawn(async move { watcher.watch().await });
    while let Ok(command) = commands.recv().await {
        if let Command::Stop { done } = command {
            core.stop().await;
            let _ = done.send(()).await;
            return;
        }
        core.clone().carry_out(command).await;
    }
}

impl Core {
    async fn carry_out(self: Rc<Self>, command: Command) {
        match command {
            Command::Join { cluster, node, incarnation, disks, done } => {
                let me = Caller { node, core: self.config.core, incarnation };
                answer(done, self.join(cluster, me, disks)).await;
            }
            Command::Peers(peers) => self.if_joined(|joined| joined.links.set_peers(&peers)),
            Command::Eras(eras) => {
                self.if_joined(|joined| joined.replicas.set_eras(eras.iter().map(|e| (e.volume, e.era))));
            }
            Command::EnableFormat(version) => self.if_joined(|joined| joined.replicas.enable_format(version)),
            Command::Leave(leaving) => self.change_background(|b| b.leaving = leaving),
            Command::BackgroundRate(rate) => self.change_background(|b| b.rate = rate),
            Command::Space(space) => self.change_background(|b| b.space = space),
            Command::Shares(shares) => self.set_shares(&shares),
            Command::Open { volume, want, serve, done } => {
                let _ = done.send(self.open(*volume, &want, serve)).await;
            }
            Command::StandBy { want, socket, serve, done } => answer(done, self.stand_by(&want, &socket, &serve)).await,
            Command::Versions { volume, versions } => {
                if let Some(volume) = self.volumes.borrow().get(&volume) {
                    volume.set_versions(*versions);
                }
            }
            Command::Close { volume, done } => self.close(volume, done),
            Command::Examine { volume, what } => {
                let Some(volume) = self.volumes.borrow().get(&volume).cloned() else { return };
                spawn(examine(volume, what));
            }
            Command::AddDisk { position, path, superblock, allowance, done } => {
                spawn(answer(done, async move { self.shards.add(position, path, *superblock, allowance).await }));
            }
            Command::Opening(disks) => self.if_joined(|joined| joined.links.set_opening(disks)),
            Command::ServeDisk { position, disk, done } => {
                self.serve_disk(position, disk);
                let _ = done.send(()).await;
            }
            Command::RemoveDisk { position, done } => {
                spawn(answer(done, async move { self.remove_disk(position).await }));
            }
            Command::Replicas { from, max, done } => {
                let _ = done.send(self.replica_sizes(from, max)).await;
            }
            Command::LargestIds { done } => {
                let _ = done.send(self.shards.largest_ids()).await;
            }
            Command::Holdings { done } => spawn(answer(done, async move { self.holdings().await })),
            Command::Delete { replicas, done } => spawn(answer(done, async move { self.delete(replicas).await })),
            Command::Report { with_findings, done } => {
                let _ = done.send(self.report(with_findings)).await;
            }
            Command::TestLink { node, core, done } => self.test_link(node, core, done),
            Command::Stop { .. } => unreachable!("handled by the caller"),
        }
    }

    fn if_joined(&self, act: impl FnOnce(&Joined)) {
        if let Some(joined) = &*self.joined.borrow() {
            act(joined);
        }
    }

    async fn join(&self, cluster: [u8; 16], me: Caller, ids: BTreeMap<usize, DiskId>) -> Result<(), Error> {
        let replicas = Replicas::new(GlommioRuntime, self.shards.in_service(&ids));
        let service = Rc::new(CoreLink { replicas: replicas.clone(), volumes: self.volumes.clone() });
        let Caller { node, core, .. } = me;
        let listen = self.config.listen.to_string();
        let identity = Identity { cluster, node, core, security: self.config.security.clone() };
        let callers = self.config.callers.clone();
        let server = Server::listen(&listen, identity, callers, service.clone(), ServerLimits::default());
        let server = server.await.map_err(|e| Error::new(ErrorKind::Unavailable, e.to_string()))?;
        let mesh = self.config.mesh.join(node, core, service, ClientLimits::default());
        let mesh = mesh.map_err(Error::because(ErrorKind::Unavailable, "cannot link to the other cores"))?;
        let local = mesh.clients();
        let CoreConfig { asks, shared, backups, security, .. } = &self.config;
        let calling = Calling { cluster, me, source: self.config.listen.ip(), security: security.clone() };
        let links = Links::new(calling, local, asks.clone(), shared.clone(), backups.clone());
        let disks = RefCell::new(ids);
        *self.joined.borrow_mut() = Some(Joined { node, disks, replicas, links, server, mesh });
        Ok(())
    }

    /// Begins to serve a volume that [`levee_core::control::Open::accept`] has found to be usable.
    fn open(&self, opened: OpenedVolume, want: &AttachIntent, serve: ServeOptions) -> Result<(), Error> {
        let joined = self.joined.borrow();
        let waiting = || Error::new(ErrorKind::Unavailable, "the core has not joined the cluster");
        let joined = joined.as_ref().ok_or_else(waiting)?;
        let id = opened.id;
        let links = VolumeLinks::new(joined.links.clone(), &opened, want.attachment);
        let endpoint = self.standby.borrow_mut().remove(&id).unwrap_or_else(|| {
            let (name, size, view) = (opened.name.clone(), opened.size, opened.view.clone());
            let (tenure, seizures, writer) = (want.tenure, opened.seizures, opened.writer);
            let volume =
                StandbyIntent { volume: id, name, tenure, size, view, seizures, writer, serial: opened.serial.clone() };
            Endpoint::new(&volume, &self.config.asks)
        });
        let volume = Volume::open(opened, want, endpoint, joined.node, links, serve, self.config.news.clone());
        volume.set_background(&self.background.borrow());
        if let Some(old) = self.volumes.borrow_mut().insert(id, volume) {
            warn!(volume = %old.name(), "opened again");
            old.add_io(&mut self.closed_io.borrow_mut());
            spawn(async move { drop(old.close("the volume was opened again").await) });
        }
        Ok(())
    }

    async fn stand_by(&self, want: &StandbyIntent, socket: &Path, serve: &ServeOptions) -> Result<(), Error> {
        let endpoint = Endpoint::new(want, &self.config.asks);
        let listening = endpoint.stand_by(socket, serve, &self.config.news).await;
        listening.map_err(|e| Error::new(ErrorKind::Unavailable, e.to_string()))?;
        self.standby.borrow_mut().insert(want.volume, endpoint);
        Ok(())
    }

    fn close(self: Rc<Self>, id: VolumeId, done: Reply<Option<Findings>>) {
        let (volume, standby) = (self.volumes.borrow_mut().remove(&id), self.standby.borrow_mut().remove(&id));
        spawn(answer(done, async move {
            if let Some(standby) = standby {
                standby.close().await;
            }
            let volume = volume?;
            let findings = volume.close("the volume was detached").await;
            volume.add_io(&mut self.closed_io.borrow_mut());
            Some(findings)
        }));
    }

    fn test_link(&self, node: NodeId, core: u16, done: Reply<Option<LinkTest>>) {
        match self.joined.borrow().as_ref().and_then(|joined| joined.links.config_for(node, core)) {
            Some(config) => spawn(answer(done, async { Some(link_test::run(config).await) })),
            None => drop(done.try_send(None)),
        }
    }

    fn set_shares(&self, shares: &[IoShare]) {
        for share in shares {
            if let Some(volume) = self.volumes.borrow().get(&share.volume) {
                volume.set_share(*share);
            }
        }
    }

    fn change_background(&self, change: impl FnOnce(&mut Background)) {
        change(&mut self.background.borrow_mut());
        let background = self.background.borrow();
        self.volumes.borrow().values().for_each(|v| v.set_background(&background));
    }

    /// Deletes replicas; those that are gone.
    async fn delete(&self, refs: Vec<ReplicaRef>) -> Vec<ReplicaRef> {
        let mut gone = vec![];
        let replicas = self.joined.borrow().as_ref().map(|j| j.replicas.clone());
        for r in refs {
            let Some(replicas) = &replicas else { break };
            match replicas.delete(r.disk, r.chunk, r.replica).await {
                Ok(()) => gone.push(r),
                // A disk that is away: it is tried again, and said elsewhere.
                Err(e) => debug!("replica {} cannot be deleted: {e}", r.replica),
            }
        }
        gone
    }

    fn report(&self, with_findings: bool) -> CoreReport {
        let mut io = self.closed_io.borrow().clone();
        self.volumes.borrow().values().for_each(|volume| volume.add_io(&mut io));
        CoreReport {
            core: self.config.core,
            io,
            volumes: self.volumes.borrow().values().map(Volume::status).collect(),
            disks: self.shards.report(),
            findings: if with_findings { self.shards.take_findings() } else { Vec::new() },
            links: self.joined.borrow().as_ref().map(|j| j.links.report()).unwrap_or_default(),
        }
    }

    fn serve_disk(&self, position: usize, id: DiskId) {
        if let Some(joined) = &*self.joined.borrow() {
            joined.disks.borrow_mut().insert(position, id);
        }
        self.put_back(position);
    }

    /// Answers for a disk's replicas no more, and closes its shards.
    async fn remove_disk(&self, position: usize) {
        if let Some(joined) = &*self.joined.borrow()
            && let Some(id) = joined.disks.borrow_mut().remove(&position)
        {
            joined.replicas.remove_disk(id);
        }
        self.shards.remove(position).await;
    }

    /// What this core's replicas take, by disk and chunk, from one on.
    fn replica_sizes(&self, (first, from): (DiskId, ChunkId), max: usize) -> Vec<ReplicaSize> {
        let joined = self.joined.borrow();
        let mut disks: Vec<_> = joined.iter().flat_map(|j| j.disks.borrow().clone()).map(|(at, id)| (id, at)).collect();
        disks.retain(|(disk, _)| *disk >= first);
        disks.sort_unstable();
        let mut all = vec![];
        for (disk, position) in disks {
            let from = if disk == first { from } else { ChunkId(0) };
            let sizes = self.shards.replica_sizes(position, from, max - all.len()).into_iter();
            all.extend(sizes.map(|r| ReplicaSize { disk, chunk: r.chunk, replica: r.replica, bytes: r.bytes }));
        }
        all
    }

    /// Bit by bit: guests are served meanwhile.
    async fn holdings(&self) -> Holdings {
        let disks = self.joined.borrow().as_ref().map(|j| j.disks.borrow().clone()).unwrap_or_default();
        let mut all = Holdings::default();
        for (position, disk) in disks {
            add_holdings(&mut all, disk, self.shards.of_disk(position)).await;
        }
        all
    }

    /// Notices disks that fail, and takes those back into service that work again. Samples what disks and volumes do.
    async fn watch(self: Rc<Self>) {
        let (mut probed, mut sampled) = (Instant::now(), Instant::now());
        loop {
            levee_reactor::sleep(CHECK_INTERVAL).await;
            self.shards.sample(sampled.elapsed());
            sampled = Instant::now();
            self.volumes.borrow().values().for_each(Volume::sample);
            if probed.elapsed() >= PROBE_EVERY {
                self.shards.probe();
                probed = Instant::now();
            }
            if self.shards.look() {
                let _ = self.config.news.try_send(());
            }
            for place in self.shards.due() {
                let this = self.clone();
                spawn(async move {
                    if this.shards.try_again(place).await {
                        this.put_back(place.0);
                    }
                });
            }
        }
    }

    /// Serves a disk again, one of whose shards has been recovered. Gateways have to fence it again.
    fn put_back(&self, position: usize) {
        if let Some(joined) = &*self.joined.borrow()
            && let Some(id) = joined.disks.borrow().get(&position)
            && let Some(shards) = self.shards.of_disk(position)
        {
            joined.replicas.replace_disk(*id, shards);
        }
    }

    async fn stop(&self) {
        for standby in self.standby.take().values() {
            standby.close().await;
        }
        let volumes = std::mem::take(&mut *self.volumes.borrow_mut());
        for volume in volumes.values() {
            volume.close("the daemon stops").await;
        }
        let joined = self.joined.borrow_mut().take();
        if let Some(joined) = joined {
            drop(joined.mesh);
            joined.server.stop().await;
        }
        self.shards.close().await;
    }
}

/// Tells progress, and last what was found.
async fn examine(volume: Volume, what: Examine) {
    match (what, volume.begin_examination()) {
        (Examine::Verify(events), Ok(_place)) => volume.verify(events).await,
        (Examine::Diff(what, events), Ok(_place)) => volume.diff(what, events).await,
        (Examine::Usage(events), Ok(_place)) => volume.usage(events).await,
        (Examine::DataMap(offset, answer), Ok(_place)) => drop(answer.send(volume.data_map(offset).await).await),
        (Examine::DataMap(_, answer), Err(detail)) => drop(answer.send(Err(detail)).await),
        (Examine::Verify(events), Err(detail)) => drop(events.send(VerifyEvent::Failed { detail }).await),
        (Examine::Diff(_, events), Err(detail)) => drop(events.send(DiffEvent::Failed { detail }).await),
        (Examine::Usage(events), Err(detail)) => drop(events.send(UsageEvent::Failed { detail }).await),
        (Examine::Scrub(events), _) => volume.scrub(events).await,
        (Examine::Latency(answer), _) => drop(answer.send(volume.latency()).await),
    }
}

async fn answer<T>(done: Reply<T>, outcome: impl Future<Output = T>) {
    let _ = done.send(outcome.await).await;
}

/// Does something that takes a while, beside what comes next.
fn spawn(work: impl Future<Output = ()> + 'static) {
    levee_reactor::spawn_local(work).detach();
}
