//! Which data a member can drop, judged by entries that can never become void. Pure.
//!
//! Replicas prune by themselves only up to their commit point, which stands still while a member is behind or a write
//! waits for space. Then the gateway decides, and has the data dropped by a repair.

use levee_proto::view::Keep;
use levee_proto::wire::{BlockEntry, BlockKind};
use levee_proto::{Epoch, Seq, Version};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Entries that can never become void: of each block and version the newest, in the order of listings.
#[derive(Default)]
pub struct FinalEntries(BTreeMap<(u32, Reverse<Version>), BlockEntry>);

impl FromIterator<BlockEntry> for FinalEntries {
    fn from_iter<I: IntoIterator<Item = BlockEntry>>(entries: I) -> FinalEntries {
        let mut all = FinalEntries::default();
        for entry in entries {
            let known = all.0.entry((entry.block, Reverse(entry.version))).or_insert(entry);
            if entry.seq > known.seq {
                *known = entry;
            }
        }
        all
    }
}

impl FinalEntries {
    /// The repairs, in `epoch`, that drop those of a member's entries whose data no live view can read any more.
    pub fn garbage(&self, held: &[BlockEntry], keep: &Keep, epoch: Epoch) -> Vec<BlockEntry> {
        held.iter().filter(|e| e.kind == BlockKind::Data).filter_map(|e| self.replacement(e, keep, epoch)).collect()
    }

    fn replacement(&self, entry: &BlockEntry, keep: &Keep, epoch: Epoch) -> Option<BlockEntry> {
        let key = (entry.block, Reverse(entry.version));
        let newer = || self.0.range((entry.block, Reverse(Version::MAX))..key).map(|(_, newer)| newer);
        let chain: Vec<Version> = newer().map(|newer| newer.version).chain([entry.version]).collect();
        if keep.reads(&chain, chain.len() - 1) {
            // A discard that the member has missed.
            return self.0.get(&key).filter(|known| known.kind == BlockKind::Zero && known.seq > entry.seq).copied();
        }
        if entry.seq.epoch() < epoch {
            return Some(BlockEntry { kind: BlockKind::Absent, seq: Seq::ZERO, crc: 0, ..*entry });
        }
        // Entries of this epoch merge by seq, so only a tombstone replaces one. Nobody reads it, and the replica prunes
        // it later. With the seq of what hides it, it also wins against writes of its version that arrive late.
        let seq = newer().map(|newer| newer.seq).max().filter(|seq| *seq > entry.seq)?;
        Some(BlockEntry { kind: BlockKind::Zero, seq, crc: 0, ..*entry })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::View;

    fn entry(kind: BlockKind, version: u32, epoch: u32, counter: u64) -> BlockEntry {
        BlockEntry { block: 7, kind, version: Version(version), seq: Seq::new(Epoch(epoch), counter), crc: 0 }
    }

    fn garbage(held: &[BlockEntry], known: &[BlockEntry], views: &[u32]) -> Vec<BlockEntry> {
        let views: Vec<View> = views.iter().map(|v| View { version: Version(*v), ..View::default() }).collect();
        known.iter().copied().collect::<FinalEntries>().garbage(held, &Keep::new(&views), Epoch(2))
    }

    #[test]
    fn data_is_dropped_only_where_a_final_entry_hides_it_from_all_views() {
        let (old, new) = (entry(BlockKind::Data, 1, 2, 5), entry(BlockKind::Data, 2, 2, 9));
        assert_eq!(garbage(&[new, old], &[old], &[2]), [], "the newer write may turn out void");
        assert_eq!(garbage(&[new, old], &[new, old], &[1, 2]), [], "a snapshot reads it");
        assert_eq!(garbage(&[new, old], &[new, old], &[2]), [entry(BlockKind::Zero, 1, 2, 9)]);
        assert_eq!(garbage(&[entry(BlockKind::Data, 1, 1, 5)], &[new], &[2]), [entry(BlockKind::Absent, 1, 0, 0)]);
    }

    #[test]
    fn a_missed_discard_is_applied_unless_the_data_is_newer() {
        let discard = entry(BlockKind::Zero, 1, 2, 6);
        assert_eq!(garbage(&[entry(BlockKind::Data, 1, 2, 5)], &[discard], &[1]), [discard]);
        assert_eq!(garbage(&[entry(BlockKind::Data, 1, 2, 7)], &[discard], &[1]), []);
    }
}
