//! What the gateway knows of one chunk: its members, and the writes that not all of them have yet. No requests are made
//! here.
//!
//! Invariant: what a live member does not hold is noted. For every block and every write that it was to receive since
//! it has been brought up to date, it has acknowledged the write, or the write is among those that it *owes*, or the
//! block is among those that it *misses*. A block can be read, or copied, from every member that neither owes nor
//! misses anything of it: several members of which each misses something can so heal each other.

mod acknowledge;
mod bad;
mod census;
mod changes;
mod commit;
mod entry_set;
mod late;
mod leaving;
mod load;
mod locks;
mod marking;
mod marks;
mod member;
mod membership;
mod missing;
mod newest;
mod pack;
mod positions;
mod presence;
mod progress;
mod prune;
mod quorum;
mod replica_set;
mod retired;
mod round_trip;
mod seal;
mod slots;
mod sources;
mod state;
mod surplus;
mod table;
mod trace;
mod traffic;
mod wish;
mod write_op;
mod writes;

pub use census::Census;
pub use late::has_kept;
pub use leaving::Leaving;
pub use locks::{Held, Mode};
pub use marks::{Context, DiskMark, Durability, Mark, VersionContext};
pub use member::{Found, Member};
pub use missing::Step;
pub use newest::{distinct_readings, read_alike};
pub use pack::{Pack, Swap, are_seen};
pub use positions::Positions;
pub use progress::Retired;
pub use replica_set::Plan;
pub use round_trip::RoundTrip;
pub use slots::{Slot, Slots};
pub use sources::ToCopy;
pub use state::Stage;
pub use surplus::Topology;
pub use table::ChunkTable;
pub use trace::{Completed, Trace};
pub use write_op::{Caller, Payload, Waiter, WriteOp};

use crate::probe::Counted;
use crate::sync::Event;
use changes::Changes;
use levee_proto::api::{ChunkInfo, ReplicaPlace, WriteQuorum};
use levee_proto::wire::Digest;
use levee_proto::{ChunkId, ConfigNo, DiskId, Epoch, Version};
use locks::RangeLocks;
use marks::Marks;
use missing::Missing;
use presence::Presence;
use progress::{CommitPoint, PruneState};
use state::State;
use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use traffic::Traffic;

pub struct Chunk {
    pub id: ChunkId,
    /// Position in the volume.
    pub index: u32,
    /// Allocated in this epoch: nothing of it is in doubt.
    is_new: bool,
    state: Counted<RefCell<State>>,
    /// Where it is noted that it has changed.
    changes: Rc<Changes>,
    /// As the census has counted it.
    marks: RefCell<Marks>,
    retired: RefCell<Option<Box<Retired>>>,
    /// The epoch and the digest on which members agreed in the takeover, until the replica set changes.
    pub agreed: Cell<Option<(Epoch, Digest)>>,
    /// A reconciliation changed members, which may have failed: what they said when they were fenced is outdated.
    pub touched: Cell<bool>,
    /// Members differed after a reconciliation of the entries above their commit points.
    pub differs_below_commit: Cell<bool>,
    /// Entries that members hold and cannot read, found while the chunk was in doubt.
    pub unreadable: RefCell<BTreeMap<(u32, Version), Slots>>,
    /// A task retries the entries that members have failed to read.
    pub is_retrying: Cell<bool>,
    /// That task is to make another pass.
    pub is_retry_due: Cell<bool>,
    /// When the gateway began to create the replicas of a new chunk.
    pub creation_began: Cell<Option<Duration>>,
    /// When a write first found that some replica of a new chunk did not exist yet.
    pub creation_awaited_since: Cell<Option<Duration>>,
    /// Blocks were zeroed since it was last looked at whether it still holds data.
    zeroed: Cell<bool>,
    /// When the meta server refused the last change of its replica set, if it did.
    pub refused_at: Cell<Option<Duration>>,
    /// If the last change of its replica set added a surplus member: the number of the volume's versions at that time.
    pub move_began_at: Cell<Option<u64>>,
    /// It is being freed or replaced: its members are not changed, and writes wait.
    closing: Cell<bool>,
    swap: Cell<Swap>,
    /// Has the blocks of which the chunk has no entry.
    pub pack: Option<Rc<Pack>>,
    commit: CommitPoint,
    pruned: PruneState,
    newest: Cell<Version>,
    /// The order of requests at its position.
    pub locks: Rc<RangeLocks>,
    /// Of a clone or a successor: which blocks the chunk has itself.
    pub presence: Presence,
    traffic: Traffic,
    /// A member or the stage changed.
    pub changed: Event,
}

impl Chunk {
    /// A chunk as the meta server describes it. `is_new`: allocated in this epoch, so that nothing of it is in doubt,
    /// and a replica misses exactly the writes that we know it to miss. `locks`: the order at its position.
    /// `changes`: is told whenever the chunk changes.
    pub fn new(
        info: &ChunkInfo,
        quorum: WriteQuorum,
        is_new: bool,
        locks: Rc<RangeLocks>,
        changes: Rc<Changes>,
    ) -> Rc<Chunk> {
        let missing = || if is_new { Missing::creation() } else { Missing::unknown() };
        let members = info.replicas.iter().map(|place| Member::new(*place, missing())).collect();
        let stage = if is_new { Stage::Adopting } else { Stage::InDoubt };
        changes.insert(info.index);
        let pack = info.pack.as_deref().map(|pack| Rc::new(Pack::own(pack, is_new, changes.clone(), info.index)));
        Rc::new(Chunk {
            id: info.chunk,
            index: info.index,
            is_new,
            state: Counted(RefCell::new(State::new(stage, info.config, quorum, members))),
            changes,
            marks: RefCell::default(),
            retired: RefCell::default(),
            agreed: Cell::new(None),
            touched: Cell::new(false),
            differs_below_commit: Cell::new(false),
            unreadable: RefCell::default(),
            is_retrying: Cell::new(false),
            is_retry_due: Cell::new(false),
            creation_began: Cell::new(None),
            creation_awaited_since: Cell::new(None),
            zeroed: Cell::new(false),
            refused_at: Cell::new(None),
            move_began_at: Cell::new(None),
            closing: Cell::new(false),
            swap: Cell::default(),
            pack,
            commit: CommitPoint::default(),
            pruned: PruneState::default(),
            newest: Cell::new(Version::MAX),
            locks,
            presence: if is_new { Presence::of_new_chunk() } else { Presence::default() },
            traffic: Traffic::default(),
            changed: Event::new(),
        })
    }

    fn state_mut(&self) -> RefMut<'_, State> {
        self.note_change();
        self.state.borrow_mut()
    }

    /// Loads what a request needs besides the chunk itself into the processor's cache.
    #[inline]
    fn prefetch_parts(&self) {
        levee_buffer::prefetch(&self.state.0.borrow().members[..]);
        levee_buffer::prefetch(&*self.locks);
    }

    /// Has the census examine it again.
    pub fn note_change(&self) {
        self.changes.insert(self.index);
    }

    /// Whether it had the mark at the last census.
    pub fn has_mark(&self, mark: Mark) -> bool {
        self.marks.borrow().has(mark)
    }

    pub fn set_zeroed(&self, is_zeroed: bool) {
        self.zeroed.set(is_zeroed);
        self.note_change();
    }

    pub fn is_closing(&self) -> bool {
        self.closing.get()
    }

    pub fn set_closing(&self, is_closing: bool) {
        self.closing.set(is_closing);
        self.note_change();
    }

    pub fn swap(&self) -> Swap {
        self.swap.get()
    }

    pub fn set_swap(&self, swap: Swap) {
        self.swap.set(swap);
        self.note_change();
    }

    /// Number of the replica set.
    pub fn config(&self) -> ConfigNo {
        self.state.borrow().config
    }

    /// Where a member is.
    pub fn place(&self, slot: Slot) -> ReplicaPlace {
        self.state.borrow()[slot].place
    }

    /// Slots and places of the present members.
    pub fn members(&self) -> Vec<(Slot, ReplicaPlace)> {
        self.state.borrow().present().map(|(slot, m)| (slot, m.place)).collect()
    }

    /// The member on a disk, if any: members are on distinct disks.
    pub fn member_on(&self, disk: DiskId) -> Option<Slot> {
        self.state.borrow().present().find(|(_, m)| m.place.disk == disk).map(|(slot, _)| slot)
    }

    /// Looks at a member.
    pub fn look<T>(&self, slot: Slot, at: impl FnOnce(&Member) -> T) -> T {
        at(&self.state.borrow()[slot])
    }

    /// Looks at each present member.
    pub fn look_at_all<T>(&self, at: impl Fn(&Member) -> T) -> Vec<T> {
        self.state.borrow().present().map(|(_, m)| at(m)).collect()
    }

    /// On how many nodes these members are.
    pub fn nodes_of(&self, slots: impl Iterator<Item = Slot>) -> usize {
        self.state.borrow().nodes_of(slots.collect())
    }

    /// Number of present members.
    pub fn copies(&self) -> usize {
        self.state.borrow().present().count()
    }

    /// The members that can be written to.
    pub fn live_slots(&self) -> Slots {
        self.state.borrow().present().filter(|(_, m)| m.live).map(|(slot, _)| slot).collect()
    }

    /// The members of a new chunk whose replicas do not exist yet.
    pub fn uncreated(&self) -> Slots {
        if !self.is_new {
            return Slots::default();
        }
        self.state.borrow().present().filter(|(_, m)| !m.made).map(|(slot, _)| slot).collect()
    }

    /// Number of members that are up to date.
    pub fn current_members(&self) -> usize {
        self.state.borrow().present().filter(|(_, m)| m.is_good()).count()
    }

    /// Whether all members are up to date.
    pub fn is_healthy(&self) -> bool {
        self.state.borrow().present().all(|(_, m)| m.is_good())
    }

    /// Whether it has fewer current members than `copies`, or a pack that lacks fragments.
    pub fn is_short(&self, copies: usize) -> bool {
        self.has_degraded_pack() || self.current_members() < copies
    }

    pub fn stage(&self) -> Stage {
        self.state.borrow().stage
    }

    pub fn is_served(&self) -> bool {
        self.stage() == Stage::Served
    }

    pub fn is_freed(&self) -> bool {
        self.stage() == Stage::Freed
    }

    /// Whether it has ended because its data was packed. Unlike other freed chunks, it does not read as zeros.
    pub fn is_replaced(&self) -> bool {
        self.swap.get() == Swap::Done && !crate::mutant!("a packed chunk counts as freed")
    }

    pub fn has_degraded_pack(&self) -> bool {
        self.pack.as_ref().is_some_and(|pack| !pack.is_whole())
    }

    /// Whether it is new, nothing was written to it, and some replica does not exist yet. A chunk with a pack has data
    /// from the start.
    pub fn is_empty_and_uncreated(&self) -> bool {
        self.is_new && self.seqs_used() == 0 && self.pack.is_none() && !self.uncreated().is_empty()
    }

    /// Whether it was just allocated: no replica has been created, and nothing written.
    pub fn is_just_allocated(&self) -> bool {
        let state = self.state.borrow();
        let is_created = |m: &Member| m.missing().is_none_or(|missing| missing.next_step() != Step::Create);
        state.stage != Stage::Served && !state.present().any(|(_, m)| is_created(m))
    }
}
