//! Whether the disks can satisfy a change of class or copies.
//!
//! This needs the sizes of copies and examines every chunk concerned, so the leader checks it on a copy of the state
//! before it proposes the change. If the disks fill up later, the change pauses.

use crate::machine::{Change, Chunk, Disk, Frozen, Index, Node, State, Volume, no_space};
use crate::placement::balance_plan::Weights;
use levee_proto::api::{DiskClass, DiskState, FailureDomain, Problem};
use levee_proto::units::show_size;
use levee_proto::{BLOCK_SIZE, CHUNK_SIZE, DiskId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The copies that changes still have to create on one class.
#[derive(Default)]
struct Demand {
    copies: u64,
    bytes: u64,
    /// The part that fits on one node, which holds one copy of each chunk.
    bytes_per_node: u64,
}

impl Frozen {
    /// Refuses a command whose change of class or copies lacks room or failure domains. Other refusals are left to the
    /// command itself. Without `weights.bytes`, every copy counts as at least a whole chunk. The new copies may fill
    /// disks up to `percent`.
    pub fn check_storage_room(self, command: &impl Change, weights: &Weights, percent: u8) -> Result<(), Problem> {
        let mut state = State::of_tables(self.into_tables());
        state.index = Index::of(&state.tables);
        let settings = |volume: &Volume| (volume.class, volume.copies);
        let before = state.tables.volumes.clone();
        if command.validate_at(state.level()).and_then(|()| command.apply(&mut state)).is_err() {
            return Ok(());
        }
        let (mut demands, mut requested) = (BTreeMap::<_, Demand>::new(), BTreeSet::new());
        for id in state.storage_changes() {
            let (volume, old) = (&state.tables.volumes[&id], before.get(&id));
            let demand = demands.entry(volume.class).or_default();
            let earlier = demand.copies;
            volume.chunks.values().for_each(|chunk| state.add_demand(volume, chunk, weights, demand));
            state.add_fragments(volume, demand);
            if demand.copies > earlier && old.map(settings) != Some(settings(volume)) {
                requested.insert(volume.class);
            }
            if old.is_some_and(|old| old.class != volume.class) {
                state.check_domains(volume)?;
            }
        }
        requested.into_iter().try_for_each(|class| state.check_demand(class, &demands[&class], weights, percent))
    }
}

impl State {
    fn add_demand(&self, volume: &Volume, chunk: &Chunk, weights: &Weights, demand: &mut Demand) {
        let present = chunk.replicas.iter().filter(|place| self.has_class_of(volume, place.disk)).count();
        let missing = usize::from(volume.copies).saturating_sub(present) as u64;
        if missing == 0 {
            return;
        }
        let reported = chunk.replicas.iter().filter_map(|place| weights.bytes.get(&place.replica).copied()).max();
        let bytes = reported.unwrap_or_else(|| {
            let mean = chunk.replicas.iter().map(|place| self.mean_copy(place.disk, &weights.around)).max();
            mean.unwrap_or(0).max(if weights.bytes.is_empty() { CHUNK_SIZE } else { 0 })
        });
        demand.copies += missing;
        demand.bytes = demand.bytes.saturating_add(bytes.saturating_mul(missing));
        demand.bytes_per_node = demand.bytes_per_node.saturating_add(bytes);
    }

    /// Packs follow the volume's class, unless the policy names one.
    fn add_fragments(&self, volume: &Volume, demand: &mut Demand) {
        if self.cold_policy(volume).is_some_and(|policy| policy.class.is_some()) {
            return;
        }
        for pack in volume.chunks.values().filter_map(|chunk| chunk.pack.as_deref()) {
            let missing = pack.fragments.iter().filter(|one| !self.has_class_of(volume, one.disk)).count() as u64;
            let bytes = u64::from(pack.fragment_blocks) * BLOCK_SIZE as u64;
            demand.copies += missing;
            demand.bytes = demand.bytes.saturating_add(bytes * missing);
            demand.bytes_per_node = demand.bytes_per_node.saturating_add(bytes * missing.min(1));
        }
    }

    fn target_disks(&self, class: Option<DiskClass>) -> impl Iterator<Item = (DiskId, &Disk)> {
        let is_target = move |disk: &Disk| disk.weight > 0 && class.is_none_or(|class| class == disk.class);
        self.disks().filter(move |(_, disk)| disk.state() == DiskState::InService && is_target(disk))
    }

    fn check_demand(
        &self,
        class: Option<DiskClass>,
        demand: &Demand,
        weights: &Weights,
        percent: u8,
    ) -> Result<(), Problem> {
        let (mut free_by_node, mut slots) = (BTreeMap::<NodeId, u64>::new(), 0_u64);
        for (id, disk) in self.target_disks(class) {
            let used = weights.around.used.get(&id).copied().unwrap_or(0);
            let free = free_by_node.entry(disk.node).or_default();
            *free = free.saturating_add((disk.capacity / 100 * u64::from(percent)).saturating_sub(used));
            slots = slots.saturating_add(self.slot_limit(disk, u64::MAX, false).saturating_sub(disk.placed));
        }
        let free = free_by_node.values().map(|free| demand.bytes_per_node.min(*free)).fold(0, u64::saturating_add);
        let disks = class.map_or("the disks".into(), |class| format!("the {} disks", class.name()));
        if demand.bytes > free {
            return Err(no_space(format!(
                "the new copies, with those of unfinished changes, need {}, and {disks} have room for {} of them \
                 below {percent} % usage: add disks, free space, or raise `levee cluster limits --warn`",
                show_size(demand.bytes),
                show_size(free)
            )));
        }
        if demand.copies > slots {
            return Err(no_space(format!(
                "{} new copies are needed, and {disks} accept {slots} more: add disks, or raise \
                 `levee cluster placement --chunk-overcommit`",
                demand.copies
            )));
        }
        Ok(())
    }

    /// Refuses a class whose disks are in fewer zones or racks than a chunk of the volume spans.
    fn check_domains(&self, volume: &Volume) -> Result<(), Problem> {
        let Some(class) = volume.class else { return Ok(()) };
        let targets: BTreeSet<NodeId> = self.target_disks(volume.class).map(|(_, disk)| disk.node).collect();
        for domain in FailureDomain::ALL {
            let available = self.count_domains(targets.iter().copied(), domain);
            let spans = |chunk: &Chunk| self.count_domains(chunk.replicas.iter().map(|place| place.node), domain);
            let needed = volume.chunks.values().map(spans).max().unwrap_or(0).min(volume.copies.into());
            if needed > available {
                let word = domain.name();
                return Err(no_space(format!(
                    "the copies of volume '{}' span {needed} {word}s, and the {} disks only {available}: add such \
                     disks in other {word}s",
                    volume.name,
                    class.name()
                )));
            }
        }
        Ok(())
    }

    fn count_domains(&self, nodes: impl Iterator<Item = NodeId>, domain: FailureDomain) -> usize {
        domain.count(nodes.collect::<BTreeSet<_>>().into_iter().filter_map(|id| self.node(id)).map(Node::location))
    }
}
