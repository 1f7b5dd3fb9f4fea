//! Finding the content of a fragment that is to be written again.
//!
//! Any fragment may hold wrong bytes under right checksums. A wrong block that is written would outvote the right ones.
//!
//! Invariants:
//! - What is decoded is checked against all spare fragments that respond.
//! - A readable block is replaced only if its fragment is known to be the wrong one.
//! - A block is left out only if the old fragment is gone or has twice failed to return it.

use super::fragments::{Failed, Responses};
use super::parity::{are_consistent, decode, odd_one};
use super::{Packs, Unreadable};
use crate::gateway::chunk::Pack;
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use levee_buffer::Bytes;
use std::ops::Range;
use std::time::Duration;

/// A slower fragment is left out.
const PATIENCE: Duration = Duration::from_secs(5);

/// Why some blocks were not restored together.
struct Failure {
    /// Single blocks may fare better.
    is_local: bool,
    outcome: Unreadable,
}

impl<R: Runtime, C: Cluster> Packs<R, C> {
    /// Those of the blocks that are not lost, in runs.
    pub async fn restore(&self, pack: &Pack, number: u8, blocks: Range<u32>) -> Result<Vec<(u32, Bytes)>, Unreadable> {
        if let Some(old) = pack.fragment(number).filter(|_| pack.is_sound(number))
            && let Ok(data) = self.read_directly(self.own(pack), &old, &blocks, PATIENCE).await
        {
            return Ok(vec![(blocks.start, data)]);
        }
        match self.restore_run(pack, number, &blocks, false).await {
            Ok(data) => return Ok(vec![(blocks.start, data)]),
            Err(Failure { is_local: false, outcome: Unreadable::Unavailable }) => return Err(Unreadable::Unavailable),
            Err(_) => {}
        }
        let mut found = vec![];
        for block in blocks {
            for is_retry in [false, true] {
                let restored = self.restore_run(pack, number, &(block..block + 1), is_retry).await;
                match restored.map_err(|failure| failure.outcome) {
                    Err(Unreadable::Lost) => continue,
                    other => found.push((block, other?)),
                }
                break;
            }
        }
        Ok(found)
    }

    async fn restore_run(
        &self,
        pack: &Pack,
        number: u8,
        blocks: &Range<u32>,
        is_retry: bool,
    ) -> Result<Bytes, Failure> {
        // A retry also asks disks that are not fenced: a dead one may still respond.
        let (code, mut asked) = (pack.code, pack.info().fragments.clone());
        asked.retain(|fragment| is_retry || !pack.is_away(fragment.number));
        let Responses { mut known, mut failed } = self.read_each(self.own(pack), &asked, blocks, PATIENCE).await;
        self.add_retired(self.own(pack), blocks, &mut known).await;
        failed.retain(|(one, _)| known.iter().all(|(number, _)| *number != one.number));
        let bad: Vec<u8> = failed.iter().filter(|(_, why)| *why == Failed::Bad).map(|(one, _)| one.number).collect();
        let has = |known: &[(u8, Bytes)], number| known.iter().find(|one| one.0 == number).map(|one| one.1.clone());
        let is_erased =
            |other: &u8| bad.contains(other) || (has(&known, *other).is_none() && self.is_gone(self.own(pack), *other));
        let (erased, is_old_erased) = ((0..code.width()).filter(is_erased).count(), is_erased(&number));
        let is_any_awaited = known.len() + erased < usize::from(code.width()) || self.volume.is_stopped();
        let fail = |is_local, is_lost| {
            Err(Failure { is_local, outcome: if is_lost { Unreadable::Lost } else { Unreadable::Unavailable } })
        };
        if !are_consistent(code, &known) && !crate::mutant!("a rebuilt fragment is not checked") {
            let suspect = known.iter().map(|one| one.0).find(|other| pack.is_wrong(*other) && blocks.len() == 1);
            let wrong = odd_one(code, &known).or(suspect);
            if let Some(fragment) = wrong.and_then(|wrong| pack.fragment(wrong)) {
                self.mark_wrong(self.own(pack), &fragment, "it does not match the parity");
            }
            known.retain(|one| Some(one.0) != wrong);
            if !are_consistent(code, &known) {
                // A read of such a block finds the wrong fragment, by the pack's own checksums.
                let old = has(&known, number).filter(|_| blocks.len() == 1);
                return old.map_or_else(|| fail(true, is_old_erased && !is_any_awaited), Ok);
            }
        }
        let (old, needed) = (has(&known, number), usize::from(code.data));
        let is_unchecked = pack.is_wrong(number) && known.len() <= needed;
        match old {
            Some(_) if is_unchecked && (is_any_awaited || blocks.len() > 1) => fail(!is_any_awaited, false),
            Some(old) => Ok(old),
            None if known.len() < needed => fail(!bad.is_empty(), is_old_erased && erased > code.parity.into()),
            None => Ok(decode(code, &known[..needed], number)),
        }
    }
}
