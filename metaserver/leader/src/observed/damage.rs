//! The damaged copies that nodes report, by volume.

use super::reports::Observed;
use crate::Moment;
use levee_meta_state::{State, Volume};
use levee_proto::api::{NodeState, ReplicaPlace};
use levee_proto::{ChunkId, DiskId, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};

/// The damaged copies of one volume.
#[derive(Default)]
pub struct Damage {
    /// The disks that hold them.
    pub disks: BTreeSet<DiskId>,
    /// Some chunk has too few undamaged copies left to be repaired.
    pub is_blocking: bool,
}

type Reported = BTreeSet<(ChunkId, NodeId, DiskId)>;

impl Observed {
    /// What nodes that are up report of copies that are members of their chunks, and of fragments.
    pub fn damage(&self, state: &State, now: Moment) -> BTreeMap<VolumeId, Damage> {
        let mut reported = BTreeMap::<VolumeId, Reported>::new();
        for (node, heard) in self.nodes.iter().filter(|(node, _)| self.node_state(**node, now) == NodeState::Up) {
            for copy in &heard.damaged {
                reported.entry(copy.volume).or_default().insert((copy.chunk, *node, copy.disk));
            }
        }
        let all = reported.iter().filter_map(|(id, copies)| Some((*id, assess(state, state.volume(*id)?, copies))));
        all.filter(|(_, damage)| !damage.disks.is_empty()).collect()
    }
}

/// Damaged fragments never count as blocking: they may lack different blocks, so only a gateway can tell.
fn assess(state: &State, volume: &Volume, reported: &Reported) -> Damage {
    let is_damaged = |chunk: ChunkId, place: &ReplicaPlace| reported.contains(&(chunk, place.node, place.disk));
    let mut damage = Damage::default();
    for chunk in volume.chunks.values() {
        damage.disks.extend(chunk.places().filter(|(id, place)| is_damaged(*id, place)).map(|(_, place)| place.disk));
        if chunk.replicas.iter().any(|place| is_damaged(chunk.id, place)) {
            damage.is_blocking |= volume.lacks_quorum(chunk, |p| is_damaged(chunk.id, p) || state.is_on_dead_disk(p));
        }
    }
    damage
}
