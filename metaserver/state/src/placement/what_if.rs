//! What would become of copies if disks were emptied or lost, found out on a copy of the state.

use crate::machine::{Chunk, Decider, Decision, Disk, FreeSpace, Frozen, State, Volume, no_disk};
use crate::placement::choose_disks::{Room, Scope, Taken};
use crate::placement::packs::taken_by;
use crate::placement::spread::Spread;
use levee_proto::api::PackInfo;
use levee_proto::api::{DiskClass, DiskForecast, Forecast, Load, Problem, ReplicaPlace, WhatIf};
use levee_proto::{CHUNK_SIZE, DiskId, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// What is known beside the state.
pub struct Surroundings {
    /// Nodes that are up.
    pub alive: BTreeSet<NodeId>,
    /// Disks that take nothing more.
    pub full: BTreeSet<DiskId>,
    /// Bytes in use, by disk.
    pub used: BTreeMap<DiskId, u64>,
}

#[derive(Default)]
struct Count {
    copies: u64,
    homeless: u64,
    unwritable: u64,
    crowded: u64,
    /// Bytes that come to each disk.
    gains: BTreeMap<DiskId, u64>,
}

impl Frozen {
    /// Slow where there are many chunks: it looks at all of them.
    pub fn what_if(self, what: &WhatIf, around: &Surroundings) -> Result<Forecast, Problem> {
        let mut state = State::of_tables(self.into_tables());
        let leaving = state.named_disks(what)?;
        // What daemons say need not fit to each other.
        let used = leaving.iter().filter_map(|id| around.used.get(id));
        let bytes = used.fold(0, |sum: u64, used| sum.saturating_add(*used));
        for id in &leaving {
            if let Some(disk) = state.tables.disks.get_mut(id) {
                disk.drain.get_or_insert(Decision { by: Decider::Operator, reason: None });
            }
        }
        let count = state.place_elsewhere(&leaving, around);
        Ok(state.forecast(&leaving, bytes, count, around))
    }
}

impl State {
    fn named_disks(&self, what: &WhatIf) -> Result<BTreeSet<DiskId>, Problem> {
        let mut disks = BTreeSet::new();
        for name in &what.nodes {
            let node = self.tables.nodes.iter().find(|(_, node)| node.name == *name).map(|(id, _)| *id);
            disks.extend(self.disks_of(node.map_or_else(|| self.node_id(name), Ok)?));
        }
        for id in &what.disks {
            self.tables.disks.get(id).ok_or_else(|| no_disk(*id))?;
            disks.insert(*id);
        }
        Ok(disks)
    }

    fn place_elsewhere(&self, leaving: &BTreeSet<DiskId>, around: &Surroundings) -> Count {
        let mut count = Count::default();
        let mut rooms: BTreeMap<Option<DiskClass>, Room<'_>> = BTreeMap::new();
        let spread = Spread::of(self);
        let space = self.space_for(leaving, around);
        for volume in self.tables.volumes.values() {
            let class = volume.class;
            let scope = Scope { alive: &around.alive, full: &around.full, space: Some(&space), class, reserve: true };
            for chunk in volume.chunks.values().filter(|c| c.replicas.iter().any(|r| leaving.contains(&r.disk))) {
                let room = rooms.entry(class).or_insert_with(|| Room::of(self, scope));
                self.place_chunk(volume, chunk, leaving, around, room, &spread, &mut count);
            }
            let class = self.cold_class(volume).or(class);
            let is_affected = |pack: &&PackInfo| pack.fragments.iter().any(|fragment| leaving.contains(&fragment.disk));
            for pack in volume.chunks.values().filter_map(|chunk| chunk.pack.as_deref()).filter(is_affected) {
                let room = rooms.entry(class).or_insert_with(|| Room::of(self, Scope { class, ..scope }));
                self.place_fragments(volume, pack, leaving, room, &mut count);
            }
        }
        count
    }

    /// How many copies each disk could hold, if the new ones are of the mean size of those that leave.
    fn space_for(&self, leaving: &BTreeSet<DiskId>, around: &Surroundings) -> FreeSpace {
        let mean = |id: &DiskId| if around.used.contains_key(id) { self.mean_copy(*id, around) } else { CHUNK_SIZE };
        let size = leaving.iter().map(mean).max().unwrap_or(CHUNK_SIZE).max(1);
        let percent = u64::from(self.limits().full_percent.unwrap_or(100));
        let limit = |id: &DiskId, disk: &Disk| {
            let free = (disk.capacity / 100 * percent).checked_sub(*around.used.get(id)?)?;
            Some(disk.placed + free / size)
        };
        let limits = self.tables.disks.iter().map(|(id, disk)| (*id, limit(id, disk).unwrap_or(0))).collect();
        FreeSpace { limits, filling: BTreeSet::new() }
    }

    #[allow(clippy::too_many_arguments, reason = "one loop's body")]
    fn place_chunk(
        &self,
        volume: &Volume,
        chunk: &Chunk,
        leaving: &BTreeSet<DiskId>,
        around: &Surroundings,
        room: &mut Room<'_>,
        spread: &Spread<'_>,
        count: &mut Count,
    ) {
        let (gone, stay): (Vec<&ReplicaPlace>, Vec<&ReplicaPlace>) =
            chunk.replicas.iter().partition(|r| leaving.contains(&r.disk));
        let mut taken = Taken {
            nodes: stay.iter().map(|r| r.node).collect(),
            last_resort: BTreeSet::new(),
            disks: chunk.replicas.iter().map(|r| r.disk).collect(),
            chunk: chunk.id,
        };
        let mut places: Vec<ReplicaPlace> = stay.into_iter().copied().collect();
        for replica in gone {
            count.copies += 1;
            let Some((node, disk)) = room.pick(&taken) else {
                count.homeless += 1;
                continue;
            };
            room.take_place(node, disk, taken.chunk);
            taken.nodes.insert(node);
            taken.disks.insert(disk);
            places.push(ReplicaPlace { node, disk, ..*replica });
            let gain = count.gains.entry(disk).or_default();
            *gain = gain.saturating_add(self.mean_copy(replica.disk, around));
        }
        count.unwritable += u64::from(places.len() < usize::from(self.fewest_members(volume)));
        count.crowded +=
            u64::from(places.iter().any(|place| spread.better_nodes(&places, place, volume.class).next().is_some()));
    }

    fn place_fragments(
        &self,
        volume: &Volume,
        pack: &PackInfo,
        leaving: &BTreeSet<DiskId>,
        room: &mut Room<'_>,
        count: &mut Count,
    ) {
        let (gone, stay): (Vec<_>, Vec<_>) = pack.fragments.iter().partition(|one| leaving.contains(&one.disk));
        let mut taken = taken_by(pack.id, &stay);
        taken.disks.extend(gone.iter().map(|fragment| fragment.disk));
        let limit = self.pack_limit(pack.code, volume.copies, volume.class);
        for old in gone {
            count.copies += 1;
            let is_allowed = |(node, _): &(_, _)| limit.allows(Some(old.node), *node, &taken.nodes);
            let Some((node, disk)) = room.pick_fragment(&taken, &limit, Some(old.node)).filter(is_allowed) else {
                count.homeless += 1;
                continue;
            };
            room.take_place(node, disk, taken.chunk);
            taken.nodes.insert(node);
            let gain = count.gains.entry(disk).or_default();
            *gain = gain.saturating_add(u64::from(pack.fragment_blocks) * levee_proto::BLOCK_SIZE as u64);
        }
    }

    /// Bytes of a copy on the disk, as if all of them were of one size.
    pub(crate) fn mean_copy(&self, disk: DiskId, around: &Surroundings) -> u64 {
        let copies = self.tables.disks.get(&disk).map_or(1, |d| d.live().max(1));
        around.used.get(&disk).copied().unwrap_or(0) / copies
    }

    fn forecast(&self, leaving: &BTreeSet<DiskId>, bytes: u64, count: Count, around: &Surroundings) -> Forecast {
        let touched = self.tables.disks.iter().filter(|(id, _)| leaving.contains(id) || count.gains.contains_key(id));
        let disk = |(id, disk): (&DiskId, &Disk)| {
            let before = around.used.get(id).copied().unwrap_or(0);
            let gain = count.gains.get(id).copied().unwrap_or(0);
            let after = if leaving.contains(id) { 0 } else { before.saturating_add(gain) };
            let (node, capacity, state) = (disk.node, disk.capacity, disk.state());
            let (load_before, load_after) = (Load::default(), Load::default());
            DiskForecast { disk: *id, node, state, capacity, before, after, load_before, load_after }
        };
        let Count { copies, homeless, unwritable, crowded, .. } = count;
        let verdict = match (homeless, unwritable, crowded) {
            (0, 0, 0) => format!("all {copies} copies can be moved"),
            (0, 0, _) => {
                format!("all {copies} copies can be moved, {crowded} chunks with copies closer together than necessary")
            }
            (_, 0, _) => format!("{homeless} of {copies} copies cannot be moved: add disks or nodes first"),
            _ => format!("{unwritable} chunks would become unwritable: add disks or nodes first"),
        };
        let disks = touched.map(disk).collect();
        Forecast { copies, bytes, homeless, unwritable, crowded, seconds: None, disks, verdict }
    }
}
