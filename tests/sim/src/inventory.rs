//! What a daemon reports of what its disks hold.

use crate::ballast::BALLAST;
use crate::process::{Process, SimShard};
use crate::world::{FILLER, World};
use levee_core::control::{Holdings, Outcome};
use levee_core::mutant;
use levee_core::store::LargestIds;
use levee_meta_state::OnNode;
use levee_proto::api::Seen;
use std::collections::BTreeMap;

/// What disks are filled with belongs to nobody.
fn is_real(shard: &SimShard) -> bool {
    !shard.all_replicas().iter().any(|r| r.volume == FILLER)
}

impl Process {
    /// What shows whether the meta servers know all that was given out.
    pub(crate) fn seen(&self, opened: &[BTreeMap<u16, SimShard>]) -> Seen {
        let shards = opened.iter().flat_map(BTreeMap::values).filter(|shard| is_real(shard));
        let largest = shards.map(|shard| shard.largest_ids()).fold(LargestIds::default(), LargestIds::with);
        let LargestIds { volume, chunk, replica } = largest;
        Seen { volume, chunk, replica, ..Seen::default() }
    }

    /// Reports what the disks hold.
    pub(crate) async fn report_inventory(&self, world: &World, generation: u64) -> Outcome {
        let held = if mutant!("nothing is told of what disks hold") { Holdings::default() } else { self.holdings() };
        for request in held.reports(self.incarnation, generation) {
            if world.meta().ask(self, OnNode { node: self.node, request }).await.is_err() {
                return Outcome::Failed;
            }
        }
        Outcome::Done
    }

    fn holdings(&self) -> Holdings {
        let mut held = Holdings::default();
        for ((disk, _), shard) in &*self.shards.borrow() {
            held.add_volumes(*disk, shard);
            held.add_replicas(
                *disk,
                shard,
                shard.all_replicas().iter().filter(|r| ![FILLER, BALLAST].contains(&r.volume)),
            );
        }
        held
    }
}
