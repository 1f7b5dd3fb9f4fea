//! Disks in and out of service.
//!
//! Each of three parties can say that a disk is lost: the leader when its node was not heard of for long,
//! its daemon when the disk fails, an operator. The strongest word stands: silence is over when the node
//! is back, a failure and an operator's decision last until an operator says otherwise. Draining is the
//! operator's alone.
//!
//! [`Index::evacuate`](crate::machine::Index) lists the disks that gateways should move replicas away from; it is part
//! of every node's intent.

use crate::machine::{
    Answer, Change, Decider, Decision, Disk, State, Thing, invalid, leaving, no_disk, note, one_changed,
    validate_reason,
};
use levee_proto::DiskId;
use levee_proto::api::{DiskInfo, DiskState, EventKind, FULL_WEIGHT, MAX_WEIGHT, Problem, Severity, ThingKind};
use serde::{Deserialize, Serialize};

/// Takes a disk out of service, or puts it back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetDisk {
    pub disk: DiskId,
    pub state: DiskState,
    pub reason: Option<String>,
    pub by: Decider,
}

impl Change for SetDisk {
    type Answer = DiskInfo;
    const LEVEL: u32 = 1;

    fn validate(&self) -> Result<(), Problem> {
        self.reason.as_deref().map_or(Ok(()), validate_reason)
    }

    fn weight(&self) -> usize {
        self.reason.as_ref().map_or(0, String::len)
    }

    fn apply(&self, state: &mut State) -> Result<DiskInfo, Problem> {
        let SetDisk { disk: id, state: to, reason, by } = self;
        let (id, to, reason, by) = (*id, *to, reason.as_deref(), *by);
        let disk = state.tables.disks.get_mut(&id).ok_or_else(|| no_disk(id))?;
        let decision = Decision { by, reason: reason.map(Into::into) };
        let before = disk.state();
        match to {
            DiskState::InService => revive(disk, by),
            DiskState::Draining if by == Decider::Operator => {
                disk.death = None;
                disk.drain = Some(decision);
            }
            DiskState::Draining => return Err(invalid(format!("disk {id} is drained by operators only"))),
            DiskState::Dead if by == Decider::Operator || disk.death.as_ref().is_none_or(|d| d.by < by) => {
                disk.death = Some(decision);
            }
            DiskState::Dead => {}
        }
        let now = disk.state();
        state.refresh_evacuation([id]);
        if now != before {
            state.disk_moved(id, now, reason);
        }
        state.disk_info(id)
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        one_changed(ThingKind::Disk, self.disk)
    }
}

/// Says what share of the data a disk is to hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetDiskWeight {
    pub disk: DiskId,
    pub weight: u32,
}

impl Change for SetDiskWeight {
    type Answer = DiskInfo;
    const LEVEL: u32 = 2;

    fn validate(&self) -> Result<(), Problem> {
        let weight = self.weight;
        if weight <= MAX_WEIGHT {
            return Ok(());
        }
        Err(invalid(format!("a weight of {weight}: at most {MAX_WEIGHT} is allowed, {FULL_WEIGHT} is usual")))
    }

    fn apply(&self, state: &mut State) -> Result<DiskInfo, Problem> {
        let SetDiskWeight { disk: id, weight } = *self;
        let disk = state.tables.disks.get_mut(&id).ok_or_else(|| no_disk(id))?;
        let changed = std::mem::replace(&mut disk.weight, weight) != weight;
        if changed {
            state.tell(EventKind::Disk, id.to_string(), format!("has weight {weight} now"));
        }
        state.disk_info(id)
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        one_changed(ThingKind::Disk, self.disk)
    }
}

impl State {
    fn disk_moved(&mut self, id: DiskId, now: DiskState, reason: Option<&str>) {
        let why = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        let (severity, text) = match now {
            DiskState::InService => (Severity::Info, "is in service again"),
            DiskState::Draining => (Severity::Info, "is being drained"),
            DiskState::Dead => (Severity::Error, "was declared dead, its copies are being re-replicated"),
        };
        self.note(EventKind::Disk, severity, id.to_string(), format!("{text}{why}"));
    }

    /// Brings the list of disks to evacuate up to date with these disks.
    pub(crate) fn refresh_evacuation(&mut self, disks: impl IntoIterator<Item = DiskId>) {
        let mut changed = false;
        for id in disks {
            if self.tables.disks.get(&id).is_some_and(|disk| disk.state() != DiskState::InService) {
                self.skip_moves_to(id);
            }
            note(&mut self.index.retiring, id, self.tables.disks.get(&id).is_some_and(|disk| !disk.retired.is_empty()));
            let now = self.tables.disks.get(&id).and_then(leaving);
            let before = match now {
                Some(state) => self.index.evacuate.insert(id, state),
                None => self.index.evacuate.remove(&id),
            };
            changed |= before != now;
        }
        if changed {
            self.touch_all();
        }
    }
}

fn revive(disk: &mut Disk, by: Decider) {
    if by == Decider::Operator {
        disk.drain = None;
    }
    if disk.death.as_ref().is_some_and(|d| d.by <= by) {
        disk.death = None;
    }
}
