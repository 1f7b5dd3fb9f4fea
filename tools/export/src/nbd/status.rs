//! Block status: where an export may hold data, and where it differs from a snapshot.
//!
//! Clients skip what is reported as a hole or as clean. So the cluster's answer is reused only until the next write.

use super::catalog::{Catalog, Marks};
use crate::disk::Disk;
use crate::limits::STATUS_TIME;
use bytes::BufMut;
use nix::errno::Errno;
use std::ops::Range;
use std::rc::Rc;
use tokio::time::timeout;
use tracing::warn;

pub const ALLOCATION: &str = "base:allocation";
/// Followed by the name of a snapshot. Backup tools know this namespace from QEMU.
pub const DIRTY_BITMAP: &str = "qemu:dirty-bitmap:";
const HOLE_OF_ZEROS: u32 = 3;
const DIRTY: u32 = 1;

/// The contexts that a connection has selected. Their positions are their ids.
pub struct Status {
    catalog: Rc<dyn Catalog>,
    pub export: String,
    contexts: Vec<MetaContext>,
}

#[derive(Default)]
struct MetaContext {
    /// `None` stands for allocation.
    snapshot: Option<String>,
    marks: Marks,
    /// The disk's generation for which `marks` hold.
    generation: u64,
}

impl Status {
    pub fn new(catalog: Rc<dyn Catalog>, export: String, names: &[String]) -> Status {
        let snapshots = names.iter().map(|name| name.strip_prefix(DIRTY_BITMAP).map(String::from));
        let contexts = snapshots.map(|snapshot| MetaContext { snapshot, ..MetaContext::default() }).collect();
        Status { catalog, export, contexts }
    }

    /// The payload of one reply chunk for each context, with up to `most` extents.
    pub async fn describe(&mut self, disk: &Disk, asked: Range<u64>, most: usize) -> Result<Vec<Vec<u8>>, Errno> {
        let (mut payloads, generation) = (Vec::new(), disk.generation());
        for (id, context) in (0u32..).zip(&mut self.contexts) {
            if context.generation != generation || !context.marks.part.contains(&asked.start) {
                context.marks = match &context.snapshot {
                    Some(snapshot) => self.catalog.differences(&self.export, snapshot).await.map_err(|error| {
                        warn!("cannot tell a client what has changed in '{}': {error:#}", self.export);
                        Errno::EIO
                    })?,
                    None => match timeout(STATUS_TIME, self.catalog.data(&self.export, asked.start)).await {
                        Ok(Ok(marks)) if !marks.part.is_empty() => marks,
                        // "It may hold data" is always true, and lets a copy continue while the daemon restarts.
                        _ => Marks { part: asked.clone(), ranges: vec![asked.clone()] },
                    },
                };
                context.generation = generation;
            }
            // A client asks again for the rest.
            let end = asked.end.min(context.marks.part.end);
            let (inside, outside) = if context.snapshot.is_some() { (DIRTY, 0) } else { (0, HOLE_OF_ZEROS) };
            let mut payload = id.to_be_bytes().to_vec();
            for (len, is_inside) in extents(&context.marks.ranges, asked.start..end).take(most) {
                payload.put_u32(len as u32);
                payload.put_u32(if is_inside { inside } else { outside });
            }
            payloads.push(payload);
        }
        Ok(payloads)
    }
}

/// Cuts `asked` at the borders of `ranges`: the length of each part, and whether it lies in one of them.
fn extents(ranges: &[Range<u64>], mut asked: Range<u64>) -> impl Iterator<Item = (u64, bool)> {
    std::iter::from_fn(move || {
        let (border, is_inside) = match ranges.get(ranges.partition_point(|range| range.end <= asked.start)) {
            Some(range) if range.start <= asked.start => (range.end, true),
            Some(range) => (range.start, false),
            None => (asked.end, false),
        };
        let len = border.min(asked.end).saturating_sub(asked.start);
        asked.start += len;
        (len > 0).then_some((len, is_inside))
    })
}
