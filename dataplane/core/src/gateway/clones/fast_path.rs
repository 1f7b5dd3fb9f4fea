//! Reads of inherited blocks without a task: from the host's cache, or with one request to each ancestor that has some.

use super::Ancestors;
use super::ask::{HEDGE_AFTER, LOST, Question};
use super::found::{Found, zeros};
use super::layers::{Layer, SharedChunk};
use super::pending::{SentRead, Target};
use super::replicas::Read;
use crate::gateway::chunk::{Completed, Trace};
use crate::gateway::cluster::{Answer, Cluster};
use crate::gateway::extents::{blocks_of, trim_to};
use crate::gateway::volume::ChunkCipher;
use crate::ports::{Completions, Runtime};
use crate::shared::{Content, Route, SharedBlocks};
use levee_buffer::{Bytes, List};
use levee_proto::BLOCK_SIZE;
use levee_proto::units::Extent;
use levee_proto::wire::Reply;
use levee_xts::{Part, ReadData};
use std::rc::Rc;
use std::time::Duration;

/// Each look for late reads visits all of them.
const MIN_PAUSE: Duration = Duration::from_millis(2);

impl<R: Runtime, C: Cluster> Ancestors<R, C> {
    /// The volume itself must have no entry of the blocks, and no write to them in flight. `None`: declined.
    pub fn start_read(self: &Rc<Self>, extent: Extent, queue: &Completions<Completed>, tag: usize) -> Option<()> {
        let (layers, index, blocks) = (self.layers(), extent.chunk_index, blocks_of(&extent));
        let end = self.volume.opened.geometry.address(index, extent.offset) + u64::from(extent.len);
        let usable = layers.iter().take_while(|layer| end <= layer.size && !layer.is_restoring()).count();
        let Some((layer, chunk)) = only_source(&layers, usable, &extent) else {
            let has_all = usable > 0 && usable == layers.len();
            return has_all.then(|| self.start_gather(&layers, extent, queue, tag))?;
        };
        let route =
            |shared: &SharedBlocks| shared.route(layer.source(index), std::slice::from_ref(&blocks), self.volume.id());
        match self.cache().map_or(Route::Bypass, route) {
            Route::Cached(contents) => {
                crate::reached!("fast path: inherited blocks were cached");
                let data = data_of(blocks.start, contents, self.volume.ciphers.of(layer.volume, index));
                queue.completer(tag).complete((trim_to(&extent, data), Trace::default()));
            }
            Route::Fill => return None,
            Route::Bypass => {
                let replica = chunk.preferred(self.volume.node).filter(|_| chunk.pack.is_none())?.clone();
                let (sent, target) = (self.volume.rt.recently(), Target::Whole(extent, queue.completer(tag)));
                self.send(SentRead { index, blocks, replica, ancestor: layer.volume, sent, target });
            }
        }
        Some(())
    }

    pub(super) fn send(self: &Rc<Self>, read: SentRead) {
        let request = Read(read.index, &read.blocks).request(&read.replica);
        let (place, chunk) = (read.replica.place, read.replica.chunk);
        let (this, key) = (self.clone(), self.pending.insert(read));
        self.peers.ask_anybody(place, chunk, request, move |response| this.complete(key, response));
        if !self.pending.is_watched.replace(true) {
            self.volume.rt.spawn(self.clone().watch());
        }
    }

    fn complete(&self, key: usize, response: Answer) {
        let Some((read, response)) = self.pending.remove(key, response) else { return };
        let Ok((reply @ Reply::Read { .. }, data)) = response else { return self.pending.repeat(&read).send(response) };
        let SentRead { index, blocks, replica, ancestor, target, .. } = read;
        let is_local = self.peers.cluster.is_local(replica.place.node);
        // The ancestors of a flattened volume may have been pruned.
        if !self.is_empty()
            && !self.volume.is_stopped()
            && let Ok(response) = Read(index, &blocks).take(&replica, is_local, reply, data)
        {
            crate::reached!("fast path: inherited blocks were read");
            let cipher = self.volume.ciphers.of(ancestor, index);
            match target {
                Target::Whole(extent, completer) => {
                    completer.complete((trim_to(&extent, Found::only(blocks, response, cipher)), Trace::default()));
                }
                Target::Part(part) => part.complete(response, cipher),
            }
        }
    }

    /// Runs while reads are in flight.
    async fn watch(self: Rc<Self>) {
        loop {
            let (now, layers, mut has_late) = (self.volume.rt.now(), self.layers(), false);
            self.pending.expire(now.saturating_sub(LOST));
            let oldest = self.pending.repeat_late(|read| {
                let is_late = read.sent + HEDGE_AFTER <= now;
                let layer = layers.iter().find(|layer| is_late && layer.volume == read.ancestor);
                layer.and_then(|layer| layer.chunk(read.index)).inspect(|chunk| chunk.prefer_next());
                has_late |= is_late;
                is_late || self.volume.is_stopped()
            });
            if has_late {
                self.look_for_more();
            }
            let Some(oldest) = oldest else { return self.pending.is_watched.set(false) };
            self.volume.pause((oldest + HEDGE_AFTER - now).max(MIN_PAUSE)).await;
        }
    }
}

/// The one of the first `usable` ancestors that decides about all the blocks, if that is known without a request.
fn only_source<'a>(layers: &'a [Layer], usable: usize, extent: &Extent) -> Option<(&'a Layer, Rc<SharedChunk>)> {
    for (position, layer) in layers[..usable].iter().enumerate() {
        let Some(chunk) = layer.chunk(extent.chunk_index) else { continue };
        if position + 1 == layers.len() {
            return Some((layer, chunk));
        }
        let present = {
            let presence = chunk.presence.borrow();
            let presence = presence.as_ref()?;
            blocks_of(extent).filter(|block| presence.contains(*block)).count()
        };
        if present > 0 && !crate::mutant!("the fast path skips nearer ancestors") {
            return (present == blocks_of(extent).len()).then_some((layer, chunk));
        }
    }
    None
}

/// The data of consecutive blocks, which stays in the cache.
fn data_of(first: u32, contents: List<Content>, cipher: ChunkCipher<'_>) -> ReadData {
    let mut parts = List::new();
    for (block, content) in (first..).zip(contents) {
        match content {
            Content::Data(data) => parts.push(Part { bytes: Bytes::lent(data), units: cipher.units(block) }),
            _ => parts.extend(zeros(BLOCK_SIZE)),
        }
    }
    ReadData(parts)
}
