//! What a [salvage](super::salvage) would give up, which volumes it would change, and when it is refused.

use crate::machine::{Chunk, Decider, Operation, State, Volume, conflict};
use levee_proto::api::{DiskState, PackInfo, Problem, ReplicaPlace, SalvagePlan};
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::BTreeSet;

impl State {
    /// `damaged`: ancestors that are blocked by damage, which only their nodes know of.
    pub fn salvage_plan(&self, name: &str, damaged: &BTreeSet<VolumeId>) -> Result<SalvagePlan, Problem> {
        let salvaged = self.salvaged_with(name, damaged)?;
        let volumes = self.affected_volumes(name, &salvaged)?;
        let (mut plan, mut disks) = (SalvagePlan::default(), BTreeSet::new());
        for id in salvaged {
            self.check_recovered(id)?;
            let volume = &self.tables.volumes[&id];
            let mut needs_replacements = false;
            for chunk in volume.chunks.values() {
                let dead: Vec<_> = chunk.replicas.iter().filter(|place| self.is_on_dead_disk(place)).collect();
                dead.iter().try_for_each(|place| self.check_given_up(name, place.disk))?;
                disks.extend(dead.iter().map(|place| place.disk));
                let survivors = chunk.replicas.len() - dead.len() + self.salvageable(chunk).len();
                let is_stale = survivors > 0 && volume.lacks_quorum(chunk, |place| self.is_on_dead_disk(place));
                let has_pack = chunk.pack.as_deref().map(|pack| !self.is_pack_lost(pack));
                if has_pack == Some(false) {
                    let mut fragments = chunk.places().map(|(_, place)| place).filter(|p| self.is_on_dead_disk(p));
                    fragments.try_for_each(|place| {
                        disks.insert(place.disk);
                        self.check_given_up(name, place.disk)
                    })?;
                }
                // A pack outlives its successor, and lacks only what was written since.
                let is_lost = has_pack.map_or(survivors == 0, |has_pack| !has_pack);
                plan.lost_chunks += u64::from(is_lost);
                plan.stale_chunks += u64::from(!is_lost && (is_stale || survivors == 0));
                needs_replacements |= (survivors == 0 && !is_lost)
                    || is_stale
                    || (1..usize::from(self.fewest_members(volume))).contains(&survivors);
            }
            if needs_replacements {
                let can_be_alone = self.fewest_members(volume) < volume.min_copies;
                self.check_enough_nodes(name, if can_be_alone { 1 } else { volume.copies })?;
            }
        }
        Ok(SalvagePlan { disks: disks.into_iter().collect(), volumes, ..plan })
    }

    /// The volume and its blocked, deleted ancestors, which have no name by which they could be salvaged themselves.
    pub fn salvaged_with(&self, name: &str, damaged: &BTreeSet<VolumeId>) -> Result<Vec<VolumeId>, Problem> {
        let id = self.user_volume_id(name)?;
        let mut salvaged = vec![id];
        for (id, ancestor) in self.with_ancestors(id).skip(1) {
            if !damaged.contains(&id) && !self.has_lost_quorum(ancestor) {
                continue;
            }
            if !ancestor.history().deleted {
                let other = ancestor.trashed.as_ref().map_or(&ancestor.name, |trashed| &trashed.name);
                let undelete = if ancestor.trashed.is_some() { "undelete it and " } else { "" };
                return Err(conflict(format!(
                    "volume '{name}' reads from its ancestor '{other}', which is blocked: {undelete}run \
                     `levee volume salvage {other}` first"
                )));
            }
            salvaged.push(id);
        }
        Ok(salvaged)
    }

    /// Whether copies on dead disks alone may hold an acknowledged write of the volume.
    pub fn has_lost_quorum(&self, volume: &Volume) -> bool {
        volume.chunks.values().any(|chunk| {
            volume.lacks_quorum(chunk, |place| self.is_on_dead_disk(place))
                || chunk.pack.as_ref().is_some_and(|pack| self.is_pack_lost(pack))
        })
    }

    /// Whether too few of its fragments are on live disks to read it.
    pub fn is_pack_lost(&self, pack: &PackInfo) -> bool {
        let live = pack.fragments.iter().filter(|fragment| !self.is_on_dead_disk(&fragment.place()));
        live.count() < usize::from(pack.code.data)
    }

    pub fn is_on_dead_disk(&self, place: &ReplicaPlace) -> bool {
        self.disk(place.disk).is_some_and(|disk| disk.death.is_some())
    }

    /// The names of the volumes that read from any of `salvaged`. None may be in use or protected.
    fn affected_volumes(&self, name: &str, salvaged: &[VolumeId]) -> Result<Vec<String>, Problem> {
        let mut names = Vec::new();
        for (id, volume) in self.tables.volumes.iter() {
            let is_internal = volume.is_hidden() && volume.trashed.is_none();
            if is_internal || !self.with_ancestors(*id).any(|(ancestor, _)| salvaged.contains(&ancestor)) {
                continue;
            }
            self.admit(*id, Operation::Salvage).map_err(|problem| match volume.name == name {
                true => problem,
                false => {
                    conflict(format!("salvaging '{name}' would also change '{}'; {}", volume.name, problem.detail))
                }
            })?;
            let in_trash = volume.trashed.as_ref().map(|trashed| format!("{} (in the trash)", trashed.name));
            names.push(in_trash.unwrap_or_else(|| volume.name.clone()));
        }
        names.sort();
        Ok(names)
    }

    fn check_given_up(&self, name: &str, id: DiskId) -> Result<(), Problem> {
        match self.disk(id).filter(|disk| disk.death.as_ref().is_some_and(|death| death.by == Decider::Silence)) {
            None => Ok(()),
            Some(disk) => Err(self.only_unreachable(name, id, disk.node)),
        }
    }

    /// The refusal to salvage a volume that has copies on a disk which may return.
    pub fn only_unreachable(&self, name: &str, disk: DiskId, node: NodeId) -> Problem {
        conflict(format!(
            "volume '{name}' has copies on disk {disk}, which is only unreachable: start node '{}', or, if the disk is \
             lost for good, run `levee disk fail {disk}`",
            self.node_name(node)
        ))
    }

    fn check_enough_nodes(&self, name: &str, copies: u8) -> Result<(), Problem> {
        let in_service = self.disks().filter(|(_, disk)| disk.state() == DiskState::InService);
        let nodes = in_service.map(|(_, disk)| disk.node).collect::<BTreeSet<_>>().len();
        if nodes >= usize::from(copies) {
            return Ok(());
        }
        Err(conflict(format!(
            "volume '{name}' needs {copies} nodes with disks in service to replace its lost copies, and the cluster \
             has {nodes}: add nodes first"
        )))
    }
}

impl Volume {
    /// Whether the chunk's unusable copies alone may hold an acknowledged write, so that a takeover waits for them.
    pub fn lacks_quorum(&self, chunk: &Chunk, is_unusable: impl Fn(&ReplicaPlace) -> bool) -> bool {
        let unusable = chunk.replicas.iter().copied().filter(|place| is_unusable(place));
        self.quorum_of(chunk).is_met_by(unusable) || chunk.replicas.iter().all(is_unusable)
    }
}
