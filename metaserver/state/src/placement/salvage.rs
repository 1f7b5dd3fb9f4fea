//! Bringing a volume back when the remaining copies of its chunks cannot prove that they are complete.
//!
//! A takeover waits while the members that do not respond are on `min_copies` nodes, because these alone may hold an
//! acknowledged write. Salvaging removes dead members from such a chunk until an ordinary takeover can decide it, and
//! an ordinary repair then replaces the rest. A chunk without any remaining copy is dropped.
//!
//! Only the gateway can know of damage within a copy, so the volume also records the operator's consent to that. It is
//! handed to gateways up to and including the first one that serves a user.
//!
//! Invariants:
//! - A chunk keeps at least `min_copies` members, dead ones if necessary: gateways refuse a smaller set.
//! - The dead members that stay are on fewer than `min_copies` nodes. If they return, they cannot serve the chunk
//!   without a survivor. Those that left are deleted if they return.
//! - No copy is given up on a disk that is merely unreachable.

use crate::machine::{AcceptedDamage, Change, Chunk, Decider, OnVolume, SALVAGE, State, Volume, conflict, invalid};
use levee_proto::api::{EventKind, Problem, ReplicaPlace, SalvagePlan, SalvageVolume, Severity, VolumeInfo};
use levee_proto::units::counted;
use levee_proto::{DiskId, NodeId, VolumeId};
use std::collections::BTreeSet;

/// The most disks that a request names.
const MAX_DISKS: usize = 10_000;

impl Change for OnVolume<SalvageVolume> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = SALVAGE;

    fn validate(&self) -> Result<(), Problem> {
        match self.request.disks.len() {
            0..=MAX_DISKS => Ok(()),
            count => Err(invalid(format!("{count} disks were named: at most {MAX_DISKS} are allowed"))),
        }
    }

    fn weight(&self) -> usize {
        self.request.disks.len() * 6
    }

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let OnVolume { name, request } = self;
        let id = state.user_volume_id(name)?;
        let plan = state.salvage_plan(name)?;
        if plan.disks != request.disks {
            return Err(conflict(format!(
                "volume '{name}' would lose its copies on other disks than those confirmed: review the loss again"
            )));
        }
        for volume in state.with_deleted_ancestors(id) {
            state.salvage(volume);
        }
        let text = format!(
            "was salvaged from its remaining copies: {} may lack writes, {} lost; damaged copies are used as they are",
            counted(plan.stale_chunks, "chunk", "chunks"),
            counted(plan.lost_chunks, "chunk is", "chunks are")
        );
        state.note(EventKind::Volume, Severity::Warning, name, text);
        state.volume_info(id)
    }
}

impl State {
    /// What salvaging the volume would give up, or why it is refused.
    pub fn salvage_plan(&self, name: &str) -> Result<SalvagePlan, Problem> {
        let id = self.user_volume_id(name)?;
        self.check_detached(id, "salvaged")?;
        self.tables.volumes[&id].check_unprotected("salvaged")?;
        self.check_recovered(id)?;
        let (mut plan, mut disks) = (SalvagePlan::default(), BTreeSet::new());
        for volume in self.with_deleted_ancestors(id).iter().map(|id| &self.tables.volumes[id]) {
            for chunk in volume.chunks.values() {
                let dead = self.dead_members(chunk);
                dead.iter().try_for_each(|place| self.check_given_up(name, place.disk))?;
                if !is_blocked(volume, chunk, &dead) {
                    continue;
                }
                if chunk.config.next().is_none() {
                    return Err(conflict(format!("chunk {} has used up its config numbers", chunk.id)));
                }
                disks.extend(dead.iter().map(|place| place.disk));
                let is_lost = dead.len() == chunk.replicas.len();
                plan.lost_chunks += u64::from(is_lost);
                plan.stale_chunks += u64::from(!is_lost);
            }
        }
        Ok(SalvagePlan { disks: disks.into_iter().collect(), ..plan })
    }

    /// Deleted ancestors have no name by which they could be salvaged themselves.
    fn with_deleted_ancestors(&self, id: VolumeId) -> Vec<VolumeId> {
        let volumes = &self.tables.volumes;
        let line = std::iter::successors(Some(id), |id| Some(volumes.get(id)?.parent?.volume));
        line.filter(|other| *other == id || volumes.get(other).is_some_and(|v| v.history().deleted)).collect()
    }

    fn dead_members(&self, chunk: &Chunk) -> Vec<ReplicaPlace> {
        let is_dead = |place: &&ReplicaPlace| self.disk(place.disk).is_some_and(|disk| disk.death.is_some());
        chunk.replicas.iter().filter(is_dead).copied().collect()
    }

    fn check_given_up(&self, name: &str, id: DiskId) -> Result<(), Problem> {
        match self.disk(id).filter(|disk| disk.death.as_ref().is_some_and(|death| death.by == Decider::Silence)) {
            None => Ok(()),
            Some(disk) => Err(conflict(format!(
                "volume '{name}' has copies on disk {id}, which is only unreachable: start node '{}', or, if the disk \
                 is lost for good, run `levee disk fail {id}`",
                self.node_name(disk.node)
            ))),
        }
    }

    fn salvage(&mut self, id: VolumeId) {
        // A gateway that repairs the volume has the old replica sets.
        self.drop_attachment(id);
        let volume = &self.tables.volumes[&id];
        let with_dead = volume.chunks.iter().map(|(index, chunk)| (*index, chunk, self.dead_members(chunk)));
        let blocked = with_dead.filter(|(_, chunk, dead)| is_blocked(volume, chunk, dead));
        let blocked: Vec<_> = blocked.map(|(index, _, dead)| (index, dead)).collect();
        let Some(volume) = self.tables.volumes.get_mut(&id) else { return };
        volume.salvage = Some(AcceptedDamage { epoch: volume.epoch, is_used: false });
        let mut gone = Vec::new();
        for (index, dead) in blocked {
            let Some(chunk) = volume.chunks.get_mut(&index) else { continue };
            let survivors = chunk.replicas.len() - dead.len();
            let staying = if survivors == 0 { 0 } else { usize::from(volume.min_copies).saturating_sub(survivors) };
            let leaving = &dead[staying..];
            gone.extend(leaving.iter().map(|place| (chunk.id, *place)));
            chunk.replicas.retain(|place| !leaving.contains(place));
            chunk.config = chunk.config.next().unwrap_or(chunk.config);
            if survivors == 0 {
                volume.chunks.remove(&index);
            }
        }
        self.delete_replicas(gone);
    }
}

/// Whether the dead members alone may hold an acknowledged write.
fn is_blocked(volume: &Volume, chunk: &Chunk, dead: &[ReplicaPlace]) -> bool {
    let nodes: BTreeSet<NodeId> = dead.iter().map(|place| place.node).collect();
    nodes.len() >= usize::from(volume.min_copies) || dead.len() == chunk.replicas.len()
}
