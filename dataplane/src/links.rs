//! The cluster as the gateways of one core see it: links to other daemons' cores, and the meta
//! server through the control thread.

use crate::backups::Backups;
use crate::meta_requests::{Asks, Attached};
use crate::open_links::OpenLinks;
use levee_buffer::Bytes;
use levee_client::heartbeats;
use levee_core::gateway::{Accomplished, Answer, Backlogs, Cluster, LinkDown, NotDone};
use levee_core::shared::SharedBlocks;
use levee_core::sync::{Event, Listener};
use levee_proto::api::{
    AttachmentId, ByteRange, ChangePack, ChangedPack, ChangedReplicas, ChunkInfo, LinkReport, OpenedVolume, PackStep,
    ParentInfo, PeerInfo, ReplicaChange, RestoreSource, VolumeVersions,
};
use levee_proto::wire::Request;
use levee_proto::{Caller, ChunkId, DiskId, Epoch, NodeId};
use levee_rdma::{Client, ClientConfig, ClientLimits, Security, Transport};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Before a call to a node without a known address fails.
const UNKNOWN_PAUSE: Duration = Duration::from_millis(1);

/// Links of one core. A cheap handle.
#[derive(Clone)]
pub struct Links(Rc<Inner>);

/// As whom, and from which address, a core calls others.
pub struct Calling {
    pub cluster: [u8; 16],
    pub me: Caller,
    pub source: IpAddr,
    pub security: Security,
}

struct Inner {
    calling: Calling,
    /// Links to the cores of this daemon, indexed by core.
    local: Vec<Client>,
    peers: RefCell<BTreeMap<NodeId, PeerInfo>>,
    clients: RefCell<OpenLinks<Client>>,
    backlogs: Backlogs,
    /// This daemon's disks that do not serve yet.
    opening: RefCell<BTreeSet<DiskId>>,
    opened: Event,
    asks: Asks,
    /// What all cores remember of snapshots.
    shared: Option<SharedBlocks>,
    backups: Backups,
}

impl Links {
    /// Links of this core. `local` has those to the cores of this daemon.
    pub fn new(
        calling: Calling,
        local: Vec<Client>,
        asks: Asks,
        shared: Option<SharedBlocks>,
        backups: Backups,
    ) -> Links {
        let (peers, clients) = (RefCell::default(), RefCell::new(OpenLinks::new(Instant::now())));
        let (backlogs, opening, opened) = Default::default();
        Links(Rc::new(Inner { calling, local, peers, clients, backlogs, opening, opened, asks, shared, backups }))
    }

    pub fn set_opening(&self, disks: BTreeSet<DiskId>) {
        self.0.opening.replace(disks);
        self.0.opened.notify();
    }

    /// The nodes and where their cores listen, as the meta server says now.
    pub fn set_peers(&self, peers: &[PeerInfo]) {
        *self.0.peers.borrow_mut() = peers.iter().map(|p| (p.node, p.clone())).collect();
        // A node that the cluster has forgotten holds nothing that anybody asks for.
        let gone = |node: &NodeId| !self.0.peers.borrow().contains_key(node);
        self.0.clients.borrow_mut().retain_nodes(|node| !gone(&node));
        for ((node, core), client) in self.0.clients.borrow().iter() {
            if let Some(address) = self.address(node, core) {
                client.set_address(address);
            }
        }
    }

    /// The node's name, or its number if the cluster has forgotten it.
    pub fn node_name(&self, node: NodeId) -> String {
        self.0.peers.borrow().get(&node).map_or_else(|| node.to_string(), |peer| peer.name.clone())
    }

    /// Nodes that this one keeps an eye on, of those that store data.
    fn watched(&self) -> Vec<NodeId> {
        let peers = self.0.peers.borrow();
        let stores: Vec<NodeId> = peers.values().filter(|p| !p.disks.is_empty()).map(|p| p.node).collect();
        heartbeats::watched(self.0.calling.me.node, &stores)
    }

    /// How this core sees the nodes that are watched. It keeps links to some of their cores, used or not; an idle link
    /// is pinged once a second. Surplus links are closed here, too.
    pub fn report(&self) -> Vec<LinkReport> {
        let reports = self.watched().into_iter().filter_map(|node| {
            let cores = self.0.peers.borrow().get(&node)?.cores.len();
            let probes = probed_cores(self.0.calling.me.core, self.0.local.len(), cores)
                .filter_map(|core| self.client(node, core));
            let silent = probes.inspect(Client::connect).filter(|client| !client.responds()).count();
            sight(node, silent == 0, self.0.clients.borrow().to_node(node))
        });
        let reports = reports.collect();
        self.0.clients.borrow_mut().sweep(Instant::now(), Client::is_idle);
        reports
    }

    fn address(&self, node: NodeId, core: u16) -> Option<String> {
        self.0.peers.borrow().get(&node)?.cores.get(usize::from(core)).cloned()
    }

    /// The settings of a link to a core of another node, if its address is known.
    pub fn config_for(&self, node: NodeId, core: u16) -> Option<ClientConfig> {
        let Calling { cluster, me, source, ref security } = self.0.calling;
        Some(ClientConfig {
            cluster,
            caller: me,
            to: node,
            core,
            address: self.address(node, core)?,
            source: Some(source),
            transport: Transport::Best,
            limits: ClientLimits::default(),
            security: security.clone(),
        })
    }

    fn client(&self, node: NodeId, core: u16) -> Option<Client> {
        if node == self.0.calling.me.node {
            return self.0.local.get(usize::from(core)).cloned();
        }
        if let Some(client) = self.0.clients.borrow_mut().touch((node, core)) {
            return Some(client.clone());
        }
        let client = Client::remote(self.config_for(node, core)?);
        self.0.clients.borrow_mut().insert((node, core), client.clone());
        Some(client)
    }
}

/// The links of one core as one volume's gateway uses them.
pub struct VolumeLinks {
    pub links: Links,
    volume: Attached,
    epoch: Epoch,
    /// What the volume is restored from.
    restore: Option<Box<RestoreSource>>,
}

impl VolumeLinks {
    pub fn new(links: Links, opened: &OpenedVolume, attachment: u64) -> VolumeLinks {
        let caller = AttachmentId { volume: opened.id, attachment };
        let volume = Attached { name: opened.name.as_str().into(), caller };
        VolumeLinks { links, volume, epoch: opened.epoch, restore: opened.restore.clone() }
    }
}

impl Cluster for VolumeLinks {
    fn cores(&self, node: NodeId) -> u16 {
        self.links.0.peers.borrow().get(&node).map_or(0, |p| p.cores.len() as u16)
    }

    fn core_of(&self, node: NodeId, disk: DiskId, chunk: ChunkId) -> u16 {
        let peers = self.links.0.peers.borrow();
        let Some(peer) = peers.get(&node) else { return 0 };
        let shards = peer.disks.iter().find(|d| d.disk == disk).map_or(1, |d| d.shards.max(1));
        core_of_shard((chunk.0 % u64::from(shards)) as u16, peer.cores.len())
    }

    /// Data from any core of this process arrives in the buffer that its store has verified.
    fn is_local(&self, node: NodeId) -> bool {
        node == self.links.0.calling.me.node
    }

    fn opening(&self, disk: DiskId) -> Option<Listener> {
        self.links.0.opening.borrow().contains(&disk).then(|| self.links.0.opened.listen())
    }

    fn call(&self, node: NodeId, core: u16, request: Request, data: Bytes, done: impl FnOnce(Answer) + 'static) {
        match self.links.client(node, core) {
            Some(client) => {
                client.call_as(self.volume.caller.volume, request, data, move |answer| {
                    done(answer.map_err(|e| LinkDown(e.to_string())))
                });
            }
            None => {
                let unknown = async move {
                    // Never answered from inside.
                    glommio::timer::sleep(UNKNOWN_PAUSE).await;
                    done(Err(LinkDown("its address is not known".into())));
                };
                levee_reactor::spawn_local(unknown).detach();
            }
        }
    }

    fn backlogs(&self) -> &Backlogs {
        &self.links.0.backlogs
    }

    fn change(&self, changes: Vec<ReplicaChange>) -> impl Future<Output = Result<ChangedReplicas, NotDone>> + 'static {
        self.links.0.asks.change(&self.volume, self.epoch, changes)
    }

    fn allocate(&self, indexes: Vec<u32>) -> impl Future<Output = Result<Vec<ChunkInfo>, NotDone>> + 'static {
        self.links.0.asks.allocate(&self.volume, self.epoch, indexes)
    }

    fn change_pack(&self, step: PackStep) -> impl Future<Output = Result<ChangedPack, NotDone>> + 'static {
        self.links.0.asks.change_pack(&self.volume, ChangePack { epoch: self.epoch, step })
    }

    fn accomplished(&self, what: Accomplished) -> impl Future<Output = Result<VolumeVersions, NotDone>> + 'static {
        let told = self.links.0.asks.accomplished(&self.volume, self.epoch, what);
        let restore = self.restore.clone().filter(|_| what == Accomplished::Flattened);
        let backups = self.links.0.backups.clone();
        async move {
            let versions = told.await?;
            if let Some(source) = restore {
                backups.end(&source);
            }
            Ok(versions)
        }
    }

    fn read_backup(
        &self,
        source: &RestoreSource,
        range: ByteRange,
    ) -> impl Future<Output = Result<Bytes, NotDone>> + 'static {
        self.links.0.backups.read(source, range)
    }

    fn parent(&self) -> impl Future<Output = Result<Option<ParentInfo>, NotDone>> + 'static {
        self.links.0.asks.parent(&self.volume)
    }

    fn shared(&self) -> Option<&SharedBlocks> {
        self.links.0.shared.as_ref()
    }
}

/// The cores of a peer that this core probes. A firewall may block any of its ports, so our cores cover all of them.
fn probed_cores(core: u16, own_cores: usize, peer_cores: usize) -> impl Iterator<Item = u16> {
    (core % peer_cores.max(1) as u16..peer_cores as u16).step_by(own_cores.max(1))
}

/// The report on several links to one node. `None`: there is no link.
fn sight<'a>(node: NodeId, up: bool, links: impl Iterator<Item = &'a Client>) -> Option<LinkReport> {
    let sights = links.map(|client| {
        let responds = up && client.responds();
        let latency_us = client.latency().filter(|_| responds).map_or(0, |l| (l.as_micros() as u64).max(1));
        LinkReport { node, up, latency_us, rdma: client.is_rdma() || (up && !responds) }
    });
    sights.reduce(|a, b| merge(&a, &b))
}

/// Of two reports on the same node, the worse one counts.
pub fn merge(a: &LinkReport, b: &LinkReport) -> LinkReport {
    let up = a.up && b.up;
    LinkReport {
        node: a.node,
        up,
        latency_us: if up { a.latency_us.max(b.latency_us) } else { 0 },
        rdma: a.rdma && b.rdma,
    }
}

/// The core that owns a shard, on a node with so many cores.
pub fn core_of_shard(shard: u16, cores: usize) -> u16 {
    shard % (cores.max(1) as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_silent_port_makes_a_node_unreachable() {
        for (own, peer, blocked) in [(1, 2, 1), (4, 4, 3), (3, 16, 13), (16, 3, 2), (4, 4, 4)] {
            let report = |core| {
                let up = probed_cores(core, own, peer).all(|core| core != blocked);
                LinkReport { node: NodeId(2), up, latency_us: 1, rdma: false }
            };
            let all = (0..own as u16).map(report).reduce(|a, b| merge(&a, &b)).unwrap();
            assert_eq!(all.up, usize::from(blocked) >= peer);
        }
    }
}
