//! UUIDs of volumes and snapshots.
//!
//! They are derived rather than stored, so that volumes and snapshots of every release have one. Backups and streams
//! refer to them: never change how they are computed.

use crate::ids::{Version, VolumeId};
use uuid::Uuid;

/// Identifies a volume across renames and clusters.
pub fn volume_uuid(cluster: Uuid, volume: VolumeId) -> Uuid {
    // The last part separates volumes from snapshots.
    derive(cluster, [volume.0, 0, 0, 1])
}

/// Identifies a snapshot across renames and clusters.
///
/// The time distinguishes snapshots to which a recovery by release 0.2.0 gave the same version.
pub fn snapshot_uuid(cluster: Uuid, volume: VolumeId, version: Version, created_ms: u64) -> Uuid {
    derive(cluster, [volume.0, version.0.into(), created_ms, 0])
}

fn derive(cluster: Uuid, parts: [u64; 4]) -> Uuid {
    const ODD: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;
    let round = |x: u128| (x ^ (x >> 64)).wrapping_mul(ODD);
    let hash = parts.into_iter().fold(cluster.as_u128(), |hash, part| round(round(round(hash)) ^ u128::from(part)));
    uuid::Builder::from_custom_bytes(hash.to_be_bytes()).into_uuid()
}
