//! The damaged replicas of a shard, for heartbeats: a volume that nobody uses has no gateway that would find them.

use super::replica::Replica;
use levee_proto::{ChunkId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// A gap in the log damages every replica, so a report is a sample: this many volumes, and this many chunks of each.
const MAX_VOLUMES: usize = 32;
const MAX_CHUNKS_PER_VOLUME: usize = 8;

#[derive(Default)]
pub struct DamagedReplicas(BTreeMap<VolumeId, BTreeSet<ChunkId>>);

impl DamagedReplicas {
    pub fn update(&mut self, replica: &Replica) {
        if replica.damaged {
            self.0.entry(replica.volume).or_default().insert(replica.chunk);
        } else {
            self.remove(replica);
        }
    }

    pub fn remove(&mut self, replica: &Replica) {
        let Some(chunks) = self.0.get_mut(&replica.volume) else { return };
        chunks.remove(&replica.chunk);
        if chunks.is_empty() {
            self.0.remove(&replica.volume);
        }
    }

    pub fn sample(&self) -> Vec<(VolumeId, ChunkId)> {
        let volumes = self.0.iter().take(MAX_VOLUMES);
        volumes.flat_map(|(id, chunks)| chunks.iter().take(MAX_CHUNKS_PER_VOLUME).map(|chunk| (*id, *chunk))).collect()
    }
}
