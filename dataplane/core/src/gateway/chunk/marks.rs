//! The conditions of a chunk that background tasks and reports look for.

use levee_buffer::List;
use levee_proto::{DiskId, Epoch, Version};

/// What the meta servers want of the quorums of all chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Durability {
    pub min_copies: u8,
    /// The volume has two copies, and goes on with one.
    pub is_pair: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    Allocated,
    InDoubt,
    Unserved,
    /// Empty, and some replica is still to be created.
    Young,
    /// Served, with a member or a fragment that is away, behind or missing.
    Degraded,
    /// Served, with a member that is away or behind.
    Behind,
    /// The same, and its write quorum does not say so.
    BehindUnrecorded,
    /// Served, with fewer current members or sound fragments than it should have.
    Short,
    /// Short, with so many current members.
    NoCopy,
    OneCopy,
    TwoCopies,
    /// Served, but too few members are reachable to acknowledge a write.
    Unwritable,
    /// A member or a fragment has unreadable blocks.
    Damaged,
    DegradedPack,
    UnreadablePack,
    CommitDue,
    /// Some member is not sealed at the last frozen version.
    Unsealed,
    /// Such a member can be sealed now.
    Sealable,
    /// Too few members are sealed for the newest snapshot to be complete.
    DelaysSnapshot,
    PruneDue,
    /// Pruning is due, and all members are current.
    Prunable,
    /// It has a wrong number of members or two on a node, or a member or a fragment is to move.
    Misplaced,
    /// It has more members than it should.
    Surplus,
    /// It has retired replicas.
    Retired,
    /// It has retired replicas, and all members and fragments that are not dead are complete.
    Refilled,
    /// It has retired replicas, and is neither short nor damaged.
    Replaced,
    /// Blocks were zeroed, so it may be empty.
    Zeroed,
    /// Guests have used it lately.
    Active,
    /// It should have another write quorum.
    QuorumDue,
    /// The same, and guests have used it lately.
    QuorumAwaited,
}

/// The condition of a chunk's member or fragment on one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskMark {
    Present,
    /// A member of a chunk in doubt.
    InDoubt,
    /// A member of a decided chunk that is away or behind.
    Behind,
    /// A member that a decided chunk cannot do without, even if no other disk is slow.
    Needed,
    FragmentAway,
}

impl Mark {
    pub(super) const COUNT: usize = Mark::QuorumAwaited as usize + 1;

    /// Whether it depends on [`Context::versions`].
    pub fn is_of_versions(self) -> bool {
        matches!(self, Mark::Unsealed | Mark::Sealable | Mark::DelaysSnapshot | Mark::PruneDue | Mark::Prunable)
    }
}

impl DiskMark {
    pub(super) const COUNT: usize = DiskMark::FragmentAway as usize + 1;
}

/// What the meta servers want of all chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    pub epoch: Epoch,
    pub copies: usize,
    /// None: quorums cannot change.
    pub durability: Option<Durability>,
    pub versions: VersionContext,
}

/// The part that changes with each snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionContext {
    /// The version below the head.
    pub frozen: Version,
    /// The version of the snapshot that is being completed, or else `frozen`.
    pub pending: Version,
    /// If there are older versions: the number of the views, and whether the meta server waits for pruning.
    pub pruning: Option<(u64, bool)>,
}

/// The marks of one chunk, a bit each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    pub(super) bits: u32,
    pub(super) disks: List<(DiskId, u8), 4>,
    /// Members and fragments that are to move.
    pub(super) leaving: u32,
    /// [`super::Chunk::newest`]; `None`: there is no chunk.
    pub(super) newest: Option<Version>,
}

impl Marks {
    pub fn has(&self, mark: Mark) -> bool {
        self.bits & (1 << mark as u32) != 0
    }

    pub(super) fn set(&mut self, mark: Mark, is_set: bool) -> bool {
        self.bits |= u32::from(is_set) << mark as u32;
        is_set
    }

    pub(super) fn on(&self, disk: DiskId) -> u8 {
        self.disks.iter().find(|(other, _)| *other == disk).map_or(0, |(_, bits)| *bits)
    }

    pub(super) fn add_disk(&mut self, disk: DiskId, marks: &[(DiskMark, bool)]) {
        let present = 1 << DiskMark::Present as u8;
        let bits = marks.iter().fold(present, |bits, (mark, is_set)| bits | u8::from(*is_set) << *mark as u8);
        match self.disks.iter_mut().find(|(other, _)| *other == disk) {
            Some((_, before)) => *before |= bits,
            None => self.disks.push((disk, bits)),
        }
    }
}
