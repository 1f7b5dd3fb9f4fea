//! Users who attach a volume, write a few blocks, and mostly detach it again.

use super::{POLL, Scene};
use crate::gateway::SimGateway;
use crate::process::Process;
use crate::world::World;
use levee_buffer::Bytes;
use levee_core::ports::Runtime;
use levee_core::sync::{oneshot, timeout};
use levee_meta_state::{Attach, BeginSnapshots, Detach, OnVolume, PackVolume};
use levee_proto::api::{ColdPolicy, CreateSnapshots, CreateVolume, SetColdPolicy, SnapshotName};
use levee_proto::{BLOCK_SIZE, ChunkId, Geometry, NodeId, VolumeId};
use levee_testing::TestRng;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Two groups of chunks, of which one is written only later.
const SIZE: u64 = 2 << 28;
const BLOCKS: u64 = 8;
/// How long a user waits for a gateway, or for a request.
const PATIENCE: Duration = Duration::from_secs(3);

pub struct Volume {
    pub id: VolumeId,
    pub name: String,
    /// The last acknowledged write of each block, by the index of its chunk and its number there.
    pub written: RefCell<BTreeMap<(u32, u32), Write>>,
    stamp: Cell<u64>,
}

#[derive(Clone, Copy, Debug)]
pub struct Write {
    /// Grows with each write.
    pub stamp: u64,
    pub acknowledged: Duration,
    /// If another chunk has its index now, the block is in that one's pack.
    pub chunk: ChunkId,
}

impl Write {
    /// A later write may have taken effect without an acknowledgement.
    pub fn is_in(&self, data: &[u8]) -> bool {
        let stamp = data.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        stamp >= self.stamp && data == &content(stamp)[..]
    }
}

impl Volume {
    pub fn last_write(&self) -> Bytes {
        content(self.stamp.get())
    }

    pub fn writes(&self) -> u64 {
        self.stamp.get() & u64::from(u32::MAX)
    }
}

/// It cannot be compressed, so packs have several blocks.
fn content(stamp: u64) -> Bytes {
    let mut rng = TestRng::new(stamp);
    let words = std::iter::once(stamp).chain(std::iter::repeat_with(|| rng.next_u64()));
    words.take(BLOCK_SIZE / 8).flat_map(u64::to_le_bytes).collect::<Vec<u8>>().into()
}

fn offset((index, block): (u32, u32)) -> u64 {
    Geometry::default().address(index, block * BLOCK_SIZE as u32)
}

/// Sometimes more than there are slots for repairs.
pub fn create(world: &World) -> Vec<Volume> {
    let volume = |n| {
        let (name, copies) = (format!("v{n}"), if world.one_in(4) { 2 } else { 3 });
        let create = CreateVolume::new(name.clone(), SIZE, copies, 2);
        let id = world.meta().apply(&create).expect("there are enough nodes").id;
        Volume { id, name, written: RefCell::default(), stamp: Cell::new(id.0 << 32) }
    };
    (1..=if world.one_in(4) { 6 } else { 2 }).map(volume).collect()
}

/// A gateway, and the process in which it runs.
pub struct User(pub Rc<Process>, SimGateway);

impl User {
    /// `None` if the request takes too long, or the process dies.
    pub async fn run<T: 'static>(
        &self,
        world: &World,
        limit: Duration,
        request: impl AsyncFnOnce(SimGateway) -> T + 'static,
    ) -> Option<T> {
        let ((done, outcome), gateway) = (oneshot(), self.1.clone());
        self.0.rt.spawn(async move { done.send(request(gateway).await) });
        timeout(world.rt(), limit, outcome).await.flatten()
    }
}

impl Scene {
    pub fn some_volume(&self) -> &Volume {
        &self.volumes[self.world.below(self.volumes.len() as u64) as usize]
    }

    pub fn detach(&self, volume: &Volume) {
        self.world.meta().apply(&Detach { name: volume.name.clone() }).expect("it exists");
    }

    /// Moves the volume to the node, unless it is attached there.
    pub async fn attach(&self, volume: &Volume, node: NodeId) -> Option<User> {
        let (world, end) = (&self.world, self.world.rt().now() + PATIENCE);
        if !world.meta().state().serves(node, volume.id) {
            self.detach(volume);
        }
        let attach = Attach { name: volume.name.clone(), node: Some(format!("n{node}")), alive: world.alive() };
        world.log(|| format!("{attach:?}"));
        world.meta().apply(&attach).ok()?;
        let opened = || {
            let (process, epoch) =
                (world.node(node).process.borrow().clone()?, world.meta().state().grant(node, volume.id)?.epoch);
            let gateway = process.served.borrow().get(&volume.id).filter(|it| it.epoch == epoch)?.gateway.clone();
            Some(User(process, gateway))
        };
        while opened().is_none() && world.rt().now() < end {
            world.rt().sleep(POLL / 25).await;
        }
        opened()
    }

    /// Writes to the first so many chunks, and leaves the volume attached.
    pub async fn write(&self, volume: &Volume, chunks: u64, count: u64) -> Option<User> {
        let (world, alive) = (&self.world, Vec::from_iter(self.world.alive()));
        self.write_on(volume, *alive.get(world.below(alive.len().max(1) as u64) as usize)?, chunks, count).await
    }

    pub async fn write_on(&self, volume: &Volume, node: NodeId, chunks: u64, count: u64) -> Option<User> {
        let (world, user) = (&self.world, self.attach(volume, node).await?);
        for _ in 0..count {
            let (at, stamp) = ((world.below(chunks) as u32, world.below(BLOCKS) as u32), volume.stamp.get() + 1);
            volume.stamp.set(stamp);
            user.run(world, PATIENCE, async move |gateway| gateway.write(offset(at), content(stamp)).await)
                .await?
                .ok()?;
            let chunk = world.meta().state().volume(volume.id)?.chunks[&at.0].id;
            volume.written.borrow_mut().insert(at, Write { stamp, acknowledged: world.rt().now(), chunk });
        }
        Some(user)
    }

    pub fn snapshot(&self, volume: &Volume) {
        let name = SnapshotName::parse(&format!("{}@s{}", volume.name, volume.writes()));
        let request = CreateSnapshots { snapshots: name.into_iter().collect(), ..Default::default() };
        _ = self.world.meta().apply(&BeginSnapshots { request, created_ms: 0 });
    }

    /// Every other volume is packed, by a gateway that the leader opens.
    pub async fn fill_volumes(&self) {
        let (meta, code) = (self.world.meta(), self.world.setup().cold.expect("each run has one"));
        for volume in &self.volumes {
            self.write(volume, 2, 2 * BLOCKS).await;
            self.detach(volume);
            let set = |policy| meta.apply(&OnVolume { name: volume.name.clone(), request: SetColdPolicy { policy } });
            let policy = ColdPolicy { code, after_s: 3600, class: None, hot_bytes: 0, single_parity: true };
            if self.world.one_in(2) && set(Some(policy)).is_ok() {
                _ = meta.apply(&PackVolume { name: volume.name.clone() });
                let end = self.world.rt().now() + super::RECOVERY;
                while meta.state().has_chores(volume.id) {
                    if self.world.rt().now() > end {
                        self.world.fail("stuck", &format!("{} is not packed", volume.name));
                    }
                    self.world.rt().sleep(POLL).await;
                }
                _ = set(None);
            }
        }
    }

    /// Every acknowledged write can be read.
    pub async fn read_all(&self) {
        for volume in &self.volumes {
            let Some(user) = self.attach(volume, self.world.some_node().id).await else {
                return self.world.fail("stuck", &format!("{} is not opened", volume.name));
            };
            for (at, write) in volume.written.take() {
                let read = user.run(&self.world, PATIENCE, async move |it| it.read(offset(at), BLOCK_SIZE).await).await;
                if !read.and_then(Result::ok).is_some_and(|pieces| write.is_in(&pieces[0])) {
                    self.world.fail("lost", &format!("{}, {at:?}: {write:?} cannot be read", volume.name));
                }
            }
        }
    }
}
