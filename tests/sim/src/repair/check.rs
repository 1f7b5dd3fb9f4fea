//! Compares what health says with what the disks hold. It shares no code with the product's own counting.

use super::Scene;
use super::volumes::Volume;
use crate::check::read_copy;
use crate::setup::Domains;
use levee_core::ports::Runtime;
use levee_core::probe;
use levee_meta_state::Chunk;
use levee_proto::api::{DiskState, PackInfo, ReplicaPlace};
use levee_proto::{BLOCK_SIZE, ChunkId, DiskId, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a fault can go unnoticed: a node's silence, and then the wait for a gateway's findings.
const DETECTION: Duration = Duration::from_secs(8);
/// A write reaches its last copy a little after its acknowledgement.
const WRITE_LAG: Duration = Duration::from_millis(500);

impl Scene {
    /// Returns whether health says that all is well, and the disks have confirmed it.
    pub async fn check_if_well(&self) -> bool {
        let is_claimed = || self.world.rt().now() >= self.struck.get() + DETECTION && self.is_well();
        if !is_claimed() {
            return false;
        }
        for volume in &self.volumes {
            let record = || self.world.meta().state().volume(volume.id).cloned().expect("none is deleted");
            let (copies, chunks) = (record().copies, record().chunks);
            for (index, chunk) in &chunks {
                let Err(why) = self.check_chunk(volume, *index, chunk, copies.into()).await else { continue };
                // Reading takes time, in which a fault may have begun or a move ended.
                if is_claimed() && record().chunks == chunks {
                    self.world.fail("health", &format!("all is well, but chunk {index} of {} {why}", volume.name));
                }
                return false;
            }
        }
        probe::hit("health compared with the disks");
        true
    }

    async fn check_chunk(&self, volume: &Volume, index: u32, chunk: &Chunk, copies: usize) -> Result<(), String> {
        let mut writes = volume.written.borrow().clone();
        writes.retain(|at, it| {
            at.0 == index && it.chunk == chunk.id && it.acknowledged + WRITE_LAG < self.world.rt().now()
        });
        let mut complete = BTreeSet::new();
        for place in &chunk.replicas {
            let blocks = self.blocks_of(chunk.id, place).await;
            let has_all = writes.iter().all(|((_, block), write)| {
                blocks.iter().find(|(other, _)| other == block).is_some_and(|(_, data)| write.is_in(data))
            });
            let is_unread = blocks.is_empty() && self.unread.borrow().contains(&place.replica);
            complete.extend((has_all || is_unread).then_some(place.node));
        }
        if complete.len() < copies && !writes.is_empty() {
            return Err(format!("is complete only on {complete:?}: {:?}", chunk.replicas));
        }
        self.check_spread(&chunk.replicas[..copies.min(chunk.replicas.len())])?;
        match &chunk.pack {
            Some(pack) => self.check_pack(pack).await,
            None => Ok(()),
        }
    }

    async fn check_pack(&self, pack: &PackInfo) -> Result<(), String> {
        let places: Vec<ReplicaPlace> = pack.fragments.iter().map(|fragment| fragment.place()).collect();
        if places.iter().map(|place| place.node).collect::<BTreeSet<_>>().len() < pack.code.width().into() {
            return Err(format!("has too few fragments: {places:?}"));
        }
        for place in places.iter().filter(|place| !self.unread.borrow().contains(&place.replica)) {
            if self.blocks_of(pack.id, place).await.len() < pack.fragment_blocks as usize {
                return Err(format!("has an incomplete fragment: {place:?}"));
            }
        }
        self.check_spread(&places)
    }

    /// No domain has two more than another one with a free node.
    fn check_spread(&self, places: &[ReplicaPlace]) -> Result<(), String> {
        let state = self.world.meta().state();
        let in_service = |disk: DiskId| state.disk(disk).is_some_and(|disk| disk.state() == DiskState::InService);
        if self.world.setup().domains == Domains::None || !places.iter().all(|place| in_service(place.disk)) {
            return Ok(());
        }
        let beside = |node: NodeId| places.iter().filter(|it| Domains::of(it.node) == Domains::of(node)).count();
        let most = places.iter().map(|place| beside(place.node)).max().unwrap_or(0);
        let mut free = self.world.nodes();
        free.retain(|node| {
            node.disks.iter().any(|it| in_service(it.id.get())) && places.iter().all(|it| it.node != node.id)
        });
        match free.iter().find(|node| beside(node.id) + 2 <= most) {
            Some(node) => Err(format!("is crowded although node {} is free: {places:?}", node.id)),
            None => Ok(()),
        }
    }

    /// The data of a replica, by block and newest first; nothing if it is absent or partly unreadable.
    pub async fn blocks_of(&self, chunk: ChunkId, place: &ReplicaPlace) -> Vec<(u32, Vec<u8>)> {
        // The shard's tasks end with its process.
        let read = levee_core::sync::timeout(self.world.rt(), DETECTION / 2, read_copy(&self.world, chunk, place));
        let Some(Ok(copy)) = read.await else { return Vec::new() };
        let blocks = copy.entries.iter().filter(|it| it.kind == levee_proto::wire::BlockKind::Data).map(|it| it.block);
        blocks.zip(copy.data.chunks(BLOCK_SIZE).map(<[u8]>::to_vec)).collect()
    }
}
