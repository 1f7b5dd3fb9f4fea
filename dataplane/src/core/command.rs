//! What the control thread asks of a core, and how a core does.

use crate::disks::{Allowance, DiskShare};
use crate::error::Error;
use crate::volume::{ServeOptions, VolumeStatus};
use levee_core::control::{Holdings, Leaving};
use levee_core::store::{LargestIds, Superblock};
use levee_proto::api::{
    AttachIntent, DataMap, DiffEvent, DiffVolume, Findings, IoShare, IoTotals, LinkReport, LinkTest, OpenedVolume,
    PeerInfo, ReplicaRef, ReplicaSize, ScrubEvent, SpaceGrant, StandbyIntent, UsageEvent, VerifyEvent, VolumeEra,
    VolumeLatency, VolumeVersions,
};
use levee_proto::{ChunkId, DiskId, NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// Where an answer goes.
pub type Reply<T> = async_channel::Sender<T>;

/// What the control thread asks of a core.
pub enum Command {
    /// The cluster knows us: answer other daemons from now on.
    Join {
        cluster: [u8; 16],
        node: NodeId,
        /// Of this process.
        incarnation: [u8; 16],
        /// By position.
        disks: BTreeMap<usize, DiskId>,
        done: Reply<Result<(), Error>>,
    },
    /// Recover the core's shards of a disk. The bytes that they may hold, or why one is out of service.
    AddDisk {
        position: usize,
        path: PathBuf,
        superblock: Box<Superblock>,
        allowance: Option<Allowance>,
        done: Reply<Result<u64, Error>>,
    },
    /// The cluster knows the disk: answer for its replicas.
    ServeDisk {
        position: usize,
        disk: DiskId,
        done: Reply<()>,
    },
    /// The disks that some core does not serve yet, after a start.
    Opening(BTreeSet<DiskId>),
    /// Let go of a disk.
    RemoveDisk {
        position: usize,
        done: Reply<()>,
    },
    /// What each replica on the core's disks takes, by disk and chunk: at most `max` from one on.
    Replicas {
        from: (DiskId, ChunkId),
        max: usize,
        done: Reply<Vec<ReplicaSize>>,
    },
    /// The largest ids on the core's disks.
    LargestIds {
        done: Reply<LargestIds>,
    },
    /// Everything that the core's disks hold.
    Holdings {
        done: Reply<Holdings>,
    },
    Peers(Arc<Vec<PeerInfo>>),
    /// Volumes that are not in their first era.
    Eras(Arc<Vec<VolumeEra>>),
    /// The cluster has enabled this version of the disk format.
    EnableFormat(u32),
    /// Serve a volume, for an attachment of it; or say why not.
    Open {
        volume: Box<OpenedVolume>,
        want: AttachIntent,
        serve: ServeOptions,
        done: Reply<Result<(), Error>>,
    },
    /// Listen at the socket of a volume that the other node of its migration serves.
    StandBy {
        want: StandbyIntent,
        socket: PathBuf,
        serve: ServeOptions,
        done: Reply<Result<(), Error>>,
    },
    /// A served volume's versions have changed.
    Versions {
        volume: VolumeId,
        versions: Box<VolumeVersions>,
    },
    Close {
        volume: VolumeId,
        done: Reply<Option<Findings>>,
    },
    Delete {
        replicas: Vec<ReplicaRef>,
        done: Reply<Vec<ReplicaRef>>,
    },
    /// Replicas that are to be put elsewhere.
    Leave(Arc<Leaving>),
    /// Background work allowed to each volume, bytes per second; `None`: no limit.
    BackgroundRate(Option<u64>),
    /// What flattening and lazy restores may write, for the volumes of all cores; `None`: no limit.
    Space(Option<Arc<[SpaceGrant]>>),
    /// The shares of common I/O limits, for the volumes of all cores.
    Shares(Arc<Vec<IoShare>>),
    Report {
        /// Also takes the findings of the shards, which the caller then has to pass on.
        with_findings: bool,
        done: Reply<CoreReport>,
    },
    /// Something that takes a while, of a volume that is served.
    Examine {
        volume: VolumeId,
        what: Examine,
    },
    /// Measure the link to a core of a node; `None` if its address is not known.
    TestLink {
        node: NodeId,
        core: u16,
        done: Reply<Option<LinkTest>>,
    },
    /// Close everything; the core ends.
    Stop {
        done: Reply<()>,
    },
}

/// How a core does.
#[derive(Default)]
pub struct CoreReport {
    pub core: u16,
    pub volumes: Vec<VolumeStatus>,
    /// By position of the disk: this core's share.
    pub disks: BTreeMap<usize, DiskShare>,
    /// How the core sees other nodes.
    pub links: Vec<LinkReport>,
    /// Reads and writes of guests since the daemon started, by project.
    pub io: BTreeMap<String, IoTotals>,
    /// Bad blocks that the shards have found, if the command asked for them.
    pub findings: Vec<Findings>,
}

/// What is to be found out, and who hears of it.
pub enum Examine {
    /// Whether all copies are the same.
    Verify(Reply<VerifyEvent>),
    /// Whether all copies can be read.
    Scrub(Reply<ScrubEvent>),
    /// What differs between two versions.
    Diff(DiffVolume, Reply<DiffEvent>),
    /// Which blocks hold data, from this offset on.
    DataMap(u64, Reply<Result<DataMap, String>>),
    /// How much is taken up.
    Usage(Reply<UsageEvent>),
    /// Where the time of requests goes.
    Latency(Reply<VolumeLatency>),
}
