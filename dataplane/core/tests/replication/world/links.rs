//! The network between a gateway and the nodes, and its way to the meta server.

use super::{Fate, World, core_of};
use crate::cases::content;
use levee_buffer::Bytes;
use levee_core::gateway::{Accomplished, Answer, Backlogs, Cluster, Done, LinkDown, NotDone};
use levee_core::ports::Runtime;
use levee_core::shared::SharedBlocks;
use levee_core::sync::Listener;
use levee_proto::api::{
    ByteRange, ChangedPack, ChangedReplicas, ChunkInfo, PackStep, ParentInfo, ReplicaChange, RestoreSource,
    VolumeVersions,
};
use levee_proto::wire::{Reply, Request};
use levee_proto::{BLOCK_SIZE, ChunkId, DiskId, Epoch, NodeId, VolumeId};
use std::time::Duration;

impl World {
    pub fn set_known_cores(&self, cores: u16) {
        self.0.known_cores.set(cores);
    }

    pub fn set_opening(&self, node: Option<NodeId>) {
        self.0.opening.set(node);
        self.0.opened.notify();
    }

    /// A request arrives at a core of a node, in a life of it.
    fn deliver(&self, gateway: u64, (node, core, life): (NodeId, u16, u64), request: Request, data: Bytes, done: Done) {
        let rule = self.0.rule.borrow().clone();
        let fate = rule.map_or(Fate::Deliver, |rule| rule(gateway, node, &request));
        let service = {
            let nodes = self.0.nodes.borrow();
            let n = &nodes[&node];
            if fate == Fate::Hold {
                return;
            }
            let reached = n.life == life && !self.0.cut_off.borrow().contains(&gateway) && fate != Fate::Lose;
            n.services.get(usize::from(core)).filter(|_| reached).cloned()
        };
        let Some(service) = service else { return done(Err(LinkDown("the node is away".into()))) };
        let back = self.clone();
        let reply = move |reply: Reply, data: Bytes| {
            let data = if fate == Fate::Garble { garbled(&data) } else { data };
            let rt = back.0.rt.clone();
            rt.clone().spawn(async move {
                let slow = if let Fate::Slow(ms) = fate { Duration::from_millis(ms) } else { Duration::ZERO };
                rt.sleep(Duration::from_micros(10 + back.below(200)) + slow).await;
                let lost = fate == Fate::LoseAnswer
                    || back.0.cut_off.borrow().contains(&gateway)
                    || back.0.nodes.borrow()[&node].life != life;
                done(if lost { Err(LinkDown("the answer was lost".into())) } else { Ok((reply, data)) });
            });
        };
        if let Request::ReadRestoring { volume, index, block, count } = request {
            let gateway = self.0.gateways.borrow().get(&volume).cloned();
            return self.0.rt.spawn(async move {
                let (answer, data) = gateway.unwrap().read_for_clone(index, block..block + count).await;
                reply(answer, data);
            });
        }
        match fate {
            Fate::Refuse(status) => reply(Reply::error(status, "as the test wants it"), Bytes::new()),
            _ => super::handle(&service, request, data, Box::new(reply)),
        }
    }
}

fn garbled(data: &Bytes) -> Bytes {
    let mut other = data.to_vec();
    other.iter_mut().take(1).for_each(|byte| *byte ^= 1);
    other.into()
}

/// One gateway's links.
pub struct TestLinks {
    pub world: World,
    pub gateway: u64,
    pub volume: VolumeId,
    pub epoch: Epoch,
    pub shared: Option<SharedBlocks>,
    pub backlogs: Backlogs,
}

impl Cluster for TestLinks {
    fn shared(&self) -> Option<&SharedBlocks> {
        self.shared.as_ref()
    }

    fn opening(&self, disk: DiskId) -> Option<Listener> {
        (self.world.0.opening.get() == Some(NodeId(disk.0))).then(|| self.world.0.opened.listen())
    }

    fn cores(&self, _: NodeId) -> u16 {
        self.world.0.known_cores.get()
    }

    fn core_of(&self, _: NodeId, _: DiskId, chunk: ChunkId) -> u16 {
        core_of(chunk) % self.world.0.known_cores.get()
    }

    fn call(&self, node: NodeId, core: u16, request: Request, data: Bytes, done: impl FnOnce(Answer) + 'static) {
        let done: Done = Box::new(done);
        let (world, gateway) = (self.world.clone(), self.gateway);
        *world.0.sent.borrow_mut().entry(gateway).or_default() += 1;
        let life = world.0.nodes.borrow()[&node].life;
        let arrival = {
            let delay = Duration::from_micros(10 + world.below(200));
            let mut arrivals = world.0.arrivals.borrow_mut();
            let last = arrivals.entry((gateway, node, core)).or_default();
            *last = (*last + Duration::from_nanos(1)).max(world.0.rt.now() + delay);
            *last
        };
        let rt = world.0.rt.clone();
        rt.clone().spawn(async move {
            rt.sleep(arrival.saturating_sub(rt.now())).await;
            let there = world.clone();
            let deliver = move || world.deliver(gateway, (node, core, life), request, data, done);
            let mut nodes = there.0.nodes.borrow_mut();
            let n = nodes.get_mut(&node).unwrap();
            if n.hung && n.life == life {
                return n.parked.push(Box::new(deliver));
            }
            drop(nodes);
            deliver();
        });
    }

    fn backlogs(&self) -> &Backlogs {
        &self.backlogs
    }

    fn change(&self, changes: Vec<ReplicaChange>) -> impl Future<Output = Result<ChangedReplicas, NotDone>> + 'static {
        let (world, id, epoch) = (self.world.clone(), self.volume, self.epoch);
        async move {
            world.0.rt.sleep(Duration::from_micros(world.below(3000))).await;
            let answer = world.change(id, epoch, changes);
            world.0.rt.sleep(Duration::from_micros(world.below(3000))).await;
            answer
        }
    }

    fn allocate(&self, indexes: Vec<u32>) -> impl Future<Output = Result<Vec<ChunkInfo>, NotDone>> + 'static {
        let (world, id, epoch) = (self.world.clone(), self.volume, self.epoch);
        async move {
            world.0.rt.sleep(Duration::from_millis(1)).await;
            world.allocate(id, epoch, indexes)
        }
    }

    fn change_pack(&self, step: PackStep) -> impl Future<Output = Result<ChangedPack, NotDone>> + 'static {
        let (world, id, epoch) = (self.world.clone(), self.volume, self.epoch);
        async move {
            world.0.rt.sleep(Duration::from_millis(1)).await;
            let response = world.change_pack(id, epoch, step);
            world.0.rt.sleep(Duration::from_millis(1)).await;
            response
        }
    }

    fn accomplished(&self, what: Accomplished) -> impl Future<Output = Result<VolumeVersions, NotDone>> + 'static {
        let (world, id, epoch) = (self.world.clone(), self.volume, self.epoch);
        async move {
            world.0.rt.sleep(Duration::from_micros(world.below(3000))).await;
            let answer = world.accomplished(id, epoch, what);
            world.0.rt.sleep(Duration::from_micros(world.below(3000))).await;
            answer
        }
    }

    fn read_backup(
        &self,
        source: &RestoreSource,
        range: ByteRange,
    ) -> impl Future<Output = Result<Bytes, NotDone>> + 'static {
        assert!(range.length > 0 && range.offset + range.length <= source.size, "repositories refuse {range:?}");
        let world = self.world.clone();
        async move {
            world.0.rt.sleep(Duration::from_micros(world.below(30_000))).await;
            let mut backup = world.0.backup.borrow_mut();
            if let Some(problem) = &backup.problem {
                return Err(NotDone::Retry(problem.clone()));
            }
            let blocks = range.offset / BLOCK_SIZE as u64..(range.offset + range.length) / BLOCK_SIZE as u64;
            backup.read += backup.stamps.range(blocks.clone()).count() as u64;
            if backup.stamps.range(blocks.clone()).next().is_none() {
                return Ok(Bytes::new());
            }
            let stamps = blocks.map(|block| backup.stamps.get(&block).copied().unwrap_or(0));
            Ok(stamps.flat_map(content).collect::<Vec<u8>>().into())
        }
    }

    fn parent(&self) -> impl Future<Output = Result<Option<ParentInfo>, NotDone>> + 'static {
        let (world, id) = (self.world.clone(), self.volume);
        async move {
            world.0.rt.sleep(Duration::from_millis(1)).await;
            if world.0.fail_lookups.get() { Err(NotDone::Retry("no leader".into())) } else { Ok(world.parent(id)) }
        }
    }
}
