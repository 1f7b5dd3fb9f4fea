//! What each request needs: a disk, and a permission on a secured link.

use super::request::Request;
use crate::ids::{ChunkId, DiskId, Epoch, Era, ReplicaId, Version, VolumeId};

/// What a [`Grant`](crate::api::Grant) has to say for a request to be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The caller is the volume's gateway, in at least this era and epoch.
    Gateway(VolumeId, Era, Epoch),
    /// The caller is the gateway, and these ids have been given out.
    Creator(VolumeId, Epoch, ChunkId, ReplicaId),
    /// The caller may read the volume's snapshots up to this version.
    Reader(VolumeId, Version),
}

impl Request {
    /// The disk that the request waits for. A gateway names only one in a list.
    #[inline]
    pub fn disk(&self) -> Option<DiskId> {
        use Request::*;
        match self {
            Create { target, .. }
            | Write { target, .. }
            | Read { target, .. }
            | List { target, .. }
            | Repair { target, .. }
            | Tally { target, .. }
            | Scan { target, .. } => Some(target.disk),
            Replicas { disk, .. } | ReadShared { disk, .. } | Presence { disk, .. } => Some(*disk),
            Fence { disks, .. } => disks.first().copied(),
            Adopt { replicas, .. } | Prune { replicas, .. } | Seal { replicas, .. } => replicas.first().map(|it| it.0),
            Commit { points, .. } => points.first().map(|it| it.0),
            Hello(_) | Enter { .. } | ReadRestoring { .. } | Ping => None,
        }
    }

    /// The permission that the request needs; none for the link's own messages.
    pub fn need(&self) -> Option<Need> {
        use Request::*;
        Some(match self {
            Hello(_) | Enter { .. } | Ping => return None,
            Fence { volume, era, epoch, .. } => Need::Gateway(*volume, *era, *epoch),
            Replicas { volume, epoch, .. }
            | Adopt { volume, epoch, .. }
            | Commit { volume, epoch, .. }
            | Prune { volume, epoch, .. }
            | Seal { volume, epoch, .. } => Need::Gateway(*volume, Era::default(), *epoch),
            Create { target, .. } => Need::Creator(target.volume, target.epoch, target.chunk, target.replica),
            Write { target, .. }
            | Read { target, .. }
            | List { target, .. }
            | Repair { target, .. }
            | Tally { target, .. }
            | Scan { target, .. } => Need::Gateway(target.volume, Era::default(), target.epoch),
            ReadShared { volume, view, .. } | Presence { volume, view, .. } => Need::Reader(*volume, view.version),
            ReadRestoring { volume, .. } => Need::Reader(*volume, Version::FIRST),
        })
    }
}
