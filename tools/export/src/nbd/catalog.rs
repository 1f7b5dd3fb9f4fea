//! What the server needs to know about the cluster.

use crate::disk::Disk;
use std::ops::Range;
use std::pin::Pin;

pub type Answer<'a, T> = Pin<Box<dyn Future<Output = anyhow::Result<T>> + 'a>>;

pub struct Description {
    /// The one name by which the catalog knows the export, however the client has spelled it.
    pub name: String,
    pub size: u64,
    pub read_only: bool,
}

pub struct Opened<'a> {
    pub disk: Disk,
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

    /// The bytes of an open export that may differ from a snapshot, or else from zeros, in order.
    fn differences<'a>(&'a self, name: &'a str, snapshot: Option<&'a str>) -> Answer<'a, Vec<Range<u64>>>;
}
