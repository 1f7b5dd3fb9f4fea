//! A model of gateways, and of the leader's care for volumes. Each follows the state some time after it has changed.

use super::world::World;
use levee_core::ports::Runtime;
use levee_meta_state::{AttachRepair, DetachRepair, OnVolume, Placing};
use levee_proto::api::*;
use levee_proto::{Epoch, NodeId, Version, VolumeId};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

pub struct Gateway {
    pub site: usize,
    pub volume: VolumeId,
    name: String,
    attachment: u64,
    epoch: Epoch,
    pub versions: RefCell<VolumeVersions>,
    /// The last hold that it has reported.
    moved: Cell<Version>,
}

impl Gateway {
    /// A gateway that was detached goes on until the next one fences it.
    pub fn is_fenced(&self, world: &World) -> bool {
        let gateways = world.sites[self.site].gateways.borrow();
        gateways.get(&self.volume).is_none_or(|newest| !std::ptr::eq(&**newest, self))
    }

    /// Returns the version of the write, unless it has failed.
    pub fn write(&self, world: &World, block: u64, value: u64) -> Option<Version> {
        let cluster = &world.sites[self.site];
        if self.is_fenced(world) {
            return None;
        }
        if cluster.state.borrow().volume(self.volume)?.chunks.is_empty() {
            let (name, request) = (self.name.clone(), AllocateChunks { epoch: self.epoch, indexes: vec![0] });
            let allocate = Placing::new(name, request, cluster.alive());
            (cluster.id(&self.name) == Some(self.volume)).then(|| world.apply(self.site, &allocate).ok())??;
        }
        let version = self.versions.borrow().version;
        cluster.entries.borrow_mut().entry(self.volume).or_default().insert((block, version), value);
        Some(version)
    }

    pub fn holds_back(&self, version: Version) -> bool {
        self.versions.borrow().hold.is_some_and(|above| version > above)
    }
}

/// The gateway of the volume's present attachment.
pub fn serving(world: &World, site: usize, id: VolumeId) -> Option<Rc<Gateway>> {
    let cluster = &world.sites[site];
    let attachment = cluster.state.borrow().volume(id)?.attachment.as_ref()?.id;
    cluster.gateways.borrow().get(&id).filter(|gateway| gateway.attachment == attachment).cloned()
}

enum Task {
    AttachRepair,
    DetachRepair(u64),
    Open(NodeId, u64),
    Follow(VolumeVersions),
    Moved(Version),
    Seal(Version),
    Prune,
}

fn task(world: &World, site: usize, id: VolumeId) -> Option<Task> {
    let state = world.sites[site].state.borrow();
    let volume = state.volume(id)?;
    let Some(attachment) = &volume.attachment else { return state.has_chores(id).then_some(Task::AttachRepair) };
    let Some(gateway) = serving(world, site, id) else { return Some(Task::Open(attachment.node, attachment.id)) };
    let known = gateway.versions.borrow();
    if volume.history().number != known.number {
        return state.volume_versions(&volume.name).ok().map(Task::Follow);
    }
    if let Some(hold) = known.hold {
        return (gateway.moved.get() < hold).then_some(Task::Moved(hold));
    }
    let is_idle = attachment.repair && !state.has_chores(id) && !state.is_kept_open(id);
    let seal = known.pending.filter(|pending| *pending > known.sealed).map(Task::Seal);
    seal.or(known.prune.then_some(Task::Prune)).or(is_idle.then_some(Task::DetachRepair(attachment.id)))
}

pub async fn run(world: Rc<World>, site: usize) {
    let cluster = &world.sites[site];
    loop {
        let changed = cluster.changed.listen();
        let ids: Vec<VolumeId> = cluster.state.borrow().volume_ids().collect();
        let Some(id) = world.pick(ids.into_iter().filter(|id| task(&world, site, *id).is_some()).collect()) else {
            changed.await;
            continue;
        };
        world.pause(if world.fails(60) { 1000 } else { 20 }).await;
        if let Some(task) = task(&world, site, id) {
            perform(&world, site, id, task);
            cluster.changed.notify();
        }
    }
}

fn perform(world: &World, site: usize, id: VolumeId, task: Task) {
    let cluster = &world.sites[site];
    let name = cluster.state.borrow().volume(id).expect("it has a task").name.clone();
    let gateway = || serving(world, site, id).expect("it is open");
    let outcome = match task {
        Task::AttachRepair => world.apply(site, &AttachRepair { volume: id, node: NodeId(1) }).map(drop),
        Task::DetachRepair(attachment) => world.apply(site, &DetachRepair { volume: id, attachment }),
        Task::Open(node, attachment) => {
            let incarnation = Uuid::from_u128(cluster.incarnation.get().into());
            let request = OpenVolume { node, incarnation, attachment, fenced: None };
            world.apply(site, &OnVolume { name: name.clone(), request }).map(|opened| {
                let (epoch, versions, moved) = (opened.epoch, RefCell::new(opened.versions), Cell::new(Version(0)));
                let gateway = Gateway { site, volume: id, name, attachment, epoch, versions, moved };
                cluster.gateways.borrow_mut().insert(id, Rc::new(gateway));
            })
        }
        Task::Follow(versions) => {
            gateway().versions.replace(versions);
            Ok(())
        }
        Task::Moved(version) => {
            gateway().moved.set(version);
            world
                .apply(site, &OnVolume { name, request: Moved { epoch: gateway().epoch, version, held: true } })
                .map(drop)
        }
        Task::Seal(version) => {
            world.apply(site, &OnVolume { name, request: Sealed { epoch: gateway().epoch, version } }).map(drop)
        }
        Task::Prune => {
            let known = gateway().versions.borrow().clone();
            let read = known.snapshots.iter().chain([&known.view]).flat_map(|view| cluster.seen(id, view));
            let kept = read.map(|(block, (version, value))| ((block, version), value)).collect();
            cluster.entries.borrow_mut().insert(id, kept);
            world
                .apply(site, &OnVolume { name, request: Pruned { epoch: gateway().epoch, number: known.number } })
                .map(drop)
        }
    };
    world.ensure(outcome.is_ok(), "gateways are not refused", || format!("{outcome:?}"));
}

pub async fn end_stale_sessions(world: Rc<World>, site: usize) {
    loop {
        world.rt.sleep(Duration::from_secs(3)).await;
        let stale = world.sites[site].state.borrow().stale_sessions(world.clock_ms(site), |_| false);
        for (group, session) in stale {
            world.reach("the leader ended a session");
            _ = world.apply(
                site,
                &ReplicatorRequest { group, session, serial: 0, step: ReplicatorStep::Release { problem: None } },
            );
        }
    }
}
