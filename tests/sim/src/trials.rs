//! Liveness trials. Before its faults begin, a healthy cluster is put under one kind of stress, with parameters drawn
//! from the seed. Stress is no failure: no copy may be evicted without a cause, and redundancy and free space have to
//! return within a bound.

use crate::ballast;
use crate::faults;
use crate::guest::Guest;
use crate::setup::Trial;
use crate::world::{Node, World};
use levee_buffer::Bytes;
use levee_core::gateway::GatewayReport;
use levee_core::ports::Runtime;
use levee_core::sync::{join_all, timeout};
use levee_meta_state::{BeginSnapshots, DeleteSnapshot};
use levee_proto::BLOCK_SIZE;
use levee_proto::api::{CreateSnapshots, SnapshotName};
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Where the trials write: in the first chunk, apart from what guests use.
pub const BASE: u64 = 4 << 20;
pub const BLOCKS: u64 = 64;
const STRIPE_UNIT: u64 = 1 << 20;
/// After a pause has ended, new writes have to reach all copies again within this time.
const REDUNDANCY_BOUND: Duration = Duration::from_secs(4);
/// Within this time, the deletion of all snapshots has to end every stall and free their space.
pub const SPACE_BOUND: Duration = Duration::from_secs(60);

pub type Verdict = Result<(), String>;

/// A load on the first volume, and what its blocks must hold.
pub struct Load {
    pub world: World,
    pub guest: Guest,
    pub stamps: RefCell<Vec<u8>>,
}

pub async fn run(world: &World, trial: Trial) {
    world.log(|| format!("-- trial: {trial:?}"));
    let (guest, stamps) = (world.guests().remove(0), RefCell::new(vec![0; BLOCKS as usize]));
    let load = Rc::new(Load { world: world.clone(), guest, stamps });
    let verdict = async {
        load.write(0..BLOCKS).await;
        load.until("all copies", SPACE_BOUND, || load.is_whole()).await?;
        match trial {
            Trial::Saturation => load.saturate().await?,
            Trial::Pauses => load.pause_regularly().await?,
            Trial::FullDisks => load.fill_with_snapshots().await?,
            Trial::Outages => load.stand_by().await?,
            Trial::LostWrites => load.lose_writes().await?,
            Trial::OldDisks => load.put_disks_back().await?,
        }
        load.check_and_discard().await
    };
    if let Err(why) = verdict.await {
        world.fail("liveness", &format!("{trial:?}: {why}; {:?}", load.report()));
    }
}

impl Load {
    fn report(&self) -> GatewayReport {
        self.guest.device().map(|device| device.gateway.report()).unwrap_or_default()
    }

    pub fn is_whole(&self) -> bool {
        self.guest.device().is_some_and(|device| device.is_whole())
    }

    /// Some node other than the gateway's.
    pub fn other_node(&self) -> Rc<Node> {
        let own = self.guest.device().map(|device| device.process.node);
        std::iter::repeat_with(|| self.world.some_node()).find(|node| Some(node.id) != own).expect("it is endless")
    }

    /// Returns when the write is acknowledged, by whichever gateway.
    pub async fn write(&self, blocks: Range<u64>) {
        let stamp = self.world.below(255) as u8 + 1;
        let data = Bytes::from(vec![stamp; (blocks.end - blocks.start) as usize * BLOCK_SIZE]);
        loop {
            if let Some(device) = self.guest.device()
                && device.gateway.write(BASE + blocks.start * BLOCK_SIZE as u64, data.clone()).await.is_ok()
            {
                return self.stamps.borrow_mut()[blocks.start as usize..blocks.end as usize].fill(stamp);
            }
            self.world.rt().sleep(Duration::from_millis(20)).await;
        }
    }

    pub async fn until(&self, what: &str, bound: Duration, is_so: impl Fn() -> bool) -> Verdict {
        let wait = async {
            while !is_so() {
                self.world.rt().sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(self.world.rt(), bound, wait).await.ok_or_else(|| format!("{what}: not there after {bound:?}"))
    }

    async fn check_and_discard(&self) -> Verdict {
        let (device, len) = (self.guest.device().ok_or("it is not served")?, BLOCKS as usize * BLOCK_SIZE);
        let data = device.gateway.read(BASE, len).await.map_err(|e| format!("{e:?}"))?.concat();
        let stamps = self.stamps.borrow().clone();
        if let Some(at) = data.chunks(BLOCK_SIZE).zip(stamps).position(|(block, stamp)| *block != [stamp; BLOCK_SIZE]) {
            return Err(format!("block {at} is not what was written"));
        }
        device.gateway.discard(BASE, len as u64).await.map_err(|e| format!("{e:?}"))
    }

    /// The guest writes as fast as it can, to nodes whose rates are normal, but differ.
    async fn saturate(&self) -> Verdict {
        let world = &self.world;
        for node in world.nodes() {
            world.net().set_service_time(node.id, Duration::from_micros(500 + world.below(4000)));
        }
        if world.one_in(3) {
            // Like hard disks under load: all are slow, and some take twice as long as others.
            // With a paged index a write takes several disk reads more, and has to stay below the answer timeout.
            let is_paged = world.setup().index_memory != u64::MAX;
            let fastest = Duration::from_millis((60 + world.below(80)) / (1 + u64::from(is_paged)));
            for disk in world.nodes().iter().flat_map(|node| &node.disks) {
                let latency = fastest * (1 + world.below(2) as u32);
                disk.disk.set_pace(world.rt(), latency, latency);
            }
        }
        let depth = 4 + world.below(28);
        let worker = async |block: u64| {
            for _ in 0..600 / depth {
                self.write(block..block + 1).await;
            }
        };
        join_all((0..depth).map(worker)).await;
        // These chunks may be on idle disks, or belong to idle volumes, whose links still have a backlog.
        let (devices, next): (Vec<_>, _) =
            (world.guests().iter().filter_map(Guest::device).collect(), BASE + STRIPE_UNIT);
        let writes = devices.iter().map(|device| device.gateway.write(next, Bytes::from(vec![0; BLOCK_SIZE])));
        join_all(writes).await.into_iter().try_for_each(|done| done.map_err(|e| format!("{e:?}")))?;
        world.rt().sleep(Duration::from_secs(3)).await;
        world.nodes().iter().for_each(|node| world.net().set_service_time(node.id, Duration::ZERO));
        faults::end_slowness(world);
        for device in &devices {
            if device.gateway.report().evictions > 0 {
                return Err("a copy was evicted without a fault".into());
            }
            device.gateway.discard(next, BLOCK_SIZE as u64).await.map_err(|e| format!("{e:?}"))?;
        }
        Ok(())
    }

    /// One or two nodes pause again and again, for too short a time to break their links.
    async fn pause_regularly(&self) -> Verdict {
        let (world, rt) = (&self.world, self.world.rt());
        let nodes: Vec<_> = (0..=world.below(2)).map(|_| self.other_node()).collect();
        let processes: Vec<_> = nodes.iter().filter_map(|node| node.process.borrow().clone()).collect();
        let (pause, rest) = (Duration::from_millis(800 + world.below(2000)), world.some_time(20_000));
        for round in 0..3 + world.below(5) {
            for process in &processes {
                process.rt.stop();
                let (rt, process) = (rt.clone(), process.clone());
                world.rt().spawn(async move {
                    rt.sleep(pause).await;
                    process.rt.go_on();
                });
            }
            let end = rt.now() + pause + REDUNDANCY_BOUND;
            while rt.now() < end {
                let block = world.below(BLOCKS);
                self.write(block..block + 1).await;
                rt.sleep(Duration::from_millis(300)).await;
            }
            self.write(0..BLOCKS).await;
            if !self.is_whole() {
                return Err(format!("still degraded {REDUNDANCY_BOUND:?} after pause {round}"));
            }
            rt.sleep(rest).await;
        }
        Ok(())
    }

    /// Snapshots fill some disks, perhaps while a node is down, the volume is moved or a node is drained. Then they are
    /// deleted.
    async fn fill_with_snapshots(self: &Rc<Self>) -> Verdict {
        let world = &self.world;
        // The first write has to reach the slowest copy, or its disk may be left too small for the volume.
        world.rt().sleep(Duration::from_secs(2)).await;
        for node in world.nodes().iter().filter(|_| !world.one_in(3)) {
            // Until it is pruned, an overwritten block takes space twice.
            ballast::fill(node, BLOCKS / 2 + world.below(BLOCKS)).await;
        }
        let volume = world.setup().volumes[0];
        let mut down = (volume.copies > volume.min_copies && world.one_in(3)).then(|| self.other_node());
        down.iter().for_each(|node| world.kill(node, true));
        let (names, is_done) = self.overwrite_snapshots().await?;
        if world.one_in(3) {
            // Such a takeover has to wait for all copies.
            down.take_if(|_| volume.min_copies == 1).iter().for_each(|node| world.start(node));
            faults::attach(world, self.guest.name());
            world.rt().sleep(world.some_time(3000)).await;
        }
        let is_drained = world.one_in(3);
        if is_drained {
            faults::drain_briefly(world, &world.some_node()).await;
        }
        for name in names {
            world.meta().apply(&DeleteSnapshot(name)).map_err(|problem| problem.detail)?;
        }
        self.until("the stalled writes", SPACE_BOUND, is_done).await?;
        down.iter().for_each(|node| world.start(node));
        if is_drained {
            // The simulator places copies without regard to bytes, so a newcomer's disk may be too small for it.
            ballast::remove_all(world).await;
        }
        let is_pruned = || world.meta().state().volume_versions(self.guest.name()).is_ok_and(|v| !v.prune);
        self.until("redundancy and free space", SPACE_BOUND, || self.is_whole() && is_pruned()).await?;
        ballast::remove_all(world).await;
        Ok(())
    }

    /// Takes snapshots, and overwrites all blocks after each, unless that stalls. Returns the snapshots, and what tells
    /// whether the writes are done.
    async fn overwrite_snapshots(self: &Rc<Self>) -> Result<(Vec<SnapshotName>, impl Fn() -> bool + use<>), String> {
        let (world, writers, mut names) = (&self.world, Rc::new(()), vec![]);
        let weak = Rc::downgrade(&writers);
        while names.len() < 3 && Rc::strong_count(&writers) == 1 {
            let name = SnapshotName { volume: self.guest.name().into(), snapshot: format!("trial-{}", names.len()) };
            let request = CreateSnapshots { snapshots: vec![name.clone()], ..Default::default() };
            world.meta().apply(&BeginSnapshots { request, created_ms: 0 }).map_err(|problem| problem.detail)?;
            names.push(name);
            world.rt().sleep(Duration::from_millis(300)).await;
            for first in (0..BLOCKS).step_by(BLOCKS as usize / 4) {
                let (load, running) = (self.clone(), writers.clone());
                world.rt().spawn(async move {
                    for block in (first..first + BLOCKS / 4).step_by(4) {
                        load.write(block..block + 4).await;
                    }
                    drop(running);
                });
            }
            world.rt().sleep(Duration::from_millis(500) + world.some_time(3000)).await;
        }
        Ok((names, move || weak.strong_count() == 0))
    }
}
