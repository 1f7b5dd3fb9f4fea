//! One member of a chunk: a replica as the gateway knows it.

use super::entry_set::EntrySet;
use super::missing::{Entries, Missing, Replica, Sync};
use super::write_op::WriteOp;
use super::writes::Writes;
use crate::bitmap::BlockSet;
use levee_proto::api::ReplicaPlace;
use levee_proto::wire::BlockEntry;
use levee_proto::{Seq, Version};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// A member that owes more writes is slow, and not worth finding out whether it could be read.
const MAX_OWED_WHEN_READ: usize = 4096;

/// What a daemon says of a replica when it is fenced.
#[derive(Clone, Copy)]
pub struct Found {
    /// It adopted this epoch.
    pub adopted: bool,
    pub damaged: bool,
    /// The largest seq that it holds.
    pub max_seq: Seq,
    pub commit: Seq,
    pub sealed: Version,
}

pub struct Member {
    pub place: ReplicaPlace,
    /// When it left the chunk. Its slot is kept for a while: answers to what it was asked may still come.
    pub(super) gone: Option<Duration>,
    /// The replica is known to have existed in this epoch.
    pub(super) made: bool,
    /// Its daemon is fenced and reachable and the replica exists: writes are sent to it.
    pub(super) live: bool,
    /// A step of bringing it up to date is under way.
    pub(super) busy: bool,
    pub(super) sync: Sync,
    /// Entries that it holds and could not read when it was last asked. It may miss them as well, to be sent them
    /// again.
    pub(super) bad: EntrySet,
    /// The largest seq of this epoch that it acknowledged, in a write or a repair.
    pub(super) acked: Seq,
    /// The last commit point that it acknowledged.
    pub(super) committed: Seq,
    pub(super) late: Option<Box<LateEntries>>,
    /// It holds everything that was ever written at versions up to this one, and knows that.
    pub(super) sealed: Version,
    /// Writes sent in this session that it has not acknowledged.
    pub(super) owes: Writes,
    /// Of those: the blocks of which it acknowledged something newer.
    overtaken: BTreeMap<Seq, BlockSet>,
}

/// See `late.rs`.
#[derive(Default)]
pub struct LateEntries {
    /// The oldest first.
    pub(super) entries: Vec<BlockEntry>,
    /// Writes with this counter or a larger one were sent after they were stored.
    pub(super) next: u64,
    /// The member has returned without one of them.
    pub(super) are_lost: bool,
}

impl Member {
    pub fn new(place: ReplicaPlace, missing: Missing) -> Member {
        Member {
            place,
            gone: None,
            made: false,
            live: false,
            busy: false,
            sync: Sync::Behind(missing),
            bad: EntrySet::default(),
            acked: Seq::ZERO,
            committed: Seq::ZERO,
            late: None,
            sealed: Version(0),
            owes: Writes::default(),
            overtaken: BTreeMap::new(),
        }
    }

    /// Whether it has left the chunk.
    pub fn is_gone(&self) -> bool {
        self.gone.is_some()
    }

    /// Whether writes are sent to it.
    pub fn is_live(&self) -> bool {
        self.live
    }

    /// Whether it has everything and is sent what is written.
    pub fn is_good(&self) -> bool {
        self.live && self.is_current()
    }

    pub(super) fn is_current(&self) -> bool {
        matches!(self.sync, Sync::Current)
    }

    /// What it misses, if anything.
    pub fn missing(&self) -> Option<&Missing> {
        match &self.sync {
            Sync::Current => None,
            Sync::Behind(missing) => Some(missing),
        }
    }

    /// It may miss something from now on.
    pub(super) fn fall_behind(&mut self) -> &mut Missing {
        if self.is_current() {
            self.sync = Sync::Behind(Missing::default());
        }
        match &mut self.sync {
            Sync::Behind(missing) => missing,
            Sync::Current => unreachable!("it was put behind"),
        }
    }

    /// Notes that the member misses this version of `blocks`.
    pub(super) fn miss(&mut self, blocks: Range<u32>, version: Version) {
        self.bad.remove_range(blocks.clone(), version);
        self.fall_behind().miss(blocks, version);
    }

    /// Notes that the member could not read an entry that it holds, and is to be sent it again.
    pub(super) fn miss_bad(&mut self, block: u32, version: Version) {
        self.miss(block..block + 1, version);
        self.bad.insert(block, version);
    }

    /// It acknowledged a write: what it owes of older ones to these entries does not matter any more.
    pub(super) fn overtake(&mut self, op: &WriteOp) {
        let same = |older: &WriteOp| older.version == op.version && older.overlaps(&op.blocks());
        for older in self.owes.before(op.seq).filter(|older| same(older)) {
            let blocks = op.block.max(older.block)..op.blocks().end.min(older.blocks().end);
            self.overtaken.entry(older.seq).or_default().insert_range(blocks);
        }
    }

    /// It does not get a write that it owes: it misses the blocks of which it has nothing newer.
    pub(super) fn miss_write(&mut self, op: &WriteOp) {
        let newer = self.overtaken.remove(&op.seq).unwrap_or_default();
        op.blocks().filter(|b| !newer.contains(*b)).for_each(|b| self.miss(b..b + 1, op.version));
    }

    /// It does not owe the write any more.
    pub(super) fn forgive(&mut self, op: &WriteOp) {
        self.owes.remove(op.seq);
        self.overtaken.remove(&op.seq);
    }

    /// It has the newest state of this version of these blocks.
    pub(super) fn renew(&mut self, blocks: Range<u32>, version: Version) {
        self.bad.remove_range(blocks.clone(), version);
        if let Sync::Behind(missing) = &mut self.sync {
            missing.renew(blocks, version);
        }
    }

    /// Its daemon is back and fenced, and says this of the replica. `is_new`: the replica is as old as this epoch.
    /// Returns whether it lost what it had.
    pub(super) fn readmit(&mut self, found: Option<Found>, is_new: bool) -> bool {
        let Sync::Behind(missing) = &mut self.sync else { return false };
        missing.replica = match found {
            None => Replica::ToCreate,
            Some(Found { damaged: true, .. }) => Replica::Unreadable,
            Some(_) => Replica::Readable,
        };
        let had_adopted = !missing.is_unknown() && !missing.to_adopt;
        let lacks_late = self.late.as_ref().is_some_and(|late| late.are_lost);
        let lacks_repair = |f: Found| lacks_late || f.commit < self.committed;
        let is_lost = match found {
            None => self.made || !is_new,
            // If it had adopted the epoch, and has not: whatever happened there, its entries are not what they were.
            // Nor are they if it lacks what it acknowledged: a rotted last batch of its log looks like one that was
            // torn by a crash.
            Some(f) => f.damaged || f.max_seq < self.acked || lacks_repair(f) || (!f.adopted && had_adopted),
        };
        let is_lost = is_lost && !crate::mutant!("what a copy lost is not compared");
        if is_lost {
            crate::reached!("member came back without what it had");
            missing.lose_entries(self.made);
            (self.acked, self.committed, self.late) = (Seq::ZERO, Seq::ZERO, None);
        } else if !missing.is_unknown() {
            missing.to_adopt = found.is_some_and(|f| !f.adopted);
        }
        self.live = found.is_some();
        self.made |= self.live;
        self.sealed = found.filter(|_| !is_lost).map_or(Version(0), |f| f.sealed);
        is_lost
    }

    /// Whether others may be sent what it holds.
    pub fn is_source(&self) -> bool {
        self.is_known() && self.missing().is_none_or(|m| m.replica == Replica::Readable)
    }

    /// Whether what it holds can be told from what it is noted to miss.
    pub fn is_known(&self) -> bool {
        let is_known = |m: &Missing| m.replica != Replica::ToCreate && matches!(m.entries, Entries::Known);
        self.live && self.missing().is_none_or(is_known)
    }

    /// Whether it has adopted this epoch, as far as we know.
    pub(super) fn has_adopted(&self) -> bool {
        self.missing().is_none_or(|m| !m.to_adopt)
    }

    /// Whether it holds the newest state of these blocks.
    fn holds(&self, blocks: &Range<u32>) -> bool {
        self.is_known()
            && !self.missing().is_some_and(|m| m.dirty.meets(blocks) || m.sending.meets(blocks))
            && self.owes.len() <= MAX_OWED_WHEN_READ
            && !self.owes.iter().any(|op| op.overlaps(blocks))
    }

    /// Whether it is noted to miss this version of a block.
    pub(super) fn misses(&self, block: u32, version: Version) -> bool {
        self.missing().is_some_and(|m| m.dirty.contains(block, version) || m.sending.contains(block, version))
    }

    fn owes_entry(&self, block: u32, version: Version) -> bool {
        self.owes.iter().any(|op| op.version == version && op.overlaps(&(block..block + 1)))
    }

    /// Whether it holds the newest state of this version of a block.
    pub(super) fn holds_entry(&self, block: u32, version: Version) -> bool {
        self.is_known() && !self.misses(block, version) && !self.owes_entry(block, version)
    }

    /// Whether it holds the newest state of this version of a block, and has not failed to read it.
    pub(super) fn gives(&self, block: u32, version: Version) -> bool {
        self.holds_entry(block, version) && !self.bad.contains(block, version)
    }

    /// Whether it is there and cannot give this version of a block, nor is about to.
    pub(super) fn lacks(&self, block: u32, version: Version) -> bool {
        let cannot = self.bad.contains(block, version) || self.misses(block, version);
        self.is_known() && cannot && !self.owes_entry(block, version)
    }

    /// Whether guests may read these blocks from it.
    pub fn is_readable(&self, blocks: &Range<u32>) -> bool {
        (self.has_adopted() || crate::mutant!("read before adopted")) && self.holds(blocks)
    }

    /// It becomes current if nothing is missing any more.
    pub(super) fn become_current(&mut self) {
        if self.missing().is_some_and(Missing::is_nothing) {
            self.sync = Sync::Current;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gateway::chunk::Payload;
    use levee_buffer::Bytes;
    use levee_proto::{DiskId, Epoch, NodeId, ReplicaId};
    use std::rc::Rc;

    fn write(counter: u64, blocks: Range<u32>) -> Rc<WriteOp> {
        let seq = Seq::new(Epoch(1), counter);
        Rc::new(WriteOp::new(seq, Version(1), blocks, Payload::data(Bytes::new()), None))
    }

    /// A full disk refused a write, had room for the next one to the same block, and is abandoned for the first: it
    /// holds the newest state, perhaps alone.
    #[test]
    fn a_write_that_is_given_up_hides_nothing_newer() {
        let place = ReplicaPlace { replica: ReplicaId(1), disk: DiskId(1), node: NodeId(1) };
        let mut member = Member::new(place, Missing::default());
        member.live = true;
        let (refused, newer) = (write(1, 1..5), write(2, 2..4));
        member.owes.insert(&refused);
        member.overtake(&newer);
        member.miss_write(&refused);
        member.forgive(&refused);
        assert!(member.holds(&(2..4)) && !member.holds(&(1..2)) && !member.holds(&(4..5)));
        assert!(member.overtaken.is_empty());
    }
}
