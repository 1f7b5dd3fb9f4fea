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

/// Whether the gateway has reported a connection to the socket of the volume's user.
pub fn is_connected(volume: &VolumeInfo) -> bool {
    user(volume).and_then(|user| user.report.as_ref()).is_some_and(|report| report.front_end.connected)
}
