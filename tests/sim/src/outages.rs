//! Long outages of one part of a healthy cluster. A volume and its clone, which do not need that part, stand by: each
//! of their requests has to complete within a bound.

use crate::gateway::SimGateway;
use crate::meta::META;
use crate::process::SimDisk;
use crate::trials::{BASE, BLOCKS, Load, SPACE_BOUND, Verdict};
use crate::world::{Node, World};
use crate::{ballast, encryption, faults, packs};
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_core::sync::timeout;
use levee_meta_state::{BeginSnapshots, DeleteSnapshot, DeleteVolume, Detach, ExpireRelocations};
use levee_proto::api::{CreateClones, CreateSnapshots, Family, ReplicaPlace, SnapshotName, SnapshotState, is_pair};
use levee_proto::{BLOCK_SIZE, NodeId};
use std::rc::Rc;
use std::time::Duration;

/// The longest pause of a bystander.
const BOUND: Duration = Duration::from_millis(1500);
/// The longest outage, in milliseconds, and the requests during one.
const LONGEST_MS: u64 = 120_000;
const PROBES: u32 = 12;
/// The time that the leader leaves the nodes of clones to hear of a relocation.
const RELOCATION_NOTICE: Duration = Duration::from_secs(2);
/// From the last response of the meta servers to the commit of a pack.
const COMMIT_DELAY: Duration = Duration::from_millis(100);
const CLONE: &str = "bystander";

enum Outage {
    HungDisk(Rc<SimDisk>),
    FullDisks(Rc<Node>),
    Frozen(Rc<Node>),
    /// The node hears nobody, or nobody hears it.
    OneWay {
        node: NodeId,
        is_deaf: bool,
    },
    Meta,
}

impl Outage {
    /// Any but the meta servers' strikes a node outside of `spared`; only a disk may hang on one of those, too.
    fn draw(world: &World, spared: &[NodeId]) -> Outage {
        let node = world.some_node();
        match world.below(6) {
            0 => Outage::HungDisk(node.disks[world.below(node.disks.len() as u64) as usize].clone()),
            1..4 if spared.contains(&node.id) => Outage::draw(world, spared),
            1 => Outage::FullDisks(node),
            2 => Outage::Frozen(node),
            3 => Outage::OneWay { node: node.id, is_deaf: world.one_in(2) },
            _ => Outage::Meta,
        }
    }

    fn name(&self) -> String {
        match self {
            Outage::HungDisk(disk) => format!("disk {} hangs", disk.id.get()),
            Outage::FullDisks(node) => format!("node {} is full", node.id),
            Outage::Frozen(node) => format!("node {} is frozen", node.id),
            Outage::OneWay { node, is_deaf } => format!("node {node} is {}", if *is_deaf { "deaf" } else { "mute" }),
            Outage::Meta => "the meta servers are down".into(),
        }
    }

    fn strikes(&self, place: &ReplicaPlace) -> bool {
        match self {
            Outage::HungDisk(disk) => disk.id.get() == place.disk,
            Outage::FullDisks(node) | Outage::Frozen(node) => node.id == place.node,
            Outage::OneWay { node, .. } => *node == place.node,
            Outage::Meta => false,
        }
    }

    /// A disk recovers by itself after `time`; everything else lasts until [`Outage::end`].
    async fn begin(&self, world: &World, time: Duration) {
        world.log(|| format!("-- {} for {time:?}", self.name()));
        match self {
            Outage::HungDisk(disk) => disk.disk.stall(time),
            Outage::FullDisks(node) => ballast::fill(node, 0).await,
            Outage::Frozen(node) => node.process.borrow().iter().for_each(|process| process.rt.stop()),
            Outage::OneWay { node, is_deaf } => {
                for other in world.nodes().iter().map(|other| other.id).chain([META]).filter(|other| other != node) {
                    let (from, to) = if *is_deaf { (other, *node) } else { (*node, other) };
                    world.net().cut(from, to);
                }
            }
            Outage::Meta => world.meta().set_up(false),
        }
    }

    fn end(&self, world: &World) {
        match self {
            Outage::HungDisk(_) => {}
            Outage::FullDisks(_) => _ = ballast::remove(world),
            Outage::Frozen(node) => node.process.borrow().iter().for_each(|process| process.rt.go_on()),
            Outage::OneWay { .. } => world.net().heal(),
            Outage::Meta => {
                world.meta().set_up(true);
                world.net().heal();
            }
        }
    }
}

/// One of the random faults: an outage during which the others go on. Nothing is promised about progress then.
pub async fn strike(world: &World) {
    let (outage, time) = (Outage::draw(world, &[]), Duration::from_secs(5) + world.some_time(30_000));
    // Ballast has its own fault, with the checks that it needs.
    if !matches!(outage, Outage::FullDisks(_)) {
        outage.begin(world, time).await;
        if let Outage::HungDisk(disk) = &outage {
            // An injected error of a request in flight shows only when the disk responds again.
            for node in world.nodes().iter().filter(|node| node.disks.iter().any(|other| Rc::ptr_eq(other, disk))) {
                faults::restart_if_failed(world, node, time + Duration::from_secs(1));
            }
        }
        let later = world.clone();
        faults::after(world, time, move || outage.end(&later));
    }
}

/// Does the leader's part in runs without one.
pub async fn expire_relocations(world: World) {
    loop {
        let pending = world.meta().state().pending_relocation();
        world.rt().sleep(RELOCATION_NOTICE).await;
        if let Some(through) = pending.filter(|_| world.meta().is_up()) {
            drop(world.meta().apply(&ExpireRelocations { through }));
        }
    }
}

/// The clone, and what it shows.
struct Bystander {
    node: NodeId,
    gateway: SimGateway,
    stamps: Vec<u8>,
}

impl Load {
    pub(crate) async fn stand_by(&self) -> Verdict {
        let (world, from) = (&self.world, SnapshotName { volume: self.guest.name().into(), snapshot: CLONE.into() });
        let clone = self.make_clone(&from).await?;
        let own = self.guest.device().ok_or("it is not served")?.process.node;
        for _ in 0..1 + world.below(3) {
            let outage = Outage::draw(world, &[own, clone.node]);
            self.pack_before(&outage, &clone).await?;
            self.outlast(&outage, &clone).await.map_err(|why| format!("while {}: {why}", outage.name()))?;
            self.until("all copies", SPACE_BOUND, || self.is_whole()).await?;
            // The clone catches up, too.
            world.rt().sleep(3 * RELOCATION_NOTICE).await;
        }
        let meta = world.meta();
        meta.apply(&Detach { name: CLONE.into() }).map_err(|problem| problem.detail)?;
        meta.apply(&DeleteVolume { name: CLONE.into() }).map_err(|problem| problem.detail)?;
        meta.apply(&DeleteSnapshot(from)).map(drop).map_err(|problem| problem.detail)
    }

    async fn make_clone(&self, from: &SnapshotName) -> Result<Bystander, String> {
        let (world, meta) = (&self.world, self.world.meta());
        let request = CreateSnapshots { snapshots: vec![from.clone()], ..Default::default() };
        meta.apply(&BeginSnapshots { request, created_ms: 0 }).map_err(|problem| problem.detail)?;
        let is_done = || meta.state().snapshot_named(from).is_ok_and(|it| it.state == SnapshotState::Done);
        self.until("the snapshot", SPACE_BOUND, is_done).await?;
        let (names, options) = (Family::single(CLONE), encryption::options(world));
        let (from, size, copies, min_copies, restore) = (from.clone(), None, None, None, None);
        meta.apply(&CreateClones { from, names, size, copies, min_copies, restore, options })
            .map_err(|it| it.detail)?;
        faults::attach(world, CLONE);
        let id = meta.state().volume_named(CLONE).map_err(|problem| problem.detail)?.id;
        let served_by = |node: &Rc<Node>| {
            let gateway = node.process.borrow().as_ref()?.served.borrow().get(&id)?.gateway.clone();
            Some(Bystander { node: node.id, gateway, stamps: self.stamps.borrow().clone() })
        };
        let find = || world.nodes().iter().find_map(served_by);
        self.until("the clone", SPACE_BOUND, || find().is_some()).await?;
        // The copies that were behind are sealed meanwhile.
        world.rt().sleep(Duration::from_secs(5)).await;
        find().ok_or_else(|| "the clone is not served".into())
    }

    /// Has the outage begin while the volume is packed, just after that, or long after.
    async fn pack_before(&self, outage: &Outage, clone: &Bystander) -> Verdict {
        let (world, meta) = (&self.world, self.world.meta());
        if world.setup().cold.is_none() {
            return Ok(());
        }
        self.until("the end of relocations", SPACE_BOUND, || meta.state().pending_relocation().is_none()).await?;
        packs::pack(world, &self.guest);
        match world.below(3) {
            0 => world.rt().sleep(world.some_time(300)).await,
            1 => world.rt().sleep(4 * RELOCATION_NOTICE).await,
            _ => {
                if matches!(outage, Outage::Meta) {
                    // The other nodes hear of the pack, but that of the clone does not.
                    world.net().cut(META, clone.node);
                }
                _ = self.until("a pack", RELOCATION_NOTICE, || meta.state().pending_relocation().is_some()).await;
                world.rt().sleep(RELOCATION_NOTICE / 2).await;
            }
        }
        Ok(())
    }

    async fn outlast(&self, outage: &Outage, clone: &Bystander) -> Verdict {
        let (world, rt) = (&self.world, self.world.rt());
        let time = Duration::from_secs(10) + world.some_time(LONGEST_MS);
        let end = rt.now() + time;
        outage.begin(world, time).await;
        let (is_meta, left) = (matches!(outage, Outage::Meta), self.copies_left(outage));
        let (volume, confirms) = (world.setup().volumes[0], world.setup().confirms_reads);
        // A full disk is waited for.
        let can_be_alone =
            world.setup().has_quorums && is_pair(volume.copies) && !matches!(outage, Outage::FullDisks(_));
        let needed = if can_be_alone { 1 } else { usize::from(volume.min_copies) };
        let gateway = self.guest.device().ok_or("it is not served")?.gateway.clone();
        // The chunk of a pack waits for the outcome of a commit that was under way, but no other may begin.
        rt.sleep(if is_meta { COMMIT_DELAY } else { Duration::ZERO }).await;
        let is_in_doubt = is_meta && world.meta().is_committing().get();
        for _ in 0..PROBES {
            let block = world.below(BLOCKS);
            if left >= needed && !is_in_doubt {
                let write = timeout(rt, BOUND, self.write(block..block + 1)).await;
                write.ok_or("a write waits")?;
                let stamp = self.stamps.borrow()[block as usize];
                read(world, &gateway, block, stamp).await?;
                reached!("bystander served during an outage");
            }
            // The meta servers confirm the reads of a clone's unwritten chunks.
            if left > 0 && !(is_meta && confirms) {
                let stamp = clone.stamps[block as usize];
                read(world, &clone.gateway, block, stamp).await.map_err(|why| format!("the clone: {why}"))?;
            }
            rt.sleep(time / PROBES).await;
        }
        rt.sleep(end.saturating_sub(rt.now())).await;
        outage.end(world);
        Ok(())
    }

    /// The replicas of the trial's chunk that the outage leaves alone.
    fn copies_left(&self, outage: &Outage) -> usize {
        let state = self.world.meta().state();
        let chunk = state.volume(self.guest.volume()).and_then(|volume| volume.chunks.get(&0));
        chunk.map_or(0, |chunk| chunk.replicas.iter().filter(|place| !outage.strikes(place)).count())
    }
}

async fn read(world: &World, gateway: &SimGateway, block: u64, stamp: u8) -> Verdict {
    let read = timeout(world.rt(), BOUND, gateway.read(BASE + block * BLOCK_SIZE as u64, BLOCK_SIZE)).await;
    let data = read.ok_or("a read waits")?.map_err(|failure| format!("{failure:?}"))?.concat();
    if data == [stamp; BLOCK_SIZE] { Ok(()) } else { Err(format!("block {block} is not what was written")) }
}
