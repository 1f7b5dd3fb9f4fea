//! Attachments that a command makes for its own work, such as a backup.
//!
//! Such an attachment has an owner, and only that owner's release ends it. A user who attaches the volume takes the
//! attachment over, so the release then changes nothing. Ownership ends with the tenure.

use crate::machine::{Change, OWNERS, Operation, State};
use crate::volumes::attach::{Attach, Detach};
use levee_proto::api::{Problem, TemporaryUse, VolumeInfo};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Attaches a volume or a snapshot for a command. An attachment of a user or of another command stays theirs; an
/// abandoned one must be ended with [`DetachOwned`] first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachTemporarily {
    pub attach: Attach,
    pub temporary: TemporaryUse,
}

impl Change for AttachTemporarily {
    type Answer = VolumeInfo;
    const LEVEL: u32 = OWNERS;

    fn weight(&self) -> usize {
        self.attach.weight()
    }

    fn volume(&self) -> Option<&str> {
        self.attach.volume()
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let before = state.volume_named(&self.attach.name)?.attachment;
        let is_taken = before.is_some_and(|found| !found.repair);
        let id = self.attach.attach_if_free(state, !self.temporary.movable)?.id;
        if !is_taken {
            let tenure = state.volume(id).and_then(|volume| volume.user()).map(|user| user.tenure());
            state.update_volume(id, |volume| volume.temporary = tenure.map(|it| Box::new((it, self.temporary))));
            state.make_socket_private(id);
        }
        state.volume_named(&self.attach.name)
    }
}

/// Detaches a volume or a snapshot if the attachment still belongs to `owner`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetachOwned {
    pub name: String,
    pub owner: Uuid,
}

impl Change for DetachOwned {
    type Answer = VolumeInfo;
    const LEVEL: u32 = OWNERS;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let volume = state.volume_named(&self.name)?;
        if volume.attachment_owner() != Some(self.owner) {
            return Ok(volume);
        }
        state.admit(volume.id, Operation::Detach)?;
        Detach { name: self.name.clone() }.apply(state)
    }
}
