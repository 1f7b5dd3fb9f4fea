//! What a member that is behind misses, and what has to be done next to bring it up to date.

use super::entry_set::EntrySet;
use levee_proto::{Seq, Version};
use std::ops::Range;

/// How up to date a member is.
pub enum Sync {
    /// It adopted this epoch and misses nothing but writes that it owes.
    Current,
    /// It misses something.
    Behind(Missing),
}

/// The replica itself, at its daemon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Replica {
    /// It does not exist there yet.
    ToCreate,
    /// It lost entries, and refuses to be read until it has adopted the epoch.
    Unreadable,
    #[default]
    Readable,
}

/// What is known of the entries that the replica holds.
#[derive(Default)]
pub enum Entries {
    /// All but those that are noted as missing.
    #[default]
    Known,
    /// All have to be compared with another member's. What is noted as missing was missed since.
    Unknown {
        /// The replica lost entries: not even what it acknowledged in this epoch can be relied on.
        is_damaged: bool,
        /// Entries of which it has received the newest state since.
        renewed: EntrySet,
    },
}

/// The next step of bringing a member up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Create,
    Compare,
    Copy,
    /// Make sure that it does not differ below the commit point.
    Check,
    Adopt,
    Finish,
}

/// What a member misses.
#[derive(Default)]
pub struct Missing {
    pub(super) replica: Replica,
    pub(super) entries: Entries,
    /// It has yet to adopt this epoch.
    pub(super) to_adopt: bool,
    /// Entries to send.
    pub(super) dirty: EntrySet,
    /// Entries being sent right now: dirty again if that fails.
    pub(super) sending: EntrySet,
    /// The comparison has left out the entries up to this commit point.
    pub(super) unchecked: Seq,
}

impl Missing {
    /// The replica, which is new with its chunk: created, it misses only what was written meanwhile.
    pub fn creation() -> Missing {
        Missing { replica: Replica::ToCreate, ..Missing::default() }
    }

    /// All is unknown: the entries have to be compared, and the epoch adopted.
    pub fn unknown() -> Missing {
        let entries = Entries::Unknown { is_damaged: false, renewed: EntrySet::default() };
        Missing { entries, to_adopt: true, ..Missing::default() }
    }

    /// Everything: the replica is to be created, and filled.
    pub fn newcomer() -> Missing {
        Missing { replica: Replica::ToCreate, ..Missing::unknown() }
    }

    /// Nothing of the decided state, which it only has to adopt.
    pub fn adoption() -> Missing {
        Missing { to_adopt: true, ..Missing::default() }
    }

    pub fn next_step(&self) -> Step {
        match self {
            Missing { replica: Replica::ToCreate, .. } => Step::Create,
            Missing { entries: Entries::Unknown { .. }, .. } => Step::Compare,
            Missing { dirty, .. } if !dirty.is_empty() => Step::Copy,
            Missing { unchecked, .. } if *unchecked > Seq::ZERO => Step::Check,
            Missing { to_adopt: true, .. } => Step::Adopt,
            _ => Step::Finish,
        }
    }

    pub(super) fn is_nothing(&self) -> bool {
        self.next_step() == Step::Finish && self.sending.is_empty()
    }

    pub(super) fn is_unknown(&self) -> bool {
        matches!(self.entries, Entries::Unknown { .. })
    }

    /// Whether the replica lost entries and has not been compared since.
    pub fn is_damaged(&self) -> bool {
        matches!(self.entries, Entries::Unknown { is_damaged: true, .. })
    }

    /// Entries of which it is not known that the member holds them, if its entries are known at all.
    pub fn doubtful(&self) -> EntrySet {
        let mut entries = self.dirty.clone();
        entries.extend(&self.sending);
        entries
    }

    /// The entries have to be compared, and the epoch adopted, because the replica lost some.
    pub(super) fn lose_entries(&mut self, is_damaged: bool) {
        let is_damaged = is_damaged || self.is_damaged();
        self.entries = Entries::Unknown { is_damaged, renewed: EntrySet::default() };
        self.to_adopt = true;
    }

    pub(super) fn adopted(&mut self) {
        self.to_adopt = false;
        if self.replica == Replica::Unreadable {
            self.replica = Replica::Readable;
        }
    }

    /// The entries were compared with another member's: `doubtful` are those that the other may not hold itself,
    /// `different` those in which the two differ, `newest` those of which this member holds the newest state.
    pub(super) fn compared(&mut self, mut doubtful: EntrySet, different: &[(u32, Version)], newest: &[(u32, Version)]) {
        let is_damaged = self.is_damaged();
        let newest = newest.iter().filter(|(b, v)| !is_damaged && doubtful.contains(*b, *v)).copied();
        let newest: Vec<_> = newest.collect();
        if crate::mutant!("the source of a comparison is whole") {
            doubtful = EntrySet::default();
        }
        different.iter().for_each(|(block, version)| doubtful.insert(*block, *version));
        newest.iter().for_each(|(block, version)| doubtful.remove(*block, *version));
        if let Entries::Unknown { renewed, .. } = std::mem::take(&mut self.entries) {
            // What it received after it was listed.
            doubtful.subtract(&renewed);
        }
        self.dirty.extend(&doubtful);
    }

    /// One version of these runs of blocks is about to be sent.
    pub(super) fn begin_sending(&mut self, runs: &[Range<u32>], version: Version) {
        for run in runs {
            self.dirty.remove_range(run.clone(), version);
            self.sending.insert_range(run.clone(), version);
        }
    }

    /// It has received these blocks of what was being sent, but for those that a write has taken out meanwhile. The
    /// rest is to be sent again.
    pub(super) fn end_sending(&mut self, received: &[u32], version: Version) {
        let mut failed = std::mem::take(&mut self.sending);
        received.iter().for_each(|block| failed.remove(*block, version));
        self.dirty.extend(&failed);
    }

    /// What was being sent did not arrive.
    pub(super) fn abort_sending(&mut self) {
        self.end_sending(&[], Version(0));
    }

    pub(super) fn miss(&mut self, blocks: Range<u32>, version: Version) {
        if let Entries::Unknown { renewed, .. } = &mut self.entries {
            renewed.remove_range(blocks.clone(), version);
        }
        self.dirty.insert_range(blocks, version);
    }

    pub(super) fn renew(&mut self, blocks: Range<u32>, version: Version) {
        self.dirty.remove_range(blocks.clone(), version);
        self.sending.remove_range(blocks.clone(), version);
        if let Entries::Unknown { renewed, .. } = &mut self.entries {
            renewed.insert_range(blocks, version);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Both may lack the same acknowledged write. The member would then count as current, and serve stale data.
    #[test]
    fn an_entry_that_the_source_may_lack_is_copied_although_both_agree() {
        let (mut missing, mut doubtful) = (Missing::unknown(), EntrySet::default());
        let (stale, newest, renewed) = (0, 1, 2);
        doubtful.insert_range(0..3, Version::FIRST);
        missing.renew(renewed..renewed + 1, Version::FIRST);
        missing.compared(doubtful, &[], &[(newest, Version::FIRST)]);
        assert_eq!(missing.next_step(), Step::Copy);
        let to_copy = [stale, newest, renewed].map(|block| missing.dirty.contains(block, Version::FIRST));
        assert_eq!(to_copy, [true, false, false]);
    }
}
