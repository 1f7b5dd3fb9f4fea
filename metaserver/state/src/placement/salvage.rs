//! Bringing a volume back when the remaining copies of its chunks cannot prove that they are complete.
//!
//! The command drops chunks without any remaining copy, and attaches the volume for repair. That gateway gets the
//! operator's consent: it merges the remaining copies (`gateway/takeover/salvage.rs`) and replaces the dead ones.
//!
//! Invariants:
//! - Only disks of the confirmed plan are given up.
//! - The consent lives no longer than that attachment, so no user's gateway ever has it.
//! - No member leaves a set here. If a salvage fails, chunks that it has not merged wait for a quorum as before.

use crate::machine::{
    Change, SALVAGE, SalvageState, State, conflict, fragment_places, invalid, not_found, validate_reason,
};
use levee_proto::api::{AttachmentId, EventKind, Problem, SalvageStatus, SalvageVolume, Severity, VolumeInfo};
use levee_proto::units::counted;
use levee_proto::{DiskId, NodeId, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The most disks, and the most volumes, that a request names.
const MAX_NAMED: usize = 10_000;

/// Begins a salvage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Salvage {
    pub name: String,
    pub request: SalvageVolume,
    /// Ancestors that are blocked by damage, as their nodes report.
    pub damaged: BTreeSet<VolumeId>,
    /// The nodes that may run the gateways.
    pub alive: BTreeSet<NodeId>,
}

impl Change for Salvage {
    type Answer = VolumeInfo;
    const LEVEL: u32 = SALVAGE;

    fn validate(&self) -> Result<(), Problem> {
        match self.request.disks.len().max(self.request.volumes.len()) {
            0..=MAX_NAMED => Ok(()),
            count => Err(invalid(format!("{count} disks or volumes were named: at most {MAX_NAMED} are allowed"))),
        }
    }

    fn weight(&self) -> usize {
        let names: usize = self.request.volumes.iter().map(|name| name.len() + 3).sum();
        names + (self.request.disks.len() + self.damaged.len() + self.alive.len()) * 6
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let Salvage { name, request, damaged, alive } = self;
        let id = state.user_volume_id(name)?;
        let plan = state.salvage_plan(name, damaged)?;
        if (&plan.disks, &plan.volumes) != (&request.disks, &request.volumes) {
            return Err(conflict(format!(
                "salvaging volume '{name}' would affect other disks or volumes than those confirmed: review the loss \
                 again"
            )));
        }
        let gateway = |id: VolumeId| {
            // A gateway can read all of a volume, so it is preferably a node that stores some of it anyway.
            let node = state.repairer(&(alive & &state.holders(id))).or_else(|| state.repairer(alive));
            Ok((id, node.ok_or_else(|| conflict(format!("no node is up that could salvage volume '{name}'")))?))
        };
        let salvaged = state.salvaged_with(name, damaged)?;
        let gateways = salvaged.into_iter().map(gateway).collect::<Result<Vec<_>, Problem>>()?;
        state.forget_ended_salvages(id);
        for (volume, node) in gateways {
            state.begin_salvage(volume, node, &plan.disks);
            state.suspend_replication(Some(volume), "a volume was salvaged");
        }
        let text = format!(
            "may change, as volume {name} is being salvaged: {} may lack writes, {} lost; damaged copies are merged",
            counted(plan.stale_chunks, "chunk", "chunks"),
            counted(plan.lost_chunks, "chunk is", "chunks are")
        );
        for volume in &plan.volumes {
            state.note(EventKind::Volume, Severity::Warning, volume, text.clone());
        }
        state.volume_info(id)
    }
}

/// Ends the consent. The attachment goes on as an ordinary repair, unless the salvage has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndSalvage {
    pub of: AttachmentId,
    /// Why it has failed.
    pub blocker: Option<String>,
}

impl Change for EndSalvage {
    type Answer = ();
    const LEVEL: u32 = SALVAGE;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        self.blocker.as_deref().map_or(Ok(()), validate_reason)
    }

    fn weight(&self) -> usize {
        self.blocker.as_ref().map_or(0, String::len)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let is_current = state.node_of(self.of).is_some();
        if is_current && state.end_salvage(self.of.volume, self.blocker.as_deref()) && self.blocker.is_some() {
            state.drop_attachment(self.of.volume);
        }
        Ok(())
    }
}

impl State {
    /// The state of the volume's most recent salvage, including that of its deleted ancestors.
    pub fn salvage_status(&self, name: &str) -> Result<SalvageStatus, Problem> {
        let line = self.with_deleted_ancestors(self.user_volume_id(name)?);
        let states: Vec<_> = line.iter().filter_map(|id| self.tables.volumes[id].salvage.as_deref()).collect();
        if states.is_empty() {
            return Err(not_found(format!("volume '{name}' has not been salvaged")));
        }
        let running = states.iter().any(|state| matches!(state, SalvageState::Running(_)));
        let blocker = states.iter().find_map(|state| match state {
            SalvageState::Failed(why) if !running => Some(why.clone()),
            _ => None,
        });
        Ok(SalvageStatus { running, blocker })
    }

    /// Returns whether one was running.
    pub(crate) fn end_salvage(&mut self, id: VolumeId, blocker: Option<&str>) -> bool {
        if self.volume(id).is_none_or(|volume| volume.salvage_consent().is_none()) {
            return false;
        }
        let Some(name) = self.volume(id).map(|volume| volume.name.clone()) else { return false };
        let (outcome, severity, text) = match blocker {
            None => (SalvageState::Succeeded, Severity::Warning, "was salvaged from its remaining copies".into()),
            Some(why) => (SalvageState::Failed(why.into()), Severity::Error, format!("was not salvaged: {why}")),
        };
        self.update_volume(id, |volume| volume.salvage = Some(Box::new(outcome)));
        self.note(EventKind::Volume, severity, &name, text);
        true
    }

    fn with_deleted_ancestors(&self, id: VolumeId) -> Vec<VolumeId> {
        let line = self.with_ancestors(id).filter(|(other, volume)| *other == id || volume.history().deleted);
        line.map(|(id, _)| id).collect()
    }

    fn forget_ended_salvages(&mut self, id: VolumeId) {
        for id in self.with_deleted_ancestors(id) {
            self.update_volume(id, |volume| volume.salvage.take_if(|it| !matches!(**it, SalvageState::Running(_))));
        }
    }

    fn begin_salvage(&mut self, id: VolumeId, node: NodeId, given_up: &[DiskId]) {
        // A salvage that is running is superseded; it has not failed.
        self.update_volume(id, |volume| volume.salvage = None);
        let Some(mut chunks) = self.tables.volumes.chunks_mut(id).map(std::mem::take) else { return };
        let (copies, mut gone) = (usize::from(self.tables.volumes[&id].copies), Vec::new());
        chunks.retain(|_, chunk| {
            if let Some(pack) = chunk.pack.take_if(|pack| self.is_pack_lost(pack)) {
                gone.extend(fragment_places(&pack));
            }
            let has_dead_member = chunk.replicas.iter().any(|place| given_up.contains(&place.disk));
            self.reinstate_retired(chunk, has_dead_member && chunk.replicas.len() <= copies);
            if !chunk.replicas.iter().all(|place| given_up.contains(&place.disk)) {
                return true;
            }
            gone.extend(chunk.replicas.iter().map(|place| (chunk.id, *place)));
            let Some(pack) = chunk.pack.take() else { return false };
            *chunk = self.new_successor(id, *pack);
            chunk.replicas.iter().for_each(|place| self.forget_earlier_deletes(place.disk, chunk.id));
            self.count_placed(chunk.replicas.iter().map(|place| (chunk.id, *place)));
            true
        });
        let has_surplus = self.records_quorums() && chunks.values().any(|chunk| chunk.replicas.len() > copies + 1);
        self.update_volume(id, |volume| volume.chunks = chunks);
        if has_surplus {
            self.begin_storage_change(id);
        }
        self.delete_replicas(gone);
        self.set_attachment(id, node, true);
        self.update_volume(id, |volume| volume.salvage = Some(Box::new(SalvageState::Running(given_up.to_vec()))));
    }
}
