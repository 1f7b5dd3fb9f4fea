//! One life of a daemon: from its start to its end, by whatever means.
//!
//! It opens its disks, registers, and follows the meta servers' intent (`control.rs`). Every part of it is a task of
//! its process, so that it dies, and is stopped, as a whole, at any place where it waits.

use crate::damage;
use crate::gateway::SimGateway;
use crate::meta::MetaError;
use crate::net::Link;
use crate::setup::Domains;
use crate::world::{Node, World};
use levee_buffer::Bytes;
use levee_core::control::{Admission, Controller, Leaving};
use levee_core::gateway::Backlogs;
use levee_core::ports::Runtime;
use levee_core::replica::{DiskShards, ReplicaService};
use levee_core::shared::SharedBlocks;
use levee_core::store::{self, Shard, Superblock};
use levee_proto::api::{RegisterDisk, RegisterNode, Registered};
use levee_proto::callers::Callers;
use levee_proto::wire::{Reply, Request, Status};
use levee_proto::{DiskId, Epoch, NodeId, VolumeId};
use levee_testing::{MemDisk, TestRuntime};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

pub type SimAdmission = Rc<Admission<TestRuntime>>;
pub type SimShard = Shard<MemDisk, TestRuntime>;
type SimService = ReplicaService<MemDisk, TestRuntime>;

/// Before the meta server is asked again.
pub(crate) const RETRY: Duration = Duration::from_millis(200);

/// A disk, which outlives the processes that use it.
pub struct SimDisk {
    pub uuid: Uuid,
    pub disk: MemDisk,
    pub layout: Superblock,
    /// Given by the meta server.
    pub id: Cell<DiskId>,
    /// Its content was changed behind the store's back, and not all of that may have been found.
    pub tainted: Cell<bool>,
}

/// A volume that the process serves.
pub struct Served {
    pub gateway: SimGateway,
    pub epoch: Epoch,
    pub admission: SimAdmission,
}

pub struct Process {
    pub number: u64,
    pub node: NodeId,
    pub rt: TestRuntime,
    pub incarnation: Uuid,
    pub disks: Vec<Rc<SimDisk>>,
    /// By disk and number.
    pub shards: RefCell<BTreeMap<(DiskId, u16), SimShard>>,
    /// One per core; none until the meta server knows the process.
    pub(crate) services: RefCell<Vec<SimService>>,
    pub served: RefCell<BTreeMap<VolumeId, Served>>,
    pub standby: RefCell<BTreeMap<VolumeId, SimAdmission>>,
    /// The links to it, on all of its cores.
    pub callers: RefCell<Callers<Rc<Link>>>,
    pub backlogs: Backlogs,
    /// What it remembers of snapshots.
    pub shared: Option<SharedBlocks>,
    /// Decides what it does.
    pub(crate) controller: RefCell<Controller>,
    /// What gateways are told when they are opened.
    pub(crate) leaving: RefCell<Leaving>,
}

/// The core that owns a shard.
pub fn core_of_shard(shard: u16, cores: u16) -> u16 {
    shard % cores.max(1)
}

impl Process {
    pub fn new(
        number: u64,
        node: NodeId,
        rt: TestRuntime,
        incarnation: Uuid,
        disks: Vec<Rc<SimDisk>>,
        shared_cache: u64,
    ) -> Rc<Process> {
        Rc::new(Process {
            number,
            node,
            rt,
            incarnation,
            disks,
            shards: RefCell::default(),
            services: RefCell::default(),
            served: RefCell::default(),
            standby: RefCell::default(),
            callers: RefCell::default(),
            backlogs: Backlogs::default(),
            shared: SharedBlocks::new(shared_cache),
            controller: RefCell::default(),
            leaving: RefCell::default(),
        })
    }

    /// Takes a request from a link. Each type of callback would compile the whole replica service again.
    pub fn handle(&self, core: u16, request: Request, data: Bytes, reply: Box<dyn FnOnce(Reply, Bytes)>) {
        if let Request::ReadRestoring { volume, index, block, count } = request
            && let Some(gateway) = self.served.borrow().get(&volume).map(|served| served.gateway.clone())
        {
            return self.rt.spawn(async move {
                let (answer, data) = gateway.read_for_clone(index, block..block + count).await;
                reply(answer, data);
            });
        }
        let service = self.services.borrow().get(usize::from(core)).cloned();
        match service {
            Some(service) => service.handle(request, data, reply),
            None => reply(Reply::error(Status::Unavailable, "the daemon is starting"), Bytes::new()),
        }
    }

    /// Whether it has opened its disks and joined.
    pub fn is_serving(&self) -> bool {
        !self.services.borrow().is_empty()
    }

    /// Whether one of its shards has failed.
    pub fn has_failed_shard(&self) -> bool {
        // A shard that failed refuses a flush at once.
        self.shards.borrow().values().any(|s| crate::world::poll_once(s.flush()).is_some_and(|r| r.is_err()))
    }

    /// Ends everything: the process is gone.
    pub fn kill(&self) {
        self.rt.kill();
        self.shards.take();
        self.services.take();
        self.callers.take();
        self.standby.take();
        self.served.take().values().for_each(|s| s.gateway.abandon());
    }

    /// The daemon's life.
    pub async fn run(self: Rc<Self>, world: World) {
        let Some(opened) = self.open_disks(&world).await else { return };
        let Some(registered) = self.register(&world, &opened).await else { return };
        world.meta().joined(self.node, registered.node);
        for (disk, id) in self.disks.iter().zip(&registered.disks) {
            disk.id.set(*id);
        }
        self.serve_replicas(&world, opened);
        world.net().listen(&self);
        let (this, cluster) = (self.clone(), world.clone());
        self.rt.spawn(async move { this.carry_out_deletes(&cluster).await });
        self.follow_intent(&world).await;
    }

    async fn open_disks(&self, world: &World) -> Option<Vec<BTreeMap<u16, SimShard>>> {
        let mut all = vec![];
        for disk in &self.disks {
            let mut shards = BTreeMap::new();
            let superblock = match store::read_superblock(&disk.disk).await {
                Ok(superblock) => superblock,
                Err(e) => {
                    self.give_up(world, disk, &e.to_string());
                    return None;
                }
            };
            for number in 0..superblock.shards {
                let shard =
                    Shard::open(disk.disk.clone(), self.rt.clone(), &superblock, number, world.setup().index_memory);
                match shard.await {
                    Ok((shard, report)) => {
                        world.recovered(self, disk, number, &report);
                        shards.insert(number, shard);
                    }
                    Err(e) => {
                        self.give_up(world, disk, &e.to_string());
                        return None;
                    }
                }
            }
            all.push(shards);
        }
        Some(all)
    }

    /// The daemon exits, and is started again.
    fn give_up(&self, world: &World, disk: &SimDisk, why: &str) {
        world.daemon_gave_up(self, disk, why);
        damage::restore_roots_and_checkpoints(disk);
        let (cluster, id, number) = (world.clone(), self.node, self.number);
        world.rt().spawn(async move {
            cluster.rt().sleep(RETRY).await;
            let is_this = |node: &Rc<Node>| node.process.borrow().as_ref().is_some_and(|p| p.number == number);
            if let Some(node) = cluster.nodes().into_iter().find(|node| node.id == id).filter(is_this) {
                cluster.kill(&node, false);
                cluster.start(&node);
            }
        });
    }

    pub(crate) async fn register(&self, world: &World, opened: &[BTreeMap<u16, SimShard>]) -> Option<Registered> {
        let disk = |d: &Rc<SimDisk>| RegisterDisk {
            uuid: d.uuid,
            path: format!("/disk/{}", d.uuid),
            capacity: world.setup().disk_capacity(),
            shards: world.setup().shards,
            class: world.setup().class_of(d.uuid),
        };
        let request = RegisterNode {
            name: format!("n{}", self.node),
            incarnation: self.incarnation,
            admin_url: "http://localhost:1".into(),
            cores: (0..world.setup().cores).map(|core| format!("localhost:{}", 2 + core)).collect(),
            disks: self.disks.iter().map(disk).collect(),
            zone: world.setup().domains.label(Domains::Zones, self.node),
            rack: world.setup().domains.label(Domains::Racks, self.node),
            seen: self.seen(opened),
            software: world.setup().software(),
            ..RegisterNode::default()
        };
        loop {
            match world.meta().ask(self, request.clone()).await {
                Ok(registered) => return Some(registered),
                Err(MetaError::Refused(p)) => {
                    world.fail("meta", &format!("{} may not join: {}", self.node, p.detail));
                    return None;
                }
                Err(MetaError::Unreachable) => {}
            }
            self.rt.sleep(RETRY).await;
        }
    }

    fn serve_replicas(&self, world: &World, opened: Vec<BTreeMap<u16, SimShard>>) {
        for (disk, shards) in self.disks.iter().zip(&opened) {
            self.shards.borrow_mut().extend(shards.iter().map(|(n, s)| ((disk.id.get(), *n), s.clone())));
        }
        let cores = world.setup().cores;
        for core in 0..cores {
            let mut disks = BTreeMap::new();
            for (disk, shards) in self.disks.iter().zip(&opened) {
                let mine = shards.iter().filter(|(n, _)| core_of_shard(**n, cores) == core);
                let mine = mine.map(|(n, s)| (*n, s.clone())).collect();
                disks.insert(disk.id.get(), DiskShards { total: shards.len() as u16, mine });
            }
            let service = ReplicaService::new(self.rt.clone(), disks);
            // In some runs, the disks are converted at a later start.
            let is_upgraded = !world.setup().seed.is_multiple_of(4) || self.number > 8;
            service.enable_format(if is_upgraded { store::FORMAT_VERSION } else { 2 });
            self.services.borrow_mut().push(service);
        }
    }
}
