//! The replicas that the meta servers keep until their replacements are complete.

use crate::gateway::chunk::{Chunk, ChunkTable};
use levee_proto::api::{ChunkInfo, RetiredReplica};
use levee_proto::{ChunkId, DiskId};
use std::cell::RefCell;
use std::collections::BTreeMap;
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

/// By the index of the chunk.
#[derive(Default)]
pub struct RetiredTable(RefCell<BTreeMap<u32, Retired>>);

impl RetiredTable {
    /// `is_own`: a request of this gateway has retired them.
    pub fn note(&self, info: &ChunkInfo, is_own: bool) {
        let mut all = self.0.borrow_mut();
        let before = all.remove(&info.index).filter(|before| before.chunk == info.chunk);
        let is_checked = is_own && before.as_ref().is_none_or(|before| before.is_checked);
        // The responses about a chunk and about its pack can overtake each other, so only a release removes any.
        let mut replicas = before.map_or(Vec::new(), |before| before.replicas);
        replicas.retain(|known| !info.retired.contains(known));
        replicas.extend(&info.retired);
        if !replicas.is_empty() {
            all.insert(info.index, Retired { chunk: info.chunk, replicas, is_checked, exhausted: None });
        }
    }

    pub fn update(&self, index: u32, change: impl FnOnce(&mut Retired)) {
        if let Some(retired) = self.0.borrow_mut().get_mut(&index) {
            change(retired);
        }
    }

    /// The chunks that have retired replicas.
    pub fn among(&self, chunks: &ChunkTable) -> Vec<(Rc<Chunk>, Retired)> {
        let mut found = Vec::new();
        self.0.borrow_mut().retain(|index, retired| {
            let chunk = chunks.get(*index).filter(|it| it.id == retired.chunk && !retired.replicas.is_empty());
            chunk.map(|chunk| found.push((chunk, retired.clone()))).is_some()
        });
        found
    }
}
