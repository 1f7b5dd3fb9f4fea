//! A whole cluster in one thread: storage nodes on failing disks, a network that delays and loses,
//! and a meta server that gives out epochs and chunks.
//!
//! A node has one disk with one shard on each of its [`CORES`], and fails as a whole. What becomes of each request can
//! be decided by a test ([`World::rule`]).

mod ballast;
mod index;
mod links;
mod meta;
mod packs;

use levee_buffer::Bytes;
use levee_core::gateway::{Gateway, Options};
use levee_core::ports::Disk;
use levee_core::replica::{DiskShards, ReplicaService};
use levee_core::shared::SharedBlocks;
use levee_core::store::{self, Shard};
use levee_core::sync::Event;
use levee_proto::api::{ChunkInfo, DiskState, OpenedVolume, PackInfo, RestoreSource, VolumeVersions};
use levee_proto::wire::{Reply, Request, Status};
use levee_proto::{ChunkId, DiskId, Era, NodeId, ReplicaId, Version, View, VolumeId};
use levee_testing::{CrashStyle, MemDisk, TestRng, TestRuntime};
use links::TestLinks;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Not;
use std::rc::Rc;
use std::time::Duration;

pub const VOLUME_SIZE: u64 = 512 << 20;
/// Of the disk that was backed up.
pub const BACKUP_SIZE: u64 = 40 << 20;
pub const DISK_SIZE: u64 = 256 << 20;
/// The volume that most tests are about.
pub const VOLUME: VolumeId = VolumeId(1);
/// Cores of a node, each with a shard of the disk.
const CORES: u16 = 2;
/// Replicas of which a fenced disk tells at a time: so few that there are several pages.
const PAGE: u32 = 1;
/// Bytes looked at together when a disk is searched.
const SEARCH_STEP: usize = 1 << 20;

pub type TestGateway = Gateway<TestRuntime, TestLinks>;
type Service = ReplicaService<MemDisk, TestRuntime>;

/// The callback is boxed, because each type of callback would compile the whole service again.
pub fn handle<D: Disk>(
    service: &ReplicaService<D, TestRuntime>,
    request: Request,
    data: Bytes,
    reply: Box<dyn FnOnce(Reply, Bytes)>,
) {
    service.handle(request, data, reply);
}

/// What becomes of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Deliver,
    /// The link breaks before it arrives.
    Lose,
    /// It is carried out, and the link breaks before the answer arrives.
    LoseAnswer,
    /// It never arrives, and nobody says so.
    Hold,
    /// It is carried out at once, and the answer arrives so many milliseconds later.
    Slow(u64),
    /// The data of its answer arrives with a bit flipped.
    Garble,
    /// It is not carried out, and answered with this.
    Refuse(Status),
}

/// Decides about a gateway's request to a node.
type Rule = Rc<dyn Fn(u64, NodeId, &Request) -> Fate>;

struct Node {
    disk: MemDisk,
    /// One per core; none while the node is down.
    services: Vec<Service>,
    /// As many.
    shards: Vec<Shard<MemDisk, TestRuntime>>,
    /// Counts lives: messages to an earlier one are lost.
    life: u64,
    /// It is stopped: takes messages, and answers them when it goes on.
    hung: bool,
    /// What it took meanwhile, in order.
    parked: Vec<Box<dyn FnOnce()>>,
}

/// What the meta server knows of a volume.
struct Volume {
    epoch: u32,
    era: Era,
    chunks: BTreeMap<u32, ChunkInfo>,
    versions: VolumeVersions,
    /// The snapshot that it was cloned from.
    parent: Option<(VolumeId, View)>,
    /// It is that snapshot, attached for reading.
    read_only: bool,
    /// It is a backup.
    restore: Option<Box<RestoreSource>>,
    /// Fragments that are being written.
    reserved: Option<PackInfo>,
}

/// What volumes are restored from.
#[derive(Default)]
pub struct Backup {
    /// The stamps of blocks that are not zero.
    pub stamps: BTreeMap<u64, u64>,
    /// Why it cannot be read.
    pub problem: Option<String>,
    /// Blocks that were read, of these.
    pub read: u64,
}

impl Volume {
    fn new(parent: Option<(VolumeId, View)>) -> Volume {
        let versions = VolumeVersions {
            number: 1,
            version: Version::FIRST,
            view: View::default(),
            size: VOLUME_SIZE,
            ..VolumeVersions::default()
        };
        Volume {
            epoch: 0,
            era: Era(0),
            chunks: BTreeMap::new(),
            versions,
            parent,
            read_only: false,
            restore: None,
            reserved: None,
        }
    }
}

/// A cheap handle.
#[derive(Clone)]
pub struct World(Rc<Inner>);

struct Inner {
    rt: TestRuntime,
    rng: RefCell<TestRng>,
    nodes: RefCell<BTreeMap<NodeId, Node>>,
    volumes: RefCell<BTreeMap<VolumeId, Volume>>,
    min_copies: u8,
    /// Counts gateways: a gateway's messages are lost when it is cut off.
    cut_off: RefCell<BTreeSet<u64>>,
    next_gateway: Cell<u64>,
    /// Per link: nothing arrives before this, so that order holds.
    arrivals: RefCell<BTreeMap<(u64, NodeId, u16), Duration>>,
    rule: RefCell<Option<Rule>>,
    /// Requests sent, by gateway.
    sent: RefCell<BTreeMap<u64, u64>>,
    /// Disks that are to be emptied.
    leaving: RefCell<BTreeMap<DiskId, DiskState>>,
    /// Single replicas that are to be moved, and where to.
    wanted: RefCell<BTreeMap<ReplicaId, NodeId>>,
    /// Replicas that come with new chunks have lower ids.
    last_replica: Cell<u64>,
    /// Changes of replica sets and packs that are carried out but whose answer is lost, and how many were made.
    mute_changes: Cell<bool>,
    mute_commits: Cell<bool>,
    fail_changes: Cell<bool>,
    fail_lookups: Cell<bool>,
    keeps_deleted: Cell<bool>,
    /// How many cores of each node gateways know of.
    known_cores: Cell<u16>,
    changes: Cell<u64>,
    /// Chunks that were given back.
    freed: Cell<u64>,
    /// Volumes that have moved to the next version in a group, and whether their gateways hold answers back.
    moves: RefCell<Vec<(VolumeId, bool)>>,
    /// Volumes, what mirrors them, and how that is read.
    mirrors: RefCell<Vec<(VolumeId, VolumeId, View)>>,
    /// What the gateways that are opened from now on remember of snapshots.
    shared: RefCell<Option<SharedBlocks>>,
    /// Replicas of which a fenced disk tells them at a time.
    page: Cell<u32>,
    /// The node whose disk gateways know to be opening.
    opening: Cell<Option<NodeId>>,
    opened: Event,
    /// Further nodes whose index may take no memory.
    paged: RefCell<BTreeSet<NodeId>>,
    pub backup: RefCell<Backup>,
    /// This volume and all later ones are encrypted.
    encrypted_from: Cell<VolumeId>,
    /// The newest of each volume.
    gateways: RefCell<BTreeMap<VolumeId, TestGateway>>,
}

impl World {
    pub async fn new(rt: &TestRuntime, seed: u64, nodes: u32, min_copies: u8) -> World {
        World::with_disks(rt, seed, nodes, min_copies, DISK_SIZE).await
    }

    /// As [`World::new`], with disks of another size.
    pub async fn with_disks(rt: &TestRuntime, seed: u64, nodes: u32, min_copies: u8, disk_size: u64) -> World {
        let world = World(Rc::new(Inner {
            rt: rt.clone(),
            rng: RefCell::new(TestRng::new(seed)),
            nodes: RefCell::default(),
            volumes: RefCell::new(BTreeMap::from([(VOLUME, Volume::new(None))])),
            min_copies,
            cut_off: RefCell::default(),
            next_gateway: Cell::new(0),
            arrivals: RefCell::default(),
            rule: RefCell::default(),
            sent: RefCell::default(),
            leaving: RefCell::default(),
            wanted: RefCell::default(),
            last_replica: Cell::new(1 << 40),
            mute_changes: Cell::new(false),
            mute_commits: Cell::new(false),
            fail_changes: Cell::new(false),
            fail_lookups: Cell::new(false),
            keeps_deleted: Cell::new(false),
            known_cores: Cell::new(CORES),
            changes: Cell::new(0),
            freed: Cell::new(0),
            moves: RefCell::default(),
            mirrors: RefCell::default(),
            shared: RefCell::default(),
            page: Cell::new(PAGE),
            opening: Cell::default(),
            opened: Event::new(),
            paged: RefCell::default(),
            backup: RefCell::default(),
            encrypted_from: Cell::new(VolumeId(u64::MAX)),
            gateways: RefCell::default(),
        }));
        for n in 1..=nodes {
            let disk = MemDisk::new(disk_size, seed ^ u64::from(n));
            store::format(&disk, disk_size, CORES, [n as u8; 16]).await.unwrap();
            world.0.nodes.borrow_mut().insert(
                NodeId(n),
                Node { disk, services: vec![], shards: vec![], life: 0, hung: false, parked: vec![] },
            );
            world.start(NodeId(n)).await;
        }
        world
    }

    pub fn rt(&self) -> &TestRuntime {
        &self.0.rt
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.0.rng.borrow_mut().below(bound)
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.0.nodes.borrow().keys().copied().collect()
    }

    /// Power fails at the node: what was not durable may be gone.
    pub fn kill(&self, node: NodeId) {
        let seed = self.0.rng.borrow_mut().next_u64();
        let mut nodes = self.0.nodes.borrow_mut();
        let n = nodes.get_mut(&node).unwrap();
        n.life += 1;
        n.services.clear();
        n.shards.clear();
        n.disk.power_off_after(0);
        n.disk = n.disk.fork(CrashStyle::Random, seed);
        let parked = std::mem::take(&mut n.parked);
        drop(nodes);
        parked.into_iter().for_each(|deliver| deliver());
    }

    pub fn is_up(&self, node: NodeId) -> bool {
        self.0.nodes.borrow()[&node].services.is_empty().not()
    }

    /// Starts a node that was killed.
    pub async fn start(&self, node: NodeId) {
        assert!(self.start_damaged(node).await, "a crash loses nothing");
    }

    /// Starts a node whose disk may have been damaged; whether the store finds it whole.
    pub async fn start_damaged(&self, node: NodeId) -> bool {
        let disk = self.0.nodes.borrow()[&node].disk.clone();
        let superblock = store::read_superblock(&disk).await.unwrap();
        let (mut services, mut all, mut clean) = (vec![], vec![], true);
        for core in 0..CORES {
            // One member leaves all that it knows of blocks to its log.
            let index_memory = if node.0 % 3 == 2 || self.0.paged.borrow().contains(&node) { 1 } else { u64::MAX };
            let opened = Shard::open(disk.clone(), self.0.rt.clone(), &superblock, core, index_memory).await;
            let (shard, report) = opened.unwrap();
            clean &= report.is_clean();
            all.push(shard.clone());
            let shards = DiskShards { total: CORES, mine: BTreeMap::from([(core, shard)]) };
            services.push(ReplicaService::new(self.0.rt.clone(), BTreeMap::from([(DiskId(node.0), shards)])));
        }
        let mut nodes = self.0.nodes.borrow_mut();
        let n = nodes.get_mut(&node).unwrap();
        (n.services, n.shards) = (services, all);
        clean
    }

    /// From now on gateways are opened on another host, which has so much room for what it remembers of snapshots.
    pub fn remember(&self, capacity: u64) -> SharedBlocks {
        let shared = SharedBlocks::new(capacity);
        self.0.shared.replace(shared.clone());
        shared.unwrap()
    }

    /// Blocks of data that a node stores.
    pub fn used_blocks(&self, node: NodeId) -> u64 {
        let nodes = self.0.nodes.borrow();
        nodes[&node].shards.iter().map(|s| s.usage().used / levee_proto::BLOCK_SIZE as u64).sum()
    }

    /// The history of a volume on each shard of a node.
    pub fn histories(&self, node: NodeId, id: VolumeId) -> Vec<levee_proto::api::HeldHistory> {
        let nodes = self.0.nodes.borrow();
        nodes[&node].shards.iter().flat_map(|shard| shard.histories()).filter(|it| it.volume == id).collect()
    }

    /// Starts a node that was killed, without its disk.
    pub fn start_without_disk(&self, node: NodeId) {
        let service = || ReplicaService::new(self.0.rt.clone(), BTreeMap::new());
        self.0.nodes.borrow_mut().get_mut(&node).unwrap().services = (0..CORES).map(|_| service()).collect();
    }

    /// From now on `rule` decides about every request.
    pub fn rule(&self, rule: impl Fn(u64, NodeId, &Request) -> Fate + 'static) {
        *self.0.rule.borrow_mut() = Some(Rc::new(rule));
    }

    /// How many replicas a fenced disk lists at a time, for gateways that are opened from now on.
    pub fn set_page(&self, replicas: u32) {
        self.0.page.set(replicas);
    }

    /// Requests are delivered again.
    pub fn no_rule(&self) {
        *self.0.rule.borrow_mut() = None;
    }

    /// Requests that a gateway has sent.
    pub fn sent_by(&self, gateway: u64) -> u64 {
        self.0.sent.borrow().get(&gateway).copied().unwrap_or(0)
    }

    /// Where the node's disk holds a page with this content; the last place.
    pub fn find(&self, node: NodeId, content: &[u8]) -> Option<u64> {
        let disk = self.0.nodes.borrow()[&node].disk.clone();
        let mut steps = (0..DISK_SIZE as usize / SEARCH_STEP).rev().map(|step| (step * SEARCH_STEP) as u64);
        steps.find_map(|pos| {
            let bytes = disk.peek(pos, SEARCH_STEP);
            let page = bytes.chunks(content.len()).rposition(|page| page == content)?;
            Some(pos + (page * content.len()) as u64)
        })
    }

    /// The node's disk, to be damaged.
    pub fn disk(&self, node: NodeId) -> MemDisk {
        self.0.nodes.borrow()[&node].disk.clone()
    }

    /// The node stops answering, or goes on.
    pub fn hang(&self, node: NodeId, hung: bool) {
        let mut nodes = self.0.nodes.borrow_mut();
        let n = nodes.get_mut(&node).unwrap();
        n.hung = hung;
        let parked = if hung { vec![] } else { std::mem::take(&mut n.parked) };
        drop(nodes);
        parked.into_iter().for_each(|deliver| deliver());
    }

    /// Attaches the volume: a new epoch, a new gateway. Earlier ones go on as long as they can.
    pub fn attach(&self) -> (TestGateway, u64) {
        self.attach_volume(VOLUME)
    }

    /// Attaches any volume.
    pub fn attach_volume(&self, id: VolumeId) -> (TestGateway, u64) {
        self.attach_with(self.opened(id), Options::default())
    }

    /// As the cluster opens a volume that nobody uses.
    pub fn attach_unused(&self) -> TestGateway {
        self.attach_with(self.opened(VOLUME), Options { scrub_at_once: true, ..Options::default() }).0
    }

    pub fn attach_with(&self, opened: OpenedVolume, options: Options) -> (TestGateway, u64) {
        let number = self.0.next_gateway.get();
        self.0.next_gateway.set(number + 1);
        let id = opened.id;
        levee_core::gateway::check(&opened).unwrap();
        let shared = self.0.shared.borrow().clone();
        let (world, backlogs) = (self.clone(), Default::default());
        let links = TestLinks { world, gateway: number, volume: id, epoch: opened.epoch, shared, backlogs };
        let options = Options { replicas_per_page: self.0.page.get(), ..options };
        let gateway = Gateway::open(self.0.rt.clone(), links, NodeId(1), opened, options);
        gateway.evacuate(self.0.leaving.borrow().clone());
        gateway.move_replicas(self.0.wanted.borrow().keys().map(|id| (*id, None)).collect());
        self.0.gateways.borrow_mut().insert(id, gateway.clone());
        (gateway, number)
    }

    /// Nothing that a gateway sends arrives any more, and it hears nothing.
    pub fn cut_off(&self, gateway: u64) {
        self.0.cut_off.borrow_mut().insert(gateway);
    }
}

/// The core that has a chunk's replicas.
fn core_of(chunk: ChunkId) -> u16 {
    (chunk.0 % u64::from(CORES)) as u16
}
