//! The replicas that the meta servers keep until their replacements are complete.

use super::Volume;
use crate::gateway::chunk::Chunk;
use crate::ports::Runtime;
use levee_proto::api::{ChunkInfo, RetiredReplica};
use levee_proto::{ChunkId, DiskId};
use std::rc::Rc;

/// The retired replicas of one chunk and its pack.
#[derive(Clone)]
pub struct Retired {
    chunk: ChunkId,
    pub replicas: Vec<RetiredReplica>,
    /// This gateway has made the replacements, so it would know of holes in them.
    pub is_checked: bool,
    /// The sessions, and the number of unreadable entries, with which they had nothing more to give.
    pub exhausted: Option<(Vec<(DiskId, u64)>, usize)>,
}

impl<R: Runtime> Volume<R> {
    /// `is_own`: a request of this gateway has retired them.
    pub fn note_retired(&self, info: &ChunkInfo, is_own: bool) {
        let mut all = self.retired.borrow_mut();
        let is_checked = is_own && all.remove(&info.index).is_none_or(|before| before.is_checked);
        if !info.retired.is_empty() {
            let replicas = info.retired.clone();
            all.insert(info.index, Retired { chunk: info.chunk, replicas, is_checked, exhausted: None });
        }
    }

    /// The chunks that have retired replicas.
    pub fn with_retired(&self) -> Vec<(Rc<Chunk>, Retired)> {
        let mut found = Vec::new();
        self.retired.borrow_mut().retain(|index, retired| {
            let chunk = self.chunks.get(*index).filter(|it| it.id == retired.chunk && !retired.replicas.is_empty());
            chunk.map(|chunk| found.push((chunk, retired.clone()))).is_some()
        });
        found
    }

    /// Whether unreadable blocks were found in the chunk or its pack, by any gateway.
    pub fn is_damaged(&self, chunk: &Chunk) -> bool {
        chunk.has_damage() || self.suspects.chunks.borrow().contains_key(&chunk.index)
    }
}
