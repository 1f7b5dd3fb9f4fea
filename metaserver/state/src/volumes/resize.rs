//! Other sizes of volumes.
//!
//! What a volume gains reads as zeros. It can lose only what surely was never written, for a volume that grows again
//! would bring it back: groups of chunks of which none is allocated, of a volume that has no parent.

use crate::machine::{Change, OnVolume, Operation, State, Volume, conflict, invalid, promised};
use crate::volumes::create::validate_size;
use levee_proto::VolumeId;
use levee_proto::api::{EventKind, Problem, ResizeVolume, VolumeInfo};

impl Change for OnVolume<ResizeVolume> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = 1;

    fn validate(&self) -> Result<(), Problem> {
        self.validate_at(crate::LEVEL)
    }

    fn validate_at(&self, level: u32) -> Result<(), Problem> {
        validate_size(&self.name, self.request.size, level)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let OnVolume { name, request } = self;
        let id = state.user_volume_id(name)?;
        state.admit(id, Operation::Resize)?;
        let volume = &state.tables.volumes[&id];
        if request.size < volume.size {
            if !request.allow_shrink {
                return Err(invalid(format!(
                    "volume '{name}' has {} bytes, more than {}: set allow_shrink to shrink it",
                    volume.size, request.size
                )));
            }
            state.admit(id, Operation::Shrink)?;
            check_shrink(volume, request.size)?;
        }
        state.set_size(id, request.size)?;
        state.volume_info(id)
    }
}

impl State {
    pub(crate) fn set_size(&mut self, id: VolumeId, size: u64) -> Result<(), Problem> {
        let volume = &self.tables.volumes[&id];
        let (name, before, after) = (volume.name.clone(), volume.promised(), promised(size, volume.copies));
        self.check_provision(|| format!("volume '{name}' cannot grow"), after.saturating_sub(before))?;
        if size != volume.size {
            self.check_quota(&Volume { size, ..volume.clone() }, Some(id))?;
            self.update_volume(id, |volume| volume.size = size);
            self.versions_moved(id);
            self.tell(EventKind::Volume, name, format!("has {size} bytes now"));
        }
        Ok(())
    }
}

fn check_shrink(volume: &Volume, size: u64) -> Result<(), Problem> {
    let name = &volume.name;
    if volume.parent.is_some() {
        return Err(conflict(format!("volume '{name}' is a clone and cannot be made smaller: flatten it first")));
    }
    // The group that the end falls into counts: its stripes are on all of its chunks.
    let whole_groups = size / volume.geometry.group_size();
    let kept = whole_groups * u64::from(volume.geometry.group_chunks);
    let Some(last) = volume.chunks.keys().next_back().filter(|last| u64::from(**last) >= kept) else { return Ok(()) };
    let groups = u64::from(last / u32::from(volume.geometry.group_chunks)) + 1;
    Err(conflict(format!(
        "volume '{name}' cannot be made smaller than {} bytes: more of it is in use",
        volume.size.min(groups * volume.geometry.group_size())
    )))
}
