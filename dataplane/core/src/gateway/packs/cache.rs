//! The indexes of the packs that were read last.

use crate::pack::Index;
use levee_proto::ChunkId;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Enough for about 100 GiB of data that was written once.
const MAX_BYTES: usize = 16 << 20;

#[derive(Default)]
pub struct Indexes {
    /// With the number of their last use.
    by_pack: BTreeMap<ChunkId, (Rc<Index>, u64)>,
    uses: u64,
    bytes: usize,
}

impl Indexes {
    pub fn get(&mut self, pack: ChunkId) -> Option<Rc<Index>> {
        let (index, used) = self.by_pack.get_mut(&pack)?;
        self.uses += 1;
        *used = self.uses;
        Some(index.clone())
    }

    pub fn insert(&mut self, index: Rc<Index>) {
        self.remove(index.header.pack);
        self.bytes += index.size();
        while self.bytes > MAX_BYTES
            && let Some((oldest, _)) = self.by_pack.iter().min_by_key(|(_, (_, used))| *used)
        {
            self.remove(*oldest);
        }
        self.by_pack.insert(index.header.pack, (index, self.uses));
    }

    fn remove(&mut self, pack: ChunkId) {
        self.bytes -= self.by_pack.remove(&pack).map_or(0, |(index, _)| index.size());
    }
}
