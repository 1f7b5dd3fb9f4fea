//! Chunks come into being when a group of them is first written.

use super::Writer;
use crate::gateway::chunk::Chunk;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{Invalid, Stopped, check_chunks};
use crate::ports::Runtime;
use crate::sync::Event;
use levee_proto::api::ChunkInfo;
use std::collections::BTreeSet;
use std::rc::Rc;

impl<R: Runtime, C: Cluster> Writer<R, C> {
    /// The chunk at `index`, allocated with its whole group if it is not there yet. The group after it
    /// is allocated ahead, so that a sequential writer does not wait for the meta server.
    pub async fn allocated(self: &Rc<Self>, index: u32) -> Result<Rc<Chunk>, Stopped> {
        self.volume.check_writable()?;
        let (geometry, chunks) = (self.volume.opened.geometry, &self.volume.chunks);
        let group = geometry.group_of(index);
        self.allocate_group(group.start);
        if group.end < geometry.chunk_count(self.volume.size()) && chunks.get(group.end).is_none() {
            self.allocate_group(group.end);
        }
        loop {
            self.volume.check_stopped()?;
            if let Some(chunk) = chunks.get(index) {
                return Ok(chunk);
            }
            self.allocate_group(group.start);
            let waiting = self.allocating.borrow().get(&group.start).map(Event::listen);
            if let Some(done) = waiting {
                done.await;
            }
        }
    }

    /// Begins to allocate what is not there of a group, unless that is going on.
    fn allocate_group(self: &Rc<Self>, first: u32) {
        let group = self.volume.opened.geometry.group_of(first);
        let missing: Vec<u32> = group.filter(|index| self.volume.chunks.get(*index).is_none()).collect();
        if self.allocating.borrow().contains_key(&first) || missing.is_empty() {
            return;
        }
        self.allocating.borrow_mut().insert(first, Event::new());
        let this = self.clone();
        self.volume.rt.spawn(async move {
            let check = |chunks: &[ChunkInfo]| this.check_allocated(&missing, chunks);
            for info in this.peers.allocate(missing.clone(), check).await.unwrap_or_default() {
                let chunk = this.volume.add_chunk(&info, true);
                this.peers.sessions_of(&chunk);
            }
            let done = this.allocating.borrow_mut().remove(&first);
            done.iter().for_each(Event::notify);
        });
    }

    /// Whether the chunks are those asked for, each once.
    fn check_allocated(&self, indexes: &[u32], chunks: &[ChunkInfo]) -> Result<(), Invalid> {
        check_chunks(&self.volume.opened, self.volume.size(), chunks)?;
        let got: BTreeSet<u32> = chunks.iter().map(|c| c.index).collect();
        let is_asked_for = got.len() == chunks.len() && got.iter().eq(indexes);
        if is_asked_for { Ok(()) } else { Err(Invalid(format!("asked for {indexes:?}, it gave {got:?}"))) }
    }

    /// The gateway stopped: nobody will get chunks any more.
    pub fn stop_allocating(&self) {
        self.allocating.borrow().values().for_each(Event::notify);
    }
}
