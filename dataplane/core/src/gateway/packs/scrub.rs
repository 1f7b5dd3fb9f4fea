//! Reading all fragments of a pack back, and checking their parity. What is bad is marked, and so gets rewritten.

use super::fragments::{Failed, Responses, TIMEOUT};
use super::parity::{are_consistent, odd_one};
use super::{Packs, Unreadable};
use crate::gateway::chunk::Pack;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::count;
use crate::pack::CELL_BLOCKS;
use crate::ports::Runtime;
use levee_proto::BLOCK_SIZE;
use levee_proto::api::FragmentInfo;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    Unreachable,
    Bad,
    /// It does not fit the others. With one spare fragment, any of them may be the wrong one.
    Different,
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Flaw::Unreachable => "cannot be reached",
            Flaw::Bad => "has blocks that cannot be read",
            Flaw::Different => "does not match the parity",
        })
    }
}

#[derive(Default)]
pub struct ScrubbedPack {
    /// Of all fragments.
    pub blocks: u64,
    /// The first flaw of each fragment, by its number.
    pub flaws: BTreeMap<u8, (FragmentInfo, Flaw)>,
}

impl<R: Runtime, C: Cluster> Packs<R, C> {
    /// Scrubs one of the volume's own packs.
    pub async fn scrub(&self, pack: &Pack) -> ScrubbedPack {
        let index = self.index(self.own(pack)).await;
        let end = index.as_ref().map_or(1, |index| index.header.fragment_blocks());
        let (mut found, mut from) = (ScrubbedPack::default(), 0);
        while from < end && !self.volume.is_stopped() {
            let paced = self.volume.pace.begin().await;
            let blocks = from..(from + paced.blocks.min(CELL_BLOCKS)).min(end);
            from = blocks.end;
            let read = self.scrub_blocks(pack, blocks, &mut found).await;
            found.blocks += read;
            count(&self.volume.counters.scrubbed_blocks, read);
            paced.end(read * BLOCK_SIZE as u64).await;
        }
        if let Err(why) = index {
            // Without the index, only the header was checked.
            let flaw = if why == Unreadable::Lost { Flaw::Bad } else { Flaw::Unreachable };
            pack.info().fragments.iter().for_each(|one| _ = found.flaws.entry(one.number).or_insert((*one, flaw)));
        }
        found
    }

    /// Returns how many blocks were read.
    async fn scrub_blocks(&self, pack: &Pack, blocks: Range<u32>, found: &mut ScrubbedPack) -> u64 {
        let (of, mut fragments) = (self.own(pack), pack.info().fragments.clone());
        fragments.retain(|fragment| !found.flaws.contains_key(&fragment.number));
        let Responses { known, failed } = self.read_each(of, &fragments, &blocks, TIMEOUT).await;
        for (fragment, why) in failed {
            let flaw = if why == Failed::Bad { Flaw::Bad } else { Flaw::Unreachable };
            found.flaws.insert(fragment.number, (fragment, flaw));
        }
        if !are_consistent(pack.code, &known) && !crate::mutant!("scrubbing ignores parity") {
            let wrong = odd_one(pack.code, &known);
            let blamed = wrong.or(known.last().map(|(number, _)| *number));
            for fragment in fragments.iter().filter(|fragment| Some(fragment.number) == blamed) {
                found.flaws.insert(fragment.number, (*fragment, Flaw::Different));
                if wrong.is_some() {
                    self.mark_wrong(of, fragment, "it does not match the parity");
                }
            }
        }
        (known.len() * blocks.len()) as u64
    }
}
