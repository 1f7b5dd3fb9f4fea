//! What daemons report with every heartbeat.

use super::load::{DiskLoad, LinkReport, VolumeLoad};
use super::qos::{IoDemand, IoShare};
use super::software::Software;
use super::versions::ByteRange;
use crate::ids::{ChunkId, DiskId, Epoch, NodeId, ReplicaId, VolumeId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

/// The periodic report of a storage daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Heartbeat {
    /// The one that the process registered with; an older one is refused as fenced.
    pub incarnation: Uuid,
    pub disks: Vec<DiskUsage>,
    /// Disks that the daemon is still reading after its start. They are not among `disks`, and serve nothing yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub opening: Vec<DiskId>,
    /// Volumes that the daemon serves, or was to serve.
    pub volumes: Vec<VolumeReport>,
    /// Of volumes that are not named there is nothing new since the last heartbeat. Absent: there are no others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_news: bool,
    /// With `only_news`: volumes that were named before and that the daemon serves no more.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gone: Vec<VolumeId>,
    /// Replicas that are gone from disk, as asked for in [`Intent::deletes`]; at most 1000.
    #[serde(default)]
    pub deleted: Vec<ReplicaRef>,
    /// Other nodes, as this one sees them: not all of them, if there are many.
    #[serde(default)]
    pub links: Vec<LinkReport>,
    /// As in [`RegisterNode::locks`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<String>,
    /// The last one: the daemon was asked to stop, and does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopping: bool,
    /// One for each served volume that has I/O limits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub demands: Vec<IoDemand>,
    /// Its version and features. Without them, the heartbeat is refused, unless it is the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub software: Option<Software>,
    /// Copies that have lost entries of their index; at most [`MAX_DAMAGED_COPIES`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged: Vec<DamagedCopy>,
    /// The last findings of gateways that have stopped; at most 128. They are repeated until a response arrives.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed: Vec<super::Findings>,
}

/// Most copies named in [`Heartbeat::damaged`]. Others follow when these are repaired.
pub const MAX_DAMAGED_COPIES: usize = 1024;

/// A copy that counts for no quorum until a gateway has repaired it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DamagedCopy {
    pub volume: VolumeId,
    pub chunk: ChunkId,
    pub disk: DiskId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiskUsage {
    pub disk: DiskId,
    /// Bytes in use.
    pub used: u64,
    /// Why the disk cannot be used any more; absent while it works.
    #[serde(default)]
    pub failed: Option<String>,
    #[serde(default)]
    pub load: DiskLoad,
    /// Absent while none of its shards is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fill: Option<DiskFill>,
}

/// How the used space of a disk is distributed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DiskFill {
    /// Copies on the disk, without those that a repair or a move is still filling.
    pub complete_copies: u64,
    /// Usage of the fullest shard, in percent of its current capacity.
    pub fullest_shard_percent: u8,
}

/// The state of a volume, as its gateway reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeReport {
    pub volume: VolumeId,
    pub epoch: Epoch,
    pub state: ServeState,
    /// Path of the vhost-user socket on the gateway's host; set once it takes requests, which may be while opening.
    #[serde(default)]
    pub socket: Option<String>,
    /// What it waits for, or why it failed.
    #[serde(default)]
    pub detail: Option<String>,
    /// Chunks whose copies are all up to date.
    pub healthy_chunks: u32,
    pub degraded_chunks: u32,
    /// Degraded chunks that lack a quorum. Writes to them wait; so do reads, unless one copy is known to be up to date.
    #[serde(default)]
    pub waiting_chunks: u32,
    /// Copies that are to be moved: off dead or draining disks, or by a rebalance.
    #[serde(default)]
    pub leaving_replicas: u32,
    /// Writes wait because disks are full.
    #[serde(default)]
    pub full: bool,
    /// Bytes copied by repair since the volume was opened.
    #[serde(default)]
    pub copied_bytes: u64,
    /// Blocks of all copies that were scrubbed since the volume was opened.
    #[serde(default)]
    pub scrubbed_blocks: u64,
    #[serde(default)]
    pub scrub_passes: u64,
    /// A counter that advances while snapshots are completed or pruned, or the volume is flattened; 0 when idle.
    #[serde(default)]
    pub versions_progress: u64,
    /// Chunks that do not have all their copies, at most [`MAX_CHUNK_REPORTS`].
    #[serde(default)]
    pub degraded: Vec<ChunkReport>,
    /// Ranges found to be unreadable in all copies, at most `MAX_LOST_RANGES`. The guest gets I/O errors there until
    /// it overwrites them.
    #[serde(default)]
    pub lost: Vec<ByteRange>,
    #[serde(default)]
    pub load: VolumeLoad,
    #[serde(default)]
    pub front_end: FrontEndReport,
    /// Present while the volume is stalled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall: Option<StallReport>,
    /// Disks that were evicted for being slow three times or more, the last time within five minutes; at most
    /// [`MAX_EVICTED_DISKS`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evicted_disks: Vec<DiskId>,
    /// Present if the volume has a cold policy, or has ever had packs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packs: Option<Box<super::PackReport>>,
    /// For the meta servers; present once the volume is taken over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub findings: Option<Box<super::Findings>>,
    /// The gateway's node is down. Counts of chunks are then the meta servers' own, and there is no load.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outdated: bool,
}

impl VolumeReport {
    /// Whether the gateway has copies to make or to move.
    pub fn is_repairing(&self) -> bool {
        self.degraded_chunks > 0 || self.leaving_replicas > 0
    }

    /// A report without chunks or load.
    pub fn new(volume: VolumeId, epoch: Epoch, state: ServeState) -> VolumeReport {
        VolumeReport {
            volume,
            epoch,
            state,
            socket: None,
            detail: None,
            healthy_chunks: 0,
            degraded_chunks: 0,
            waiting_chunks: 0,
            leaving_replicas: 0,
            full: false,
            copied_bytes: 0,
            scrubbed_blocks: 0,
            scrub_passes: 0,
            versions_progress: 0,
            degraded: Vec::new(),
            lost: Vec::new(),
            load: VolumeLoad::default(),
            front_end: FrontEndReport::default(),
            stall: None,
            evicted_disks: Vec::new(),
            packs: None,
            findings: None,
            outdated: false,
        }
    }
}

/// Most evicted disks named in one [`VolumeReport`].
pub const MAX_EVICTED_DISKS: usize = 16;

/// A request counts as stalled from this age on, milliseconds.
pub const STALLED_MS: u64 = 1000;

/// Requests of a guest that have waited for more than a second.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StallReport {
    pub requests: u32,
    /// Milliseconds.
    pub oldest_ms: u64,
    /// What the requests wait for.
    pub why: String,
}

/// Who uses the socket of a served volume: QEMU, or another vhost-user front end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FrontEndReport {
    /// A front end is connected; the volume can then only be detached by force.
    pub connected: bool,
    /// Its process on the gateway's host, as far as that is known.
    #[serde(default)]
    pub process: Option<i32>,
    /// The name of its guest, if it is QEMU with `-name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guest: Option<String>,
    /// How long it has been connected.
    #[serde(default)]
    pub seconds: u64,
    /// A guest's driver has started it.
    #[serde(default)]
    pub started: bool,
    /// It is a virtual machine monitor, which stops the device before it migrates its guest.
    #[serde(default)]
    pub can_migrate: bool,
    /// Some front end has started it since the volume was opened.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub used: bool,
    /// Connections rejected since the volume was opened.
    #[serde(default)]
    pub refused: u64,
    #[serde(default)]
    pub last_refusal: Option<String>,
}

impl FrontEndReport {
    /// Who is connected, such as `guest 'web' (process 1205)`.
    pub fn user(&self) -> String {
        let process = self.process.map_or_else(|| "a process".into(), |pid| format!("process {pid}"));
        self.guest.as_ref().map_or_else(|| process.clone(), |guest| format!("guest '{guest}' ({process})"))
    }
}

/// Most chunks named in one [`VolumeReport`].
pub const MAX_CHUNK_REPORTS: usize = 64;

/// A degraded chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChunkReport {
    pub index: u32,
    /// Copies that are up to date, and how many there should be.
    pub current: u8,
    pub wanted: u8,
    /// Whether it is served.
    pub served: bool,
    /// The copies that are not up to date.
    pub behind: Vec<MemberReport>,
}

/// A copy that is not up to date.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MemberReport {
    pub node: NodeId,
    pub disk: DiskId,
    /// The state of its repair.
    pub doing: String,
    /// Blocks that it is known to miss.
    pub missing_blocks: u32,
}

impl MemberReport {
    /// `doing` of a reachable copy of a chunk that is in doubt.
    pub const AWAITS_QUORUM: &str = "up; waiting for a quorum of copies";
    /// `doing` of a reachable copy whose entries are unknown.
    pub const AWAITS_COMPARISON: &str = "waiting to be compared with another copy";
}

/// Stages of serving a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ServeState {
    /// The gateway fences and reconciles the replicas, or waits for enough of them.
    Opening,
    /// The socket is ready.
    Serving,
    /// Writing out the last requests; the socket is closed.
    Closing,
    /// It cannot be served; `detail` says why.
    Failed,
}

/// A replica on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct ReplicaRef {
    pub disk: DiskId,
    pub chunk: ChunkId,
    pub replica: ReplicaId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HeartbeatAck {
    /// Revision of the node's intent: fetch it when it has moved on.
    pub revision: u64,
    /// Whoever leads now has not heard of the node's volumes: the next heartbeat is to name them all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tell_all: bool,
    /// A volume that is not named keeps the share that it has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shares: Vec<IoShare>,
    /// What flattening and lazy restores may write until the next response: nothing to a volume that is not named.
    /// Absent: they have no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub space: Option<Vec<super::SpaceGrant>>,
}

/// A storage daemon about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DaemonStatus {
    pub name: String,
    /// Absent until the daemon has registered.
    pub node: Option<NodeId>,
    pub incarnation: Uuid,
    pub pid: u32,
    /// That of the program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The git commit that it was built from, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// Milliseconds since the process started.
    pub uptime_ms: u64,
    pub volumes: Vec<VolumeReport>,
    pub disks: Vec<DiskUsage>,
    /// Disks that the daemon is still reading after its start. They are not among `disks`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub opening: Vec<DiskId>,
}
