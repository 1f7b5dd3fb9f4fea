//! The real replicator's view of a simulated site.

use super::check;
use super::cluster::{BLOCK, NODES};
use super::gateways::{Gateway, serving};
use super::link::{End, pair};
use super::world::World;
use levee_core::ports::Runtime;
use levee_proto::api::*;
use levee_proto::{Version, View};
use levee_replication::{Batch, Connector, Disk, Error, ErrorKind, Result, Run, Site, receive, send};
use levee_testing::TestRuntime;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

pub type Process = TestRuntime;

struct Replicator {
    world: Rc<World>,
    site: usize,
    node: usize,
    /// Of the group, when it last woke.
    revision: Cell<u64>,
}

/// Starts a replicator, after killing the one that ran on the node.
pub fn start(world: &Rc<World>, site: usize, node: usize) {
    let process = world.rt.process(0);
    let old = world.replicators.borrow_mut().insert((site, node), process.clone());
    old.iter().for_each(Process::kill);
    let replicator = Replicator { world: world.clone(), site, node, revision: Cell::new(0) };
    process.spawn(async move {
        let world = &replicator.world;
        loop {
            match replicator.group() {
                Some(group) => {
                    let outcome = send(&replicator, &replicator, group.id).await;
                    world.log(site, || format!("the sender on {} ends: {outcome:?}", NODES[node]));
                    world.rt.sleep(Duration::from_millis(world.between(100, 3000))).await;
                }
                None => world.sites[site].changed.listen().await,
            }
        }
    });
}

fn full() -> Error {
    Error::new(ErrorKind::Full, "the disks are full")
}

fn ranges(blocks: impl IntoIterator<Item = u64>) -> Vec<ByteRange> {
    blocks.into_iter().map(|block| ByteRange { offset: block * BLOCK, length: BLOCK }).collect()
}

impl Replicator {
    fn group(&self) -> Option<SentGroup> {
        self.world.sites[self.site].state.borrow().replicator_work().groups.pop()
    }

    fn gateway(&self, name: &str) -> Result<Rc<Gateway>> {
        let gateway = self.world.sites[self.site].id(name).and_then(|id| serving(&self.world, self.site, id));
        gateway.ok_or_else(|| Error::failed(format!("{name} is not served")))
    }

    async fn differing(&self, volume: &str, from: Version, to: Option<Version>) -> Result<BTreeSet<u64>> {
        self.world.latency().await;
        let gateway = self.gateway(volume)?;
        let known = gateway.versions.borrow().clone();
        let frozen = |version| known.snapshots.iter().find(|view| view.version == version);
        let views = frozen(from).zip(to.map_or(Some(&known.view), frozen));
        let (from, to) = views.ok_or_else(|| Error::failed("the gateway does not know the snapshot"))?;
        let [from, to] = [from, to].map(|view: &View| self.world.sites[self.site].seen(gateway.volume, view));
        Ok(from.keys().chain(to.keys()).copied().filter(|block| from.get(block) != to.get(block)).collect())
    }
}

/// Applies a step, and checks what only its response shows.
fn apply(world: &World, site: usize, request: &ReplicatorRequest) -> Result<GroupProgress> {
    let group = match request.step {
        ReplicatorStep::Look => world.sites[site].state.borrow().look_at_group(request, world.clock_ms(site)),
        _ => world.apply(site, request),
    };
    let group = group.map_err(|problem| Error::new(ErrorKind::Refused, problem.detail))?;
    check::step(world, &request.step, &group);
    Ok(group)
}

impl Site for Replicator {
    type Disk = Socket;

    fn node(&self) -> &str {
        NODES[self.node]
    }

    fn now(&self) -> Duration {
        self.world.rt.now()
    }

    async fn sleep(&self, time: Duration) {
        self.world.rt.sleep(time).await;
    }

    async fn stopping(&self) {
        std::future::pending().await
    }

    async fn step(&self, request: &ReplicatorRequest) -> Result<GroupProgress> {
        let (world, site) = (&self.world, self.site);
        world.latency().await;
        if world.fails(100) {
            let (world, request) = (world.clone(), request.clone());
            self.world.rt.spawn(async move {
                world.pause(10_000).await;
                world.reach("a request arrived again, late");
                _ = apply(&world, site, &request);
            });
        }
        let group = apply(world, site, request);
        world.latency().await;
        if world.fails(200) { Err(Error::failed("the response was lost")) } else { group }
    }

    async fn served(&self, volume: &str) -> Result<()> {
        let cluster = &self.world.sites[self.site];
        while cluster.id(volume).is_some_and(|id| cluster.state.borrow().is_attached(id))
            && self.gateway(volume).is_err()
        {
            cluster.changed.listen().await;
        }
        self.gateway(volume).map(drop)
    }

    async fn has_changed(&self, volume: &str, since: Version) -> Result<bool> {
        Ok(!self.differing(volume, since, None).await?.is_empty())
    }

    async fn changes(&self, volume: &str, from: Version, to: Version) -> Result<Vec<ByteRange>> {
        self.differing(volume, from, Some(to)).await.map(ranges)
    }

    async fn mapped(&self, snapshot: &str, _: u64) -> Result<Vec<ByteRange>> {
        Ok(ranges(self.world.sites[self.site].head(self.gateway(snapshot)?.volume).into_keys()))
    }

    async fn map_page(&self, name: &str, offset: u64) -> Result<DataMap> {
        self.world.latency().await;
        let end = offset + self.world.between(1, 8) * BLOCK;
        let blocks = self.world.sites[self.site].head(self.gateway(name)?.volume).into_keys();
        Ok(DataMap { ranges: ranges(blocks.filter(|block| (offset..end).contains(&(block * BLOCK)))), end })
    }

    async fn check_room(&self, _: &BulkWrite) -> Result<()> {
        self.world.latency().await;
        // Bounds often do not fit where the data does.
        if self.world.is_full(self.site) || self.world.fails(4) { Err(full()) } else { Ok(()) }
    }

    async fn open(&self, name: &str) -> Result<Socket> {
        self.world.pause(if self.world.fails(10) { 8000 } else { 20 }).await;
        self.served(name).await?;
        Ok(Socket { world: self.world.clone(), gateway: self.gateway(name)? })
    }
}

impl Connector for Replicator {
    type Link = End;

    fn addresses(&self) -> Vec<String> {
        vec![format!("site-{}:1", self.site)]
    }

    async fn connect(&self, _: &[String]) -> Result<End> {
        let (world, site) = (&self.world, 1 - self.site);
        world.latency().await;
        let others =
            world.replicators.borrow().range((site, 0)..(site + 1, 0)).map(|(at, it)| (at.1, it.clone())).collect();
        let other = world.pick(others).filter(|_| !world.is_partitioned.get());
        let (node, process) = other.ok_or_else(|| Error::failed("the other site is unreachable"))?;
        let ([own, other], receiver) =
            (pair(world), Replicator { world: world.clone(), site, node, revision: Cell::new(0) });
        process.spawn(async move {
            let outcome = receive(&receiver, &other).await;
            receiver.world.log(site, || format!("the receiver on {} ends: {outcome:?}", NODES[node]));
        });
        Ok(own)
    }

    async fn woken(&self) {
        while self.group().is_none_or(|group| self.revision.replace(group.revision) == group.revision) {
            self.world.sites[self.site].changed.listen().await;
        }
    }
}

struct Socket {
    world: Rc<World>,
    gateway: Rc<Gateway>,
}

impl Disk for Socket {
    async fn read(&mut self, ranges: Vec<ByteRange>) -> Result<Vec<u8>> {
        let (world, cluster) = (&self.world, &self.world.sites[self.gateway.site]);
        world.latency().await;
        if world.fails(60) {
            return Err(Error::new(ErrorKind::Io, "a block is lost"));
        }
        if serving(world, self.gateway.site, self.gateway.volume).is_none() {
            return Err(Error::failed("the snapshot was detached"));
        }
        let (content, mut data) = (cluster.head(self.gateway.volume), Vec::new());
        for block in ranges.iter().flat_map(|range| range.offset / BLOCK..(range.offset + range.length) / BLOCK) {
            data.extend(content.get(&block).unwrap_or(&0).to_le_bytes());
            data.resize(data.len().next_multiple_of(BLOCK as usize), 0);
        }
        Ok(data)
    }

    async fn write(&mut self, batch: Batch, _: bool) -> Result<()> {
        if self.world.is_full(self.gateway.site) || self.world.fails(15) {
            return Err(full());
        }
        let mut values = batch.data.chunks(BLOCK as usize).map(|block| u64::from_le_bytes(block.as_chunks().0[0]));
        for run in &batch.runs {
            self.world.latency().await;
            for block in run.bounds().0 / BLOCK..run.bounds().1 / BLOCK {
                let value = if let Run::Data(..) = run { values.next().expect("it was checked") } else { 0 };
                self.gateway.write(&self.world, block, value).ok_or_else(|| Error::failed("the gateway is fenced"))?;
            }
            check::site(&self.world, self.gateway.site);
        }
        Ok(())
    }
}
