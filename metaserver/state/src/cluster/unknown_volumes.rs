//! Volumes that were created in the lost part of the state: see [`crate::cluster::generations`].
//!
//! No gateway can open such a volume, so the reports of its disks stay true. They are kept until an operator frees the
//! volume, or adopts it: it is created with its old id, and [`crate::cluster::found_chunks`] judges its chunks.
//!
//! Invariants:
//! - Neither command touches a replica or a chunk that the state knows.
//! - An adoption deletes no replica. Those that do not return are listed again once the volume is purged, and so are
//!   the leftovers of a known volume's moves in the lost part.

use crate::limits::{MAX_COPIES, MAX_UNKNOWN_REPLICAS, MAX_UNKNOWN_VOLUMES};
use crate::machine::{
    Answer, Change, FoundVolume, State, Thing, UNKNOWN_VOLUMES, Volume, conflict, invalid, not_found,
    validate_full_name,
};
use levee_proto::api::*;
use levee_proto::units::{counted, show_size};
use levee_proto::{ChunkId, Epoch, Fence, Geometry, NodeId, Version, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Makes an unknown volume an ordinary one. It is held if any of its chunks is in doubt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptUnknown {
    pub id: VolumeId,
    pub request: AdoptVolume,
}

impl Change for AdoptUnknown {
    type Answer = VolumeInfo;
    const LEVEL: u32 = UNKNOWN_VOLUMES;

    fn validate(&self) -> Result<(), Problem> {
        validate_full_name("volume", &self.request.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let (id, name) = (self.id, &self.request.name);
        let found = state.checked_reports(id)?;
        let volume = state.volume_to_adopt(&state.describe_unknown(id, &found), &self.request)?;
        state.insert_volume(id, volume);
        let text = format!("was adopted from the copies of the unknown volume {id}");
        state.note(EventKind::Volume, Severity::Warning, name, text);
        state.adopt_versions(id, &found);
        state.adopt_chunks(id, &found);
        state.begin_doubt(id, 0);
        state.volume_info(id)
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        vec![(ThingKind::Volume, self.request.name.clone(), ChangeKind::Created)]
    }
}

/// Deletes the reported copies of an unknown volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreeUnknown {
    pub id: VolumeId,
}

impl Change for FreeUnknown {
    type Answer = ();
    const LEVEL: u32 = UNKNOWN_VOLUMES;
    const OF_CLUSTER: bool = true;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let found = state.checked_reports(self.id)?;
        let places: Vec<_> = state.located(&found).map(|(held, place)| (held.chunk, place)).collect();
        let recovery = &mut state.tables.recovery;
        for replica in recovery.found_volumes.remove(&self.id).unwrap_or_default().replicas.keys() {
            recovery.unknown.remove(replica);
        }
        state.count_placed(places.iter().copied());
        state.delete_replicas(places);
        state.tell(EventKind::Cluster, "cluster", format!("the unknown volume {} was freed", self.id));
        Ok(())
    }
}

impl State {
    /// Disks keep the fences of deleted volumes too, so only volumes that the first round has found are considered.
    pub(super) fn note_unknown_versions(&mut self, report: &Inventory) {
        if !self.is_recovering() {
            return;
        }
        let volumes = &mut self.tables.recovery.found_volumes;
        for fence in &report.fences {
            if let Some(found) = volumes.get_mut(&fence.volume) {
                found.fence = found.fence.into_iter().chain([*fence]).max_by_key(|f| Fence::new(f.era, f.epoch));
            }
        }
        for history in &report.histories {
            if let Some(found) = volumes.get_mut(&history.volume) {
                found.history.get_or_insert_with(|| history.clone()).merge(history);
            }
        }
    }

    /// Notes replicas and fragments on known disks, if the state lacks their volume, or knows their chunk without them.
    pub(super) fn note_unknown_replicas(&mut self, id: VolumeId, reported: &[HeldReplica]) {
        if self.level() < UNKNOWN_VOLUMES || !(1..=self.tables.last.volume).contains(&id.0) {
            return;
        }
        let is_known = self.volume(id).is_some();
        let places = self.volume(id).into_iter().flat_map(Volume::places);
        let members: BTreeSet<_> = places.map(|(_, place)| place.replica).collect();
        // Leftovers only take space, so they leave room for volumes that can be adopted.
        let (recovery, divisor) = (&mut self.tables.recovery, if is_known { 4 } else { 1 });
        if recovery.found_volumes.len() >= MAX_UNKNOWN_VOLUMES / divisor && !recovery.found_volumes.contains_key(&id) {
            return;
        }
        let mut total: usize = recovery.found_volumes.values().map(|found| found.replicas.len()).sum();
        for held in reported {
            let is_new = recovery.is_of_lost_part(held.chunk);
            // Those that become members are forgotten when all nodes have reported.
            let is_leftover = !is_new && !members.contains(&held.replica);
            if !(if is_known { is_leftover } else { is_new })
                || self.tables.disks[&held.disk].deletes_chunk(held.disk, held.chunk)
            {
                continue;
            }
            let found = recovery.found_volumes.entry(id).or_default();
            if found.replicas.contains_key(&held.replica) {
                continue;
            }
            found.all_reported = false;
            found.is_complete &= !is_known;
            if total < MAX_UNKNOWN_REPLICAS / divisor {
                found.replicas.insert(held.replica, *held);
                total += 1;
            } else {
                found.is_complete = false;
            }
        }
    }

    /// Keeps only those replicas of adopted volumes that have not returned.
    pub(super) fn forget_adopted_replicas(&mut self) {
        self.tables.recovery.found_volumes.retain(|id, found| {
            let Some(volume) = self.tables.volumes.get(id) else { return true };
            for (_, place) in volume.places() {
                found.replicas.remove(&place.replica);
            }
            found.is_complete = false;
            !found.replicas.is_empty()
        });
    }

    /// The volumes that can be adopted or freed, once all nodes have reported.
    pub fn unknown_volume_ids(&self) -> impl Iterator<Item = VolumeId> {
        self.tables.recovery.found_volumes.keys().copied().filter(|id| self.volume(*id).is_none())
    }

    pub fn unknown_volumes(&self) -> Result<UnknownVolumes, Problem> {
        self.check_all_told()?;
        let describe = |id| self.describe_unknown(id, &self.tables.recovery.found_volumes[&id]);
        Ok(UnknownVolumes { volumes: self.unknown_volume_ids().map(describe).collect() })
    }

    /// The replicas whose disks are still part of the cluster.
    fn located(&self, found: &FoundVolume) -> impl Iterator<Item = (HeldReplica, ReplicaPlace)> {
        found.replicas.values().filter_map(|held| {
            Some((*held, ReplicaPlace { replica: held.replica, node: self.disk(held.disk)?.node, disk: held.disk }))
        })
    }

    fn describe_unknown(&self, id: VolumeId, found: &FoundVolume) -> UnknownVolume {
        let (mut nodes, mut indexes) = (BTreeSet::new(), BTreeSet::new());
        let mut sets = BTreeMap::<ChunkId, BTreeSet<NodeId>>::new();
        for (held, place) in self.located(found) {
            nodes.insert(place.node);
            indexes.extend(held.position.map(|position| position.index));
            if FragmentRole::of(held.config).is_none() {
                sets.entry(held.chunk).or_default().insert(place.node);
            }
        }
        let chunks_with = |copies: &u8| sets.values().filter(|set| set.len() == usize::from(*copies)).count();
        let geometry = Geometry::default();
        let groups = indexes.last().map_or(0, |last| u64::from(*last) / u64::from(geometry.group_chunks) + 1);
        let obstacle = match () {
            () if indexes.is_empty() => Some("no disk records the positions of its chunks"),
            () if !found.is_complete => Some("its reports are incomplete until `levee-metad recover` is run again"),
            () => None,
        };
        UnknownVolume {
            id,
            size: groups * geometry.group_size(),
            chunks: sets.len().max(indexes.len()) as u64,
            copies: (1..=MAX_COPIES).filter(|copies| chunks_with(copies) > 0).max_by_key(chunks_with).unwrap_or(1),
            nodes: nodes.into_iter().map(|node| self.node_name(node)).collect(),
            obstacle: obstacle.map(String::from),
        }
    }

    /// The volume's reports, without replicas that are on removed disks or contradict the state.
    fn checked_reports(&self, id: VolumeId) -> Result<FoundVolume, Problem> {
        self.check_all_told()?;
        let none = || not_found(format!("there is no unknown volume with id {id}: see `levee meta unknown-volumes`"));
        let reported =
            self.tables.recovery.found_volumes.get(&id).filter(|_| self.volume(id).is_none()).ok_or_else(none)?;
        let mut found = reported.clone();
        let mut chunks: BTreeSet<ChunkId> = found.replicas.values().map(|held| held.chunk).collect();
        for (chunk, place) in self.tables.volumes.values().flat_map(Volume::places) {
            chunks.remove(&chunk);
            found.replicas.remove(&place.replica);
        }
        for deleted in self.tables.disks.values().flat_map(|disk| &disk.deletes) {
            found.replicas.remove(&deleted.replica);
        }
        let mut seen = BTreeSet::new();
        found.replicas.retain(|replica, held| {
            (1..=self.tables.last.replica).contains(&replica.0)
                && chunks.contains(&held.chunk)
                && self.disk(held.disk).is_some_and(|disk| !disk.deletes_chunk(held.disk, held.chunk))
                && seen.insert((held.disk, held.chunk))
        });
        found.all_reported &= found.replicas.len() == reported.replicas.len();
        Ok(found)
    }

    /// The record of the volume, without chunks. Refuses settings with which its chunks could not return.
    fn volume_to_adopt(&self, unknown: &UnknownVolume, request: &AdoptVolume) -> Result<Volume, Problem> {
        let refusal = |why: &str| format!("the unknown volume {} cannot be adopted: {why}", unknown.id);
        if let Some(why) = &unknown.obstacle {
            return Err(conflict(refusal(why)));
        }
        let (size, copies) = (request.size.unwrap_or(unknown.size), request.copies.unwrap_or(unknown.copies));
        let min_copies = request.min_copies.unwrap_or(levee_proto::api::default_min_copies(copies));
        let creation = CreateVolume::new(request.name.clone(), size, copies, min_copies);
        creation.validate()?;
        let last_group = unknown.size - Geometry::default().group_size();
        if size <= last_group {
            return Err(invalid(refusal(&format!("it has data beyond {}, so it is larger", show_size(last_group)))));
        }
        if !(min_copies..=copies + 1).contains(&unknown.copies) {
            let found = counted(u64::from(unknown.copies), "copy", "copies");
            let why =
                format!("its chunks have {found}, which does not fit copies {copies} and min_copies {min_copies}");
            return Err(invalid(refusal(&why)));
        }
        let volume = self.plan_volume(&creation)?;
        if volume.key.is_some() {
            let why = format!("project '{}' encrypts all new volumes; choose a name in another one", volume.owner());
            return Err(conflict(refusal(&why)));
        }
        Ok(volume)
    }

    /// Restores the head's view, and moves the version and the epoch beyond all that the disks have seen.
    fn adopt_versions(&mut self, id: VolumeId, found: &FoundVolume) {
        if let Some(history) = found.history.as_ref().filter(|history| history.head.version < Version::MAX) {
            self.update_volume(id, |volume| volume.set_view(&history.head));
        }
        let adopted = found.replicas.values().filter_map(|held| Some(held.position?.adopted)).max();
        self.update_volume(id, |volume| volume.epoch = adopted.unwrap_or_default().min(Epoch::MAX));
        self.leap_version(id, found.replicas.values().map(|held| held.version).max());
        found.fence.iter().for_each(|fence| self.raise_fence(fence));
        self.leap_epoch(id);
        // Daemons learn of a volume's era from their intents.
        self.touch_all();
    }

    /// Judges the reports as a recovery does for a volume that it knows.
    fn adopt_chunks(&mut self, id: VolumeId, found: &FoundVolume) {
        for (held, ReplicaPlace { replica, node, disk }) in self.located(found).collect::<Vec<_>>() {
            match FragmentRole::of(held.config) {
                Some(role) => {
                    let (number, class) = (role.number, self.tables.disks[&disk].class);
                    self.note_found_fragment(&held, role, FragmentInfo { number, replica, node, disk, class });
                }
                None => self.note_found(node, &held),
            }
        }
        let recovery = &mut self.tables.recovery;
        recovery.fenced.extend(found.fence.map(|fence| (id, fence.epoch)));
        if found.history.as_ref().is_some_and(|history| history.freed_at >= Version::FIRST) {
            recovery.freed.insert(id);
        }
        let chunks = recovery.found.remove(&id).unwrap_or_default();
        self.restore_chunks(id, chunks, found.all_reported);
        self.restore_found_fragments();
        self.tables.recovery.fenced.clear();
        self.trim_reports();
    }
}
