//! What must hold when faults have stopped.

use crate::guest::Guest;
use crate::process::SimShard;
use crate::snapshots;
use crate::storage;
use crate::world::World;
use levee_core::ports::Runtime;
use levee_core::store::ReplicaMeta;
use levee_meta_state::{Chunk, State};
use levee_proto::api::{ChunkInfo, DiskState, ReplicaPlace};
use levee_proto::view::Keep;
use levee_proto::wire::{BlockEntry, BlockKind};
use levee_proto::{BLOCK_SIZE, BLOCKS_PER_CHUNK, ChunkId, Seq, Version};
use std::time::Duration;

/// How long a comparison may wait for copies that are behind, of simulated time.
const PATIENCE: Duration = Duration::from_secs(60);
/// Comparisons of a volume until nothing may be found any more.
const VERIFICATIONS: u32 = 3;
/// Blocks read at a time.
const STEP: usize = 256;

/// What is still to be waited for; `None`: nothing.
pub fn unfinished(world: &World) -> Option<String> {
    world.guests().iter().find_map(|guest| {
        if !guest.is_finished() {
            let report = guest.device().map(|d| d.gateway.report());
            return Some(format!("{}: requests are not answered: {:?}; {report:?}", guest.name(), guest.waits_for()));
        }
        let Some(device) = guest.device().filter(|d| d.process.rt.is_alive()) else {
            return Some(format!("{} is not served", guest.name()));
        };
        let newest = world.meta().epoch(guest.volume());
        if device.epoch.0 != newest {
            return Some(format!("{} is served at epoch {}, not at {newest}", guest.name(), device.epoch));
        }
        if let Some(stopped) = device.gateway.stopped() {
            return Some(format!("{}: its gateway stopped: {}", guest.name(), stopped.0));
        }
        let health = device.gateway.health();
        if health.degraded + health.waiting > short_chunks(world, guest) {
            return Some(format!("{} does not become whole: {:?}", guest.name(), device.gateway.report()));
        }
        snapshots::unfinished(world, guest)
            .or_else(|| replicas_to_move(world, guest))
            .or_else(|| storage::unfinished(world, guest.volume()))
            .or_else(|| crate::packs::unfinished(world, guest))
    })
}

/// Nodes that may be given copies.
pub fn nodes_in_service(world: &World) -> usize {
    let state = world.meta().state();
    let in_service = |n: &&std::rc::Rc<crate::world::Node>| {
        let mut disks = n.disks.iter().filter_map(|d| state.disk(d.id.get()));
        !n.lost.get() && disks.any(|d| d.state() == DiskState::InService)
    };
    world.nodes().iter().filter(in_service).count()
}

/// Chunks with too few copies that cannot get more: there are no nodes, or no copy is left to fill them from.
fn short_chunks(world: &World, guest: &Guest) -> u32 {
    let nodes = nodes_in_service(world);
    let state = world.meta().state();
    let Some(volume) = state.volume(guest.volume()) else { return 0 };
    let copies = usize::from(volume.copies);
    let short =
        volume.chunks.values().filter(|c| c.replicas.len() < copies && (nodes < copies || !is_kept(&state, c))).count();
    short as u32
}

/// A chunk that is only on dead disks waits for an operator, who revives one of them or salvages the volume.
fn is_kept(state: &State, chunk: &Chunk) -> bool {
    chunk.replicas.iter().any(|place| state.disk(place.disk).is_some_and(|disk| disk.state() != DiskState::Dead))
}

/// Whether members are left on disks that are out of service although there is room elsewhere.
fn replicas_to_move(world: &World, guest: &Guest) -> Option<String> {
    let nodes = nodes_in_service(world);
    let state = world.meta().state();
    let volume = state.volume(guest.volume())?;
    let copies = usize::from(volume.copies);
    if nodes < copies {
        return None;
    }
    let leaving = |r: &ReplicaPlace| state.disk(r.disk).is_some_and(|d| d.state() != DiskState::InService);
    let late = volume
        .chunks
        .values()
        .filter(|c| is_kept(&state, c))
        .find(|c| c.replicas.len() != copies || c.replicas.iter().any(leaving))?;
    Some(format!("{}: chunk {} is not moved: {:?}", guest.name(), late.id, late.replicas))
}

/// All copies are equal and readable, and what they hold is possible. `false`: some were replaced meanwhile.
pub async fn compare(world: &World) -> bool {
    for guest in world.guests() {
        guest.read_all().await;
        verify(world, &guest).await;
        snapshots::compare(world, &guest).await;
        let chunks = world.meta().state().volume(guest.volume()).map(|v| v.chunks.clone()).unwrap_or_default();
        let keep = keep(world, &guest);
        for (index, chunk) in &chunks {
            let info = chunk.info(*index);
            let mut compared = compare_chunk(world, &info, &keep).await;
            // An index page that was in memory during the verification may be read from its bad sector only now.
            if compared.is_err() && info.replicas.iter().any(|place| has_unreported_loss(world, info.chunk, place)) {
                verify(world, &guest).await;
                compared = compare_chunk(world, &info, &keep).await;
            }
            if let Err(why) = compared {
                if unfinished(world).is_some() {
                    return false;
                }
                world.fail("copies", &why);
                return true;
            }
        }
    }
    account_for_space(world);
    true
}

/// Every block that counts as used belongs to an entry.
fn account_for_space(world: &World) {
    // What was found to be lost on the damaged node has an entry, which others may have been given, and takes no space.
    let lost = world.nodes().iter().any(|n| n.disks.iter().any(|d| d.tainted.get()));
    let processes = world.nodes().into_iter().filter_map(|n| n.process.borrow().clone());
    for process in processes {
        for ((disk, number), shard) in &*process.shards.borrow() {
            let entries = shard.all_replicas().iter().map(|r| u64::from(r.data_entries)).sum::<u64>();
            let used = shard.usage().used / BLOCK_SIZE as u64;
            if used > entries || (used < entries && !lost) {
                world.fail("space", &format!("disk {disk}, shard {number}: {used} blocks used, {entries} entries"));
            }
        }
    }
}

/// The volume's own comparison finds nothing. It finds, and heals, blocks that nobody has read since they became bad;
/// what no snapshot needs any more goes once it is committed.
async fn verify(world: &World, guest: &Guest) {
    let Some(device) = guest.device() else { return };
    let mut found = vec![];
    for _ in 0..VERIFICATIONS {
        match device.gateway.verify(PATIENCE, |_| {}).await {
            Ok(report) => found = report.mismatches,
            Err(stopped) => return world.fail("stuck", &format!("{}: it stopped: {}", guest.name(), stopped.0)),
        }
        if found.is_empty() {
            return;
        }
        world.log(|| format!("{}: verification found {found:?}", guest.name()));
        world.rt().sleep(world.setup().commit_period).await;
    }
    world.fail("verify", &format!("{}: {found:?}", guest.name()));
}

/// One copy, as its store tells it.
pub(crate) struct Copy {
    meta: ReplicaMeta,
    pub entries: Vec<BlockEntry>,
    pub data: Vec<u8>,
}

/// What is read by the head or a snapshot of the guest's volume.
fn keep(world: &World, guest: &Guest) -> Keep {
    let versions = world.meta().state().volume_versions(guest.name()).unwrap_or_default();
    Keep::new(&[&versions.snapshots[..], &[versions.view]].concat())
}

impl Copy {
    /// Without what nobody needs: not every copy has dropped it.
    fn needed(&self, keep: &Keep) -> Vec<(BlockEntry, &[u8])> {
        let mut data = self.data.chunks(BLOCK_SIZE);
        let (mut all, mut chain, mut block) = (vec![], vec![], None);
        for e in &self.entries {
            if block.replace(e.block) != Some(e.block) {
                chain.clear();
            }
            chain.push(e.version);
            let bytes = if e.kind == BlockKind::Data { data.next().unwrap_or_default() } else { &[] };
            if keep.reads(&chain, chain.len() - 1) {
                all.push((*e, bytes));
            }
        }
        all
    }
}

async fn compare_chunk(world: &World, info: &ChunkInfo, keep: &Keep) -> Result<(), String> {
    let mut first: Option<(ReplicaPlace, Copy)> = None;
    for place in &info.replicas {
        let copy = read_copy(world, info.chunk, place).await;
        let copy = copy.map_err(|why| format!("chunk {} on node {}: {why}", info.chunk, place.node))?;
        if copy.meta.damaged {
            return Err(format!("chunk {} on node {} is damaged", info.chunk, place.node));
        }
        let Some((other, equal)) = &first else {
            first = Some((*place, copy));
            continue;
        };
        let a = (equal.needed(keep), equal.meta.adopted);
        let b = (copy.needed(keep), copy.meta.adopted);
        if a != b {
            let differs = a.0.iter().zip(&b.0).find(|(a, b)| a != b).map(|((a, _), (b, _))| (*a, *b));
            let counts = (a.0.len(), b.0.len());
            return Err(format!(
                "chunk {} differs on nodes {} and {}: {counts:?} entries, adopted at {} and {}, first {differs:?}",
                info.chunk, other.node, place.node, a.1, b.1
            ));
        }
    }
    Ok(())
}

/// Whether the replica has lost entries, and no gateway has heard of that yet.
fn has_unreported_loss(world: &World, chunk: ChunkId, place: &ReplicaPlace) -> bool {
    shard_of(world, chunk, place).is_ok_and(|shard| shard.replica(chunk).is_some_and(|it| it.has_unreported_loss))
}

pub(crate) fn shard_of(world: &World, chunk: ChunkId, place: &ReplicaPlace) -> Result<SimShard, String> {
    let node = world.nodes().into_iter().find(|n| n.id == place.node).ok_or("no such node")?;
    let process = node.process.borrow().clone().ok_or("its node is down")?;
    let number = (chunk.0 % u64::from(world.setup().shards)) as u16;
    Ok(process.shards.borrow().get(&(place.disk, number)).cloned().ok_or("its shard is not open")?)
}

pub(crate) async fn read_copy(world: &World, chunk: ChunkId, place: &ReplicaPlace) -> Result<Copy, String> {
    let shard = shard_of(world, chunk, place)?;
    let meta = shard.replica(chunk).filter(|m| m.replica == place.replica).ok_or("it is not there")?;
    shard.load(chunk, 0..BLOCKS_PER_CHUNK).await.map_err(|e| e.to_string())?;
    let (entries, _) = shard.entries(chunk, 0, Version::MAX, usize::MAX, Seq::ZERO);
    let mut data = vec![];
    for some in entries.chunks(STEP) {
        let wanted: Vec<_> = some.iter().map(|e| (e.block, e.version)).collect();
        let (_, bytes) = shard.read_entries(chunk, &wanted).await.map_err(|e| e.to_string())?;
        data.extend_from_slice(&bytes);
    }
    Ok(Copy { meta, entries, data })
}
