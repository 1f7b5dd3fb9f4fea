//! What a replicator needs of its own cluster, and of the network.

use crate::error::Result;
use crate::messages::{Batch, Message};
use levee_proto::Version;
use levee_proto::api::{BulkWrite, ByteRange, DataMap, GroupProgress, ReplicatorRequest};
use std::time::Duration;

/// The replicator's own cluster. Volumes are named as in the API, and snapshots `VOLUME@NAME`.
pub trait Site {
    type Disk: Disk;

    /// The node at whose sockets it reads and writes.
    fn node(&self) -> &str;

    /// A monotonic clock.
    fn now(&self) -> Duration;

    fn sleep(&self, time: Duration) -> impl Future<Output = ()>;

    /// Completes when the replicator is asked to stop.
    fn stopping(&self) -> impl Future<Output = ()>;

    fn step(&self, request: &ReplicatorRequest) -> impl Future<Output = Result<GroupProgress>>;

    /// Waits until the volume's present attachment is served. Fails if its node is down.
    fn served(&self, volume: &str) -> impl Future<Output = Result<()>>;

    /// Whether anything was written to a served volume after a snapshot.
    fn has_changed(&self, volume: &str, since: Version) -> impl Future<Output = Result<bool>>;

    /// Where two snapshots of a served volume differ, in order.
    fn changes(&self, volume: &str, from: Version, to: Version) -> impl Future<Output = Result<Vec<ByteRange>>>;

    /// Where a served volume or snapshot may hold data, in order.
    fn mapped(&self, snapshot: &str, size: u64) -> impl Future<Output = Result<Vec<ByteRange>>>;

    /// The same in a part of any length that begins at `offset`.
    fn map_page(&self, name: &str, offset: u64) -> impl Future<Output = Result<DataMap>>;

    /// Fails with [`crate::ErrorKind::Full`] if the write would take the space that is kept for guests.
    fn check_room(&self, write: &BulkWrite) -> impl Future<Output = Result<()>>;

    /// Connects to the present attachment of a volume or snapshot, once that is served.
    fn open(&self, name: &str) -> impl Future<Output = Result<Self::Disk>>;
}

/// A connection to one attachment. It never reconnects, so it cannot reach a later one.
pub trait Disk {
    /// The bytes of all ranges, one after the other.
    fn read(&mut self, ranges: Vec<ByteRange>) -> impl Future<Output = Result<Vec<u8>>>;

    /// Completes when the batch is durable. Fails with [`crate::ErrorKind::Full`] after a pause for lack of space.
    /// `replaces`: as in [`levee_proto::api::SpaceRequest`].
    fn write(&mut self, batch: Batch, replaces: bool) -> impl Future<Output = Result<()>>;
}

/// An authenticated connection to the other site, which delivers messages in order.
pub trait Link {
    fn send(&self, message: Message) -> impl Future<Output = Result<()>>;

    fn receive(&self) -> impl Future<Output = Result<Message>>;

    /// Completes when the connection is lost. Messages that have arrived may still be received.
    fn lost(&self) -> impl Future<Output = ()>;
}

/// What the sender of one group needs beside its site.
pub trait Connector {
    type Link: Link;

    /// Where the other site reaches this one.
    fn addresses(&self) -> Vec<String>;

    /// Connects to any of the addresses.
    fn connect(&self, peers: &[String]) -> impl Future<Output = Result<Self::Link>>;

    /// Completes when an operator has changed the group, or asked for a cycle, since the last completion.
    fn woken(&self) -> impl Future<Output = ()>;
}
