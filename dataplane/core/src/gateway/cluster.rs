//! The cluster as a gateway sees it: what it asks of daemons and of the meta server, and what they answer.

use super::backlogs::Backlogs;
use crate::shared::SharedBlocks;
use crate::sync::Listener;
use levee_buffer::Bytes;
use levee_proto::api::{
    ByteRange, ChangedPack, ChangedReplicas, ChunkInfo, PackStep, ParentInfo, ReplicaChange, RestoreSource,
    VolumeVersions,
};
use levee_proto::wire::{Reply, Request};
use levee_proto::{ChunkId, DiskId, NodeId, Version};
use std::future::Future;

/// The link broke, or no answer came in time: whether the request took effect is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkDown(pub String);

/// Outcome of a request to a daemon.
pub type Answer = Result<(Reply, Bytes), LinkDown>;

/// Called once with the outcome.
pub type Done = Box<dyn FnOnce(Answer)>;

/// Why the meta server did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotDone {
    /// A newer epoch exists.
    Fenced(String),
    /// For now; why, for a person.
    Retry(String),
    /// The same, because the disks have no room.
    Full(String),
}

/// What the meta server is told of a volume's versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accomplished {
    /// Nothing is written at this version any more, and what is written at later ones is not answered.
    Moved(Version),
    /// Such writes were answered before the meta server allowed it.
    HoldGivenUp(Version),
    /// Every chunk has `min_copies` replicas that are sealed at this version.
    Sealed(Version),
    /// What no view of the versions with this number reads has been dropped.
    Pruned(u64),
    /// The volume holds all that its ancestors had.
    Flattened,
}

/// The cluster as a gateway needs it.
pub trait Cluster: 'static {
    /// Number of cores of a node; 0 while the node is not known.
    fn cores(&self, node: NodeId) -> u16;

    /// The core of `node` that holds `chunk` on `disk`.
    fn core_of(&self, node: NodeId, disk: DiskId, chunk: ChunkId) -> u16;

    /// Whether the node is this process, whose responses cross no network.
    fn is_local(&self, _node: NodeId) -> bool {
        false
    }

    /// Present while this process is still opening one of its own disks. It completes when that may have changed.
    fn opening(&self, _disk: DiskId) -> Option<Listener> {
        None
    }

    /// Sends a request. `done` is never called from inside. Requests to one core arrive in call order.
    fn call(&self, node: NodeId, core: u16, request: Request, data: Bytes, done: impl FnOnce(Answer) + 'static);

    /// One for all gateways whose calls use the same links.
    fn backlogs(&self) -> &Backlogs;

    /// Asks the meta server for other replica sets, or (all members leave, none comes) to free chunks, or (no changes)
    /// whether the epoch is the newest. What is answered twice takes effect once.
    fn change(&self, changes: Vec<ReplicaChange>) -> impl Future<Output = Result<ChangedReplicas, NotDone>> + 'static;

    /// Asks the meta server for chunks of the volume.
    fn allocate(&self, indexes: Vec<u32>) -> impl Future<Output = Result<Vec<ChunkInfo>, NotDone>> + 'static;

    /// Reserves or commits fragments. A repeated commit takes effect once.
    fn change_pack(&self, step: PackStep) -> impl Future<Output = Result<ChangedPack, NotDone>> + 'static;

    /// Tells the meta server what was done; answers the volume's versions as they are then. What is told twice takes
    /// effect once.
    fn accomplished(&self, what: Accomplished) -> impl Future<Output = Result<VolumeVersions, NotDone>> + 'static;

    /// Asks the meta server where the volume's ancestors are now: their replicas move, too. `None`: it has none any
    /// more.
    fn parent(&self) -> impl Future<Output = Result<Option<ParentInfo>, NotDone>> + 'static;

    /// Reads from the backup that the volume is restored from; no bytes at all: there are only zeros. What goes wrong
    /// there is [`NotDone::Retry`].
    fn read_backup(
        &self,
        source: &RestoreSource,
        range: ByteRange,
    ) -> impl Future<Output = Result<Bytes, NotDone>> + 'static;

    /// What all gateways of this process remember of snapshots; `None`: nothing is remembered.
    fn shared(&self) -> Option<&SharedBlocks> {
        None
    }
}
