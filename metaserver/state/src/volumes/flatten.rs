//! Making clones independent of their parents.

use crate::machine::{Change, OnVolume, Operation, State, conflict, named};
use levee_proto::api::{Flattened, Problem, VolumeInfo, VolumeVersions};
use serde::{Deserialize, Serialize};

/// Has the volume's gateway copy what ancestors have. A snapshot of the volume would not see the copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flatten {
    pub name: String,
}

impl Change for Flatten {
    type Answer = VolumeInfo;
    const LEVEL: u32 = 1;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let name = &self.name;
        let id = state.user_volume_id(name)?;
        let volume = &state.tables.volumes[&id];
        if volume.parent.is_none() {
            return Err(conflict(format!("volume '{name}' needs no flattening: it depends on no other volume")));
        }
        state.admit(id, Operation::Flatten)?;
        if volume.history().snapshots.values().any(|snapshot| snapshot.is_point) {
            return Err(conflict(format!(
                "`levee replication test` has cloned volume '{name}': flatten the clones first, or purge them"
            )));
        }
        if let Some(which) = named(volume.history().snapshots.values()) {
            return Err(conflict(format!(
                "volume '{name}' has {which}, for which its parent is needed: delete that before the volume is \
                 flattened"
            )));
        }
        if !volume.history().flatten {
            state.check_stored(volume.owner())?;
            if volume.key.is_some() && volume.user().is_none() {
                // A gateway that repairs it has no keys. The next one gets them.
                state.drop_attachment(id);
            }
            state.update_volume(id, |volume| volume.history_mut().flatten = true);
            state.versions_moved(id);
        }
        state.volume_info(id)
    }
}

/// From the gateway: the volume has all that its ancestors had.
impl Change for OnVolume<Flattened> {
    type Answer = VolumeVersions;
    const LEVEL: u32 = 1;
    const BY_GATEWAY: bool = true;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeVersions, Problem> {
        let OnVolume { name, request } = self;
        let (id, volume) = state.gateway_volume(name, request.epoch)?;
        if volume.history().restore.is_some() {
            state.freeze_backup(id);
        } else if volume.parent.is_some() {
            if !volume.history().flatten {
                return Err(conflict(format!("volume '{name}' was not to be flattened")));
            }
            let parent = volume.parent;
            state.update_volume(id, |volume| (volume.history_mut().flatten, volume.parent) = (false, None));
            if state.tables.volumes[&id].history().mirror.is_some() {
                state.freeze_mirror(id);
            } else {
                state.versions_moved(id);
                state.leave_parent(parent);
            }
        }
        Ok(state.versions(id))
    }
}
