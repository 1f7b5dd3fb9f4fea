//! Who uses a volume, as the meta servers show it.

use levee_proto::api::{Attachment, VolumeInfo};

/// The attachment that somebody asked for: a volume that the cluster repairs is free.
pub fn user(volume: &VolumeInfo) -> Option<&Attachment> {
    volume.attachment.as_ref().filter(|attachment| !attachment.repair)
}

/// The same, unless a command has made it for its own work: a new user takes that over by attaching the volume.
pub fn lasting_user(volume: &VolumeInfo) -> Option<&Attachment> {
    user(volume).filter(|attachment| attachment.temporary.is_none())
}
