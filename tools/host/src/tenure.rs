//! Whether a volume still has the user that it had when a disk was connected.

use crate::attachment;
use levee_proto::api::{Attachment, VolumeInfo};

/// One user's hold on a volume. It lasts through failovers.
#[derive(Clone, Copy)]
pub struct Tenure {
    pub id: Option<u64>,
    pub seizures: Option<u32>,
}

impl Tenure {
    pub fn of(volume: &VolumeInfo) -> Tenure {
        Tenure { id: attachment::user(volume).map(Attachment::tenure), seizures: volume.seizures }
    }

    /// The volume's attachment, if it is still this user's.
    pub fn own(self, volume: &VolumeInfo) -> Option<&Attachment> {
        attachment::user(volume).filter(|user| Some(user.tenure()) == self.id)
    }

    /// During a migration the daemons pass the volume back and forth themselves.
    pub fn is_migrating(self, volume: &VolumeInfo) -> bool {
        volume.migration.as_ref().is_some_and(|it| [Some(it.id), Some(it.source_tenure)].contains(&self.id))
    }

    /// Whether a migration has left the volume to its other node.
    pub fn has_migrated(self, volume: &VolumeInfo) -> bool {
        self.own(volume).is_none() && volume.last_migration >= self.id && !self.is_seized(volume)
    }

    pub fn is_seized(self, volume: &VolumeInfo) -> bool {
        volume.seizures != self.seizures
    }

    /// Whether the volume has gone to another user for good.
    pub fn is_over(self, volume: &VolumeInfo) -> bool {
        !self.is_migrating(volume) && (self.has_migrated(volume) || self.is_seized(volume))
    }
}
