//! What the server needs to know about the cluster.

use crate::disk::Disk;
use std::convert::Infallible;
use std::ops::Range;
use std::pin::Pin;

pub type Answer<'a, T> = Pin<Box<dyn Future<Output = anyhow::Result<T>> + 'a>>;

pub struct Description {
    /// The one name by which the catalog knows the export, however the client has spelled it.
    pub name: String,
    pub size: u64,
    pub read_only: bool,
    /// Clients may enlarge it.
    pub resizable: bool,
}

/// What is known about a part of an export.
#[derive(Default)]
pub struct Marks {
    pub part: Range<u64>,
    /// The bytes that may hold data, or may have changed, in order.
    pub ranges: Vec<Range<u64>>,
}

pub struct Opened<'a> {
    pub disk: Disk,
    /// Keeps the disk connected to its volume. It ends if the volume is lost.
    pub follow: Answer<'a, Infallible>,
    /// Asks whether the volume is lost, which `follow` may not have noticed yet. The argument says that the disk has
    /// clients, which wait for a detached volume to return.
    pub is_over: Box<dyn Fn(bool) -> Answer<'a, bool> + 'a>,
    /// Closes the disk and gives the volume back, when it is awaited.
    pub release: Answer<'a, ()>,
}

/// The exports of a server. Only [`Catalog::describe`] gets names from clients; the others get what it has returned.
pub trait Catalog {
    fn list(&self) -> Answer<'_, Vec<String>>;

    /// Fails unless clients may use this export.
    fn describe<'a>(&'a self, name: &'a str) -> Answer<'a, Description>;

    fn open<'a>(&'a self, name: &'a str) -> Answer<'a, Opened<'a>>;

    /// The snapshots that the export can be compared with.
    fn snapshots<'a>(&'a self, name: &'a str) -> Answer<'a, Vec<String>>;

    /// Where an open export holds data, in a part of any length that begins at `offset`.
    fn data<'a>(&'a self, name: &'a str, offset: u64) -> Answer<'a, Marks>;

    /// Where all of an open export may differ from a snapshot.
    fn differences<'a>(&'a self, name: &'a str, snapshot: &'a str) -> Answer<'a, Marks>;

    /// Enlarges an export. False if the cluster refuses that size.
    fn enlarge<'a>(&'a self, name: &'a str, size: u64) -> Answer<'a, bool>;
}
