//! The meta server's HTTP/JSON API under `/v1`, as types shared by servers and clients.
//!
//! | method and path | request | answer |
//! | --- | --- | --- |
//! | `GET /v1/cluster` | | [`ClusterInfo`] |
//! | `GET /v1/health` | | [`Health`] |
//! | `/v1/members`... | | see [`Members`] |
//! | `POST /v1/nodes` | [`RegisterNode`] | [`Registered`] |
//! | `GET /v1/nodes?after=&limit=` | | [`Page`]`<`[`NodeInfo`]`>` |
//! | `GET /v1/disks?after=&limit=` | | [`Page`]`<`[`DiskInfo`]`>` |
//! | `POST /v1/nodes/{id}/rejoin` | [`RegisterNode`] | [`Rejoined`] |
//! | `POST /v1/nodes/{id}/heartbeat` | [`Heartbeat`] | [`HeartbeatAck`] |
//! | `GET /v1/nodes/{id}/intent?after=REV&wait_ms=N&peers=MARK` | | [`Intent`] |
//! | `POST /v1/nodes/{id}/inventory` | [`Inventory`] | 204 |
//! | `GET /v1/recovery` | | [`RecoveryInfo`] |
//! | `POST /v1/recovery/confirm-nodes` | | [`RecoveryInfo`] |
//! | `GET /v1/recovery/volumes` | | [`UnknownVolumes`] |
//! | `POST /v1/recovery/volumes/{volume}/adopt` | [`AdoptVolume`] | [`VolumeInfo`] |
//! | `DELETE /v1/recovery/volumes/{volume}` | | 204 |
//! | `POST`, `DELETE /v1/meta-backup/record` | | [`MetaBackupStatus`] |
//! | `POST /v1/volumes/{name}/accept-loss` | | [`VolumeInfo`] |
//! | `POST /v1/volumes` | [`CreateVolume`] | [`VolumeInfo`] (201) |
//! | `POST /v1/volumes/batch` | [`CreateVolumes`] | [`CreatedVolumes`] |
//! | `GET /v1/volumes?after=&limit=&images=` | | [`Page`]`<`[`VolumeInfo`]`>` |
//! | `GET /v1/volumes/{name}` | | [`VolumeInfo`] |
//! | `PATCH /v1/volumes/{name}` | [`UpdateVolume`] | [`VolumeInfo`] |
//! | `DELETE /v1/volumes/{name}?purge=` | | 204 |
//! | `POST /v1/volumes/{name}/rename` | [`Rename`] | [`VolumeInfo`] |
//! | `/v1/trash`... | | see [`TrashedVolume`] |
//! | `POST /v1/volumes/{name}/attach` | [`AttachVolume`] | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/detach?force=&owner=` | | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/migrate` | [`MigrateVolume`] | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/end-migration` | [`EndMigration`] | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/claim` | [`ClaimVolume`] | [`Claimed`] |
//! | `POST /v1/volumes/{name}/resume` | [`ResumeVolume`] | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/job` | [`BeginJob`] | [`VolumeInfo`] |
//! | `DELETE /v1/volumes/{name}/job?id=` | | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/open` | [`OpenVolume`] | [`OpenedVolume`] |
//! | `POST /v1/volumes/{name}/allocate` | [`AllocateChunks`] | [`AllocatedChunks`] |
//! | `POST /v1/volumes/{name}/replicas` | [`ChangeReplicas`] | [`ChangedReplicas`] |
//! | `POST /v1/volumes/{name}/packs` | [`ChangePack`] | [`ChangedPack`] |
//! | `PUT /v1/volumes/{name}/cold` | [`SetColdPolicy`] | [`VolumeInfo`] |
//! | `PUT /v1/volume-types/{name}/cold` | [`SetColdPolicy`] | [`VolumeType`] |
//! | `POST /v1/volumes/{name}/pack` | | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/rollback` | [`Rollback`] | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/resize` | [`ResizeVolume`] | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/flatten` | | [`VolumeInfo`] |
//! | `POST /v1/volumes/{name}/recover-epochs` | | [`VolumeInfo`] |
//! | `GET /v1/volumes/{name}/versions` | | [`VolumeVersions`] |
//! | `GET /v1/volumes/{name}/parent` | | [`VolumeParent`] |
//! | `GET /v1/maps/{volume}?after=&epoch=` | | [`ChunkPage`] |
//! | `POST /v1/volumes/{name}/moved` | [`Moved`] | [`VolumeVersions`] |
//! | `POST /v1/volumes/{name}/sealed` | [`Sealed`] | [`VolumeVersions`] |
//! | `POST /v1/volumes/{name}/pruned` | [`Pruned`] | [`VolumeVersions`] |
//! | `POST /v1/volumes/{name}/flattened` | [`Flattened`] | [`VolumeVersions`] |
//! | `POST /v1/clones` | [`CreateClones`] | [`CreatedClones`] (201) |
//! | `POST /v1/deletions?purge=` | [`DeleteVolumes`] | [`DeletedVolumes`] |
//! | `POST /v1/snapshots?wait_ms=N` | [`CreateSnapshots`] | [`CreatedSnapshots`] (201; 202 while some are pending) |
//! | `GET /v1/snapshots?volume=&after=&limit=` | | [`Page`]`<`[`SnapshotInfo`]`>` |
//! | `GET /v1/volumes/{name}/snapshots/{snapshot}` | | [`SnapshotInfo`] |
//! | `PATCH /v1/volumes/{name}/snapshots/{snapshot}` | [`UpdateVolume`] | [`SnapshotInfo`] |
//! | `POST /v1/volumes/{name}/snapshots/{snapshot}/rename` | [`Rename`] | [`SnapshotInfo`] |
//! | `DELETE /v1/volumes/{name}/snapshots/{snapshot}` | | [`SnapshotInfo`] as it was, or as it stays |
//! | `GET /v1/images?after=&limit=` | | [`Page`]`<`[`SnapshotInfo`]`>` |
//! | `GET`, `DELETE /v1/images/{name}` | | [`SnapshotInfo`] |
//! | `/v1/volume-types`..., `.../qos`, `.../retype` | | see [`VolumeType`], [`IoPolicy`], [`ProjectQos`] |
//! | `PUT /v1/volume-types/{name}/storage` | [`StorageSettings`] | [`VolumeType`] |
//! | `/v1/schedules`... | | see [`Schedule`] |
//! | `.../initiators`..., `.../sharing`, `/v1/targets`... | | see [`IscsiInfo`], [`TargetDirectory`] |
//! | `/v1/replication-groups`..., `/v1/replicator`... | | see [`ReplicationGroup`], [`ReplicatorRequest`] |
//! | `POST /v1/disks/{id}/state` | [`SetDiskState`] | [`DiskInfo`] |
//! | `PATCH /v1/disks/{id}` | [`SetDiskWeight`] | [`DiskInfo`] |
//! | `DELETE /v1/disks/{id}?force=` | | [`DiskInfo`] as it was, or as it stays until it is empty |
//! | `POST /v1/nodes/{id}/state` | [`SetNodeState`] | [`NodeInfo`] |
//! | `DELETE /v1/nodes/{id}?force=` | | [`NodeInfo`] as it was, or as it stays until it is empty |
//! | `GET /v1/repair` | | [`RepairInfo`] |
//! | `GET /v1/placement` | | [`PlacementPolicy`] |
//! | `PATCH /v1/placement` | [`ChangePlacement`] | [`PlacementPolicy`] |
//! | `POST /v1/what-if` | [`WhatIf`] | [`Forecast`] |
//! | `POST /v1/rebalance/plan` | [`RebalanceRequest`] | [`RebalancePlan`]; nothing is changed |
//! | `POST /v1/rebalance` | [`RebalanceRequest`] | [`RebalanceStatus`] |
//! | `GET /v1/rebalance` | | [`RebalanceStatus`] |
//! | `DELETE /v1/rebalance` | | [`RebalanceStatus`] |
//! | `GET /v1/maintenance` | | [`MaintenanceInfo`] |
//! | `POST /v1/maintenance` | [`StartMaintenance`] | [`MaintenanceInfo`] |
//! | `DELETE /v1/maintenance?node=` | | [`MaintenanceInfo`] |
//! | `GET /v1/events?after=&wait_ms=&limit=` | | [`EventPage`] |
//! | `GET /v1/load?limit=&by=` | | [`ClusterLoad`] |
//! | `GET /v1/history?limit=` | | [`LoadHistory`] |
//! | `GET /v1/watch?after=REV&wait_ms=N&kinds=` | | [`Changes`] |
//! | `/v1/projects`... | | see [`ProjectInfo`] |
//! | `GET /v1/session` | | [`Session`] |
//! | `POST /v1/tokens` | [`CreateToken`] | [`CreatedToken`] (201) |
//! | `GET /v1/tokens?after=&limit=` | | [`Page`]`<`[`TokenInfo`]`>` |
//! | `GET`, `DELETE /v1/tokens/{name}` | | [`TokenInfo`], 204 |
//! | `POST /v1/join-tokens` | [`CreateJoinToken`] | [`JoinToken`] |
//! | `GET /v1/audit?after=&limit=` | | [`Page`]`<`[`AuditRecord`]`>` |
//! | `GET /v1/security` | | [`SecurityInfo`] |
//! | `POST /v1/security` | [`EnableSecurity`] | [`SecurityInfo`] |
//! | `POST /v1/security/steps` | [`TakeStep`] | [`SecurityInfo`] |
//! | `POST /v1/security/revocations` | [`RevokeCertificates`] | [`SecurityInfo`] |
//! | `POST /v1/certificates` | [`CertificateRequest`] | [`IssuedCertificate`] |
//! | `GET /v1/roster?mark=&wait_ms=` | | [`Roster`] |
//! | `GET /v1/nodes/{id}/grants?volume=` | | [`SignedGrant`]s |
//!
//! `attach`, `detach` and `GET` take `VOLUME@NAME` as well: a snapshot is attached for reading.
//!
//! What gateways ask (`open`, `allocate`, `replicas`, `versions`, `parent`, `moved`, `sealed`, `pruned`, `flattened`)
//! names the volume's id and the attachment in its query: see [`AttachmentId`]. The name in the path is for people who
//! read logs.
//!
//! A storage daemon's admin endpoint speaks the same way. In a secured cluster only meta servers may call it, and any
//! of them relays these paths below `/v1/nodes/{id}/daemon`:
//!
//! | method and path | answer |
//! | --- | --- |
//! | `GET /v1/status` | [`DaemonStatus`] |
//! | `POST /v1/volumes/{name}/verify` | `application/x-ndjson`: [`VerifyEvent`]s, the last one `done` or `failed` |
//! | `POST /v1/volumes/{name}/scrub` | `application/x-ndjson`: [`ScrubEvent`]s, the last one `done` or `failed` |
//! | `GET /v1/volumes/{name}/data-map?offset=N` | [`DataMap`] |
//! | `POST /v1/volumes/{name}/diff` [`DiffVolume`] | `application/x-ndjson`: [`DiffEvent`]s, `done` or `failed` last |
//! | `POST /v1/volumes/{name}/usage` | `application/x-ndjson`: [`UsageEvent`]s, the last one `done` or `failed` |
//! | `GET /v1/volumes/{name}/latency` | [`VolumeLatency`] |
//! | `GET /v1/io` | [`NodeIo`] |
//! | `GET /v1/replicas?after=` | [`Page`]`<`[`ReplicaSize`]`>` |
//! | `POST /v1/disks` [`AddDisk`] | [`AddedDisk`] |
//! | `POST /v1/disks/{id}/remove` | [`RemovedDisk`] |
//! | `POST /v1/link-test` [`TestLink`] | [`LinkTest`] |
//! | `GET /metrics` | Prometheus text |
//!
//! Errors are RFC 9457 problem details: [`Problem`].

mod attachment;
mod audit;
mod batches;
mod busy;
mod capacity;
mod checks;
mod chunks;
mod encryption;
mod events;
mod grants;
mod health;
mod intent;
mod iscsi;
mod jobs;
mod latency;
mod link_test;
mod load;
mod maintenance;
mod maps;
mod members;
mod migration;
mod nodes;
mod options;
mod packs;
mod placement;
mod problem;
mod projects;
mod qos;
mod rebalance;
mod recovery;
mod redundancy;
mod registration;
mod replication;
mod replicator;
mod report;
pub mod rfc3339;
mod salvage;
mod schedules;
mod scope;
mod scrub;
mod software;
mod storage;
mod tokens;
mod topology;
mod trash;
mod trust;
mod usage;
mod uuids;
mod versions;
mod volumes;
mod watch;
mod writers;

pub use attachment::*;
pub use audit::*;
pub use batches::*;
pub use busy::*;
pub use capacity::*;
pub use checks::*;
pub use chunks::*;
pub use encryption::*;
pub use events::*;
pub use grants::*;
pub use health::*;
pub use intent::*;
pub use iscsi::*;
pub use jobs::*;
pub use latency::*;
pub use link_test::*;
pub use load::*;
pub use maintenance::*;
pub use maps::*;
pub use members::*;
pub use migration::*;
pub use nodes::*;
pub use options::*;
pub use packs::*;
pub use placement::*;
pub use problem::*;
pub use projects::*;
pub use qos::*;
pub use rebalance::*;
pub use recovery::*;
pub use redundancy::*;
pub use registration::*;
pub use replication::*;
pub use replicator::*;
pub use report::*;
pub use salvage::*;
pub use schedules::*;
pub use scope::*;
pub use scrub::*;
pub use software::*;
pub use storage::*;
pub use tokens::*;
pub use topology::*;
pub use trash::*;
pub use trust::*;
pub use usage::*;
pub use uuids::*;
pub use versions::*;
pub use volumes::*;
pub use watch::*;
pub use writers::*;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Most items in one page of a list.
pub const MAX_PAGE: usize = 1000;
/// Longest name of a volume or node, bytes.
pub const MAX_NAME: usize = 128;
/// Header that names a request in the logs of every process that touched it: 1 to [`MAX_REQUEST_ID`] of letters,
/// digits, `_` and `-`. Made by the server if the client does not; always answered.
pub const REQUEST_ID_HEADER: &str = "x-request-id";
/// Longest request id.
pub const MAX_REQUEST_ID: usize = 64;
/// Header with a key of the client's: a request that comes again with the same one is answered as it was the first
/// time.
pub const IDEMPOTENCY_HEADER: &str = "idempotency-key";
/// Longest wait of one long poll, milliseconds.
pub const MAX_WAIT_MS: u64 = 30_000;

/// Whether `name` may name a volume or a node: letters, digits, `.`, `_` and `-`, at most
/// [`MAX_NAME`] of them, the first a letter or digit.
pub fn is_valid_name(name: &str) -> bool {
    name.len() <= MAX_NAME
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
}

/// What somebody calls something, whether it can be called so or not, for a message: no longer than a name can be.
pub fn shown_name(name: &str) -> String {
    name.chars().take(MAX_NAME).collect()
}

/// Whether `text` may be a request id.
pub fn is_valid_request_id(text: &str) -> bool {
    (1..=MAX_REQUEST_ID).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-')
}

/// One page of a list. `next` is the `after` of the page that follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Page<T> {
    pub items: Vec<T>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_plain() {
        for good in ["a", "vm-1.root_disk", "0", &"x".repeat(MAX_NAME)] {
            assert!(is_valid_name(good), "{good}");
        }
        for bad in ["", "-a", ".a", "a/b", "a b", "ä", "a@b", &"x".repeat(MAX_NAME + 1)] {
            assert!(!is_valid_name(bad), "{bad}");
        }
    }

    #[test]
    fn create_volume_has_defaults_and_json_is_plain() {
        let c: CreateVolume = serde_json::from_str(r#"{"name":"v","size":4096}"#).unwrap();
        assert_eq!((c.copies, c.min_copies), (3, 2));
        let p = Problem::new(ProblemKind::NoSpace, "full");
        assert!(serde_json::to_string(&p).unwrap().contains(r#""kind":"no-space""#));
    }
}
