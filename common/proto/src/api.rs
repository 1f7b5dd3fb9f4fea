//! The meta server's HTTP/JSON API under `/v1`, as types shared by servers and clients.
//!
//! `docs/reference/openapi.json` and `docs/reference/openapi-daemons.json` list its operations.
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
//! | `GET /v1/disks/{id}` | [`DiskDetails`] |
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
mod devices;
mod domains;
mod encryption;
mod events;
mod family;
mod grants;
mod health;
mod identity;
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
pub use devices::*;
pub use domains::*;
pub use encryption::*;
pub use events::*;
pub use family::*;
pub use grants::*;
pub use health::*;
pub use identity::*;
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
        assert_eq!((c.copies, c.min_copies), (None, 2));
        let p = Problem::new(ProblemKind::NoSpace, "full");
        assert!(serde_json::to_string(&p).unwrap().contains(r#""kind":"no-space""#));
    }
}
