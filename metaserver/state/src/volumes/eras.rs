//! Giving a volume new epochs.
//!
//! Replicas refuse whoever is below a volume's fence, for ever. If a fence was set at an epoch that the meta server
//! never gave out, no gateway that it lets in can pass. In another era it can: daemons put a fence of a later era above
//! all of earlier ones, and learn of eras from the meta server alone ([`levee_proto::Fence`]).
//!
//! Nobody who was deposed can write by this. Epochs go on as they were, so every gateway of an earlier era has a
//! smaller one; and fences are only ever raised. A daemon that has not heard of the era yet serves nobody who names it,
//! and is waited for like one that is away.

use crate::limits::MAX_ERAS;
use crate::machine::{Change, Operation, State, conflict};
use levee_proto::api::{EventKind, Problem, VolumeEra, VolumeInfo};
use levee_proto::{Era, VolumeId};
use serde::{Deserialize, Serialize};

/// Gives a detached volume new epochs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoverEpochs {
    pub name: String,
}

impl Change for RecoverEpochs {
    type Answer = VolumeInfo;
    const LEVEL: u32 = 3;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let name = &self.name;
        let id = state.user_volume_id(name)?;
        state.admit(id, Operation::ResetEpochs)?;
        let Some(era) = state.era(id).next() else {
            return Err(conflict(format!("volume '{name}' has used up its eras: copy it to a new volume")));
        };
        if state.tables.eras.len() >= MAX_ERAS && !state.tables.eras.contains_key(&id) {
            return Err(conflict(format!(
                "the cluster has reached its limit of {MAX_ERAS} volumes with reset epochs: delete one of them"
            )));
        }
        // Whoever has the volume open to make its copies whole has an epoch of the era before.
        state.drop_attachment(id);
        state.tables.eras.insert(id, era);
        state.touch_all();
        state.tell(EventKind::Volume, name, format!("has new epochs: era {era}"));
        state.volume_info(id)
    }
}

impl State {
    pub(crate) fn era(&self, id: VolumeId) -> Era {
        self.tables.eras.get(&id).copied().unwrap_or_default()
    }

    /// The volumes that are not in their first era.
    pub(crate) fn eras(&self) -> Vec<VolumeEra> {
        self.tables.eras.iter().map(|(volume, era)| VolumeEra { volume: *volume, era: *era }).collect()
    }
}
