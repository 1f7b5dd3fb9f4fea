//! Reads of the fast path whose blocks come from several ancestors. These are asked at the same time.

use super::Ancestors;
use super::found::Found;
use super::gather::{Gather, GatherPart};
use super::layers::{Layer, SharedReplica};
use super::pending::{SentRead, Target};
use super::read::Wanted;
use crate::gateway::chunk::Completed;
use crate::gateway::cluster::Cluster;
use crate::gateway::extents::blocks_of;
use crate::ports::{Completions, Runtime};
use crate::shared::{Route, SharedBlocks};
use levee_buffer::List;
use levee_proto::VolumeId;
use levee_proto::units::Extent;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

/// A request that is not sent yet, and the depth of its ancestor.
struct Planned {
    blocks: Range<u32>,
    replica: Rc<SharedReplica>,
    ancestor: VolumeId,
    depth: u32,
}

impl<R: Runtime, C: Cluster> Ancestors<R, C> {
    /// All of the layers must cover the extent. `None`: declined, and nothing was sent.
    pub(super) fn start_gather(
        self: &Rc<Self>,
        layers: &[Layer],
        extent: Extent,
        queue: &Completions<Completed>,
        tag: usize,
    ) -> Option<()> {
        let mut found = Found::nothing(blocks_of(&extent));
        let mut planned = self.plan(layers, extent.chunk_index, &mut found)?;
        let gather = Gather { extent, found, awaited: planned.len(), completer: queue.completer(tag) };
        let Some(last) = planned.pop() else {
            gather.finish();
            return Some(());
        };
        let (index, sent, gather) = (extent.chunk_index, self.volume.rt.recently(), Rc::new(RefCell::new(gather)));
        let send = |Planned { blocks, replica, ancestor, depth }, gather| {
            let target = Target::Part(GatherPart(gather, depth));
            self.send(SentRead { index, blocks, replica, ancestor, sent, target });
        };
        planned.into_iter().for_each(|request| send(request, gather.clone()));
        send(last, gather);
        Some(())
    }

    /// Takes the cached blocks, and reserves each of the others for the nearest ancestor that has it.
    fn plan(&self, layers: &[Layer], index: u32, found: &mut Found) -> Option<List<Planned>> {
        let (mut planned, blocks) = (List::new(), found.blocks.clone());
        for (depth, layer) in (0..).zip(layers) {
            let Some(chunk) = layer.chunk(index) else { continue };
            let presence = chunk.presence.borrow();
            let presence = if depth as usize + 1 == layers.len() { None } else { Some(presence.as_deref()?) };
            let Wanted { runs, is_dense } = Wanted::of(found, &blocks, presence);
            if runs.is_empty() {
                continue;
            }
            let route = |shared: &SharedBlocks| shared.route(layer.source(index), &runs, self.volume.id());
            match self.cache().map_or(Route::Bypass, route) {
                Route::Cached(all) => found.take_cached(&runs, all, self.volume.ciphers.of(layer.volume, index)),
                Route::Fill => return None,
                Route::Bypass => {
                    let replica = chunk.preferred(self.volume.node).filter(|_| chunk.pack.is_none())?;
                    let request = |blocks| Planned { blocks, replica: replica.clone(), ancestor: layer.volume, depth };
                    let ranges = if is_dense { std::slice::from_ref(&blocks) } else { &runs };
                    planned.extend(ranges.iter().cloned().map(request));
                    found.reserve(&runs, depth);
                }
            }
        }
        Some(planned)
    }
}
