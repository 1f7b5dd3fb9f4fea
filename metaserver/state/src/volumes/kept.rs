//! Attachments that a service, such as the NBD server, makes for a session and ends afterwards.
//!
//! Attaching a volume to the node that has it makes no new attachment, so a session cannot notice a second user. The
//! state records that user instead: the tenure is *kept*, and the session's release leaves it in place.

use crate::machine::{Change, KEPT_ATTACHMENTS, State};
use crate::volumes::attach::{Attach, Detach};
use levee_proto::api::{Problem, VolumeInfo};
use serde::{Deserialize, Serialize};

/// Attaches a volume or a snapshot until somebody detaches it explicitly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachAndKeep(pub Attach);

impl Change for AttachAndKeep {
    type Answer = VolumeInfo;
    const LEVEL: u32 = KEPT_ATTACHMENTS;

    fn weight(&self) -> usize {
        self.0.weight()
    }

    fn volume(&self) -> Option<&str> {
        self.0.volume()
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let attached = self.0.apply(state)?;
        state.update_volume(attached.id, |volume| volume.kept = volume.user().map(|user| user.tenure()));
        Ok(attached)
    }
}

/// Detaches a volume or a snapshot if its attachment still belongs to `tenure`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetachTenure {
    pub name: String,
    pub tenure: u64,
    pub unless_kept: bool,
}

impl DetachTenure {
    pub fn has_effect(&self, state: &State) -> bool {
        let volume = state.volume_named(&self.name).ok().and_then(|found| state.volume(found.id));
        volume.is_some_and(|volume| {
            let is_kept = self.unless_kept && volume.kept == Some(self.tenure);
            volume.user().is_some_and(|user| user.tenure() == self.tenure) && !is_kept
        })
    }
}

impl Change for DetachTenure {
    type Answer = VolumeInfo;
    const LEVEL: u32 = KEPT_ATTACHMENTS;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        if self.has_effect(state) {
            Detach { name: self.name.clone() }.apply(state)
        } else {
            state.volume_named(&self.name)
        }
    }
}
