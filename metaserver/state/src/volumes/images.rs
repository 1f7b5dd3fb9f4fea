//! Images: volumes that are kept for one snapshot, from which others continue.

use crate::machine::{Change, IMAGES, Operation, Snapshot, State, conflict, not_found};
use crate::snapshots::delete::DeleteSnapshot;
use levee_proto::VolumeId;
use levee_proto::api::{
    EventKind, IMAGE_SNAPSHOT, Problem, Scope, SnapshotInfo, SnapshotName, SnapshotState, shown_name,
};
use serde::{Deserialize, Serialize};

impl State {
    /// At most `limit` images whose names come after `after`, in order of name.
    pub fn images_in(&self, scope: Scope<'_>, after: &str, limit: usize) -> Vec<SnapshotInfo> {
        self.ids_by_name(scope, after).filter_map(|id| self.image(id)).take(limit).collect()
    }

    pub fn image_named(&self, name: &str) -> Result<SnapshotInfo, Problem> {
        let none = || format!("there is no image named '{}': `levee image list` shows them", shown_name(name));
        self.user_volume_id(name).ok().and_then(|id| self.image(id)).ok_or_else(|| not_found(none()))
    }

    fn image(&self, id: VolumeId) -> Option<SnapshotInfo> {
        self.volume(id).filter(|volume| volume.is_image())?;
        self.find_snapshot(id, IMAGE_SNAPSHOT)
    }
}

/// Deletes an image with its volume; what clones need stays. Answers with the image as it was.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteImage {
    pub name: String,
}

impl Change for DeleteImage {
    type Answer = Vec<SnapshotInfo>;
    const LEVEL: u32 = IMAGES;

    fn volume(&self) -> Option<&str> {
        Some(&self.name)
    }

    fn apply(&self, state: &mut State) -> Result<Vec<SnapshotInfo>, Problem> {
        let name = &self.name;
        let id = state.user_volume_id(name)?;
        let volume = &state.tables.volumes[&id];
        if !volume.is_image() {
            let name = shown_name(name);
            return Err(not_found(format!("volume '{name}' is not an image: `levee image list` shows them")));
        }
        state.admit(id, Operation::DeleteImage)?;
        let is_other = |s: &&Snapshot| s.state != SnapshotState::Deleting && s.name != IMAGE_SNAPSHOT;
        if let Some(other) = volume.history().snapshots.values().find(is_other) {
            let other = &other.name;
            return Err(conflict(format!(
                "image '{name}' has another snapshot: delete that first, with `levee snapshot delete {name}@{other}`"
            )));
        }
        let was = state.find_snapshot(id, IMAGE_SNAPSHOT);
        // If this is refused, nothing has changed; what follows is not refused any more.
        DeleteSnapshot(SnapshotName { volume: name.clone(), snapshot: IMAGE_SNAPSHOT.into() }).apply(state)?;
        state.delete_one(name)?;
        state.tell(EventKind::Volume, name, "was deleted");
        Ok(was.into_iter().collect())
    }
}
