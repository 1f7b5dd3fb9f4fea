//! One replica: what a shard knows of it, and how records change it.

use super::chains::Chains;
use super::record::{CommitPoint, Dropped, Moved, NewReplica, Seal};
use super::slot::{Ledger, Place, Slot, is_data};
use levee_proto::wire::{BlockEntry, BlockKind, Crcs, Digest};
use levee_proto::{ChunkId, ConfigNo, Epoch, ReplicaId, Seq, Version, VolumeId};
use std::cell::Cell;

/// What a shard knows of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaMeta {
    pub volume: VolumeId,
    pub chunk: ChunkId,
    pub replica: ReplicaId,
    pub config: ConfigNo,
    /// The chunk's index in its volume, if it was recorded.
    pub index: Option<u32>,
    /// Epoch of the last reconciliation that it completed.
    pub adopted: Epoch,
    /// May have lost entries: says "unknown", never "absent".
    pub damaged: bool,
    /// It has lost entries since a gateway last listed it, so no repair has covered them.
    pub has_unreported_loss: bool,
    pub digest: Digest,
    /// Its entries, of all versions.
    pub entries: u32,
    /// Those with data.
    pub data_entries: u32,
    /// The largest seq that it has held: of an entry, or of one that was pruned.
    pub max_seq: Seq,
    /// Every member of the chunk holds exactly the same entries up to here.
    pub commit: Seq,
    /// It holds everything that was ever written at versions up to this one; 0: nothing is known.
    pub sealed: Version,
}

pub struct Replica {
    pub volume: VolumeId,
    pub chunk: ChunkId,
    pub replica: ReplicaId,
    pub config: ConfigNo,
    pub index: Option<u32>,
    pub adopted: Epoch,
    pub damaged: bool,
    /// See [`ReplicaMeta::has_unreported_loss`]. It is not stored: after a restart, gateways list all replicas again.
    pub has_unreported_loss: Cell<bool>,
    /// The commit point; 0 while `damaged`, as what it says of this replica need not be true then.
    pub commit: Seq,
    /// Everything that was ever written at versions up to this one is here; 0 while `damaged`.
    pub sealed: Version,
    /// Number of the record that created it: earlier records about the chunk are not about it.
    pub birth: u64,
    /// The largest seq of a write that was taken since the shard was opened, durable or not: one above it is not a
    /// repetition.
    pub taken: Cell<Seq>,
    pub chains: Chains,
}

impl Replica {
    pub fn new(n: &NewReplica, birth: u64) -> Replica {
        Replica {
            volume: n.volume,
            chunk: n.chunk,
            replica: n.replica,
            config: n.config,
            index: None,
            adopted: n.adopted,
            damaged: false,
            has_unreported_loss: Cell::new(false),
            commit: Seq::ZERO,
            sealed: Version(0),
            birth,
            taken: Cell::default(),
            chains: Chains::default(),
        }
    }

    #[inline]
    pub fn meta(&self) -> ReplicaMeta {
        ReplicaMeta {
            volume: self.volume,
            chunk: self.chunk,
            replica: self.replica,
            config: self.config,
            index: self.index,
            adopted: self.adopted,
            damaged: self.damaged,
            has_unreported_loss: self.has_unreported_loss.get(),
            digest: self.chains.digest(),
            entries: self.chains.counts().entries as u32,
            data_entries: self.chains.counts().data_entries as u32,
            max_seq: self.chains.max_seq().max(self.commit),
            commit: self.commit,
            sealed: self.sealed,
        }
    }

    fn write(&mut self, block: u32, new: Slot, ledger: &mut impl Ledger) {
        // A replay meets writes that the checkpoint has already, and their pages can stay as the log has them.
        let decide = |old: Slot| (new.seq() > old.seq() || (same_data(&old, &new) && new != old)).then_some(new);
        self.chains.update(block, new.version, ledger, decide);
    }

    fn repair(&mut self, epoch: Epoch, block: u32, version: Version, new: Slot, ledger: &mut impl Ledger) {
        self.chains.update(block, version, ledger, |old| {
            let replaces = old.seq().epoch() < epoch && !crate::mutant!("repair merges older epochs");
            let is_newer = new.seq() > old.seq() || same_data(&old, &new);
            (replaces || is_newer || crate::mutant!("repair undoes newer writes")).then_some(new)
        });
    }

    /// It may lack entries: what is known of those that others have need not be true.
    pub fn set_damaged(&mut self) {
        self.damaged = true;
        self.commit = Seq::ZERO;
        self.sealed = Version(0);
    }

    /// A repair is complete. It has not covered what was lost after the listing that it began with.
    pub fn clear_damaged(&mut self) {
        self.damaged = self.has_unreported_loss.get() && !crate::mutant!("a repair clears later damage");
    }

    /// Whether it has the entries of its chunk that every member has.
    pub fn is_whole(&self, epoch: Epoch) -> bool {
        self.adopted == epoch && !self.damaged
    }
}

/// The same write's data again: its location may be replaced.
fn same_data(old: &Slot, new: &Slot) -> bool {
    is_data(*old) && is_data(*new) && (old.seq(), old.version, old.crc) == (new.seq(), new.version, new.crc)
}

/// A write, as its record says it.
pub struct Written<'a> {
    pub kind: BlockKind,
    pub version: Version,
    pub seq: Seq,
    pub block: u32,
    pub count: u32,
    pub crcs: &'a Crcs,
}

pub fn r_write(r: &mut Replica, w: &Written, first: u32, ledger: &mut impl Ledger) {
    if w.kind == BlockKind::Data {
        for (i, crc) in w.crcs.iter().enumerate() {
            let slot = Slot::new(w.version, w.seq, crc, Place(first + i as u32));
            r.write(w.block + i as u32, slot, ledger);
        }
    } else {
        for block in w.block..w.block + w.count {
            r.write(block, Slot::new(w.version, w.seq, 0, Place::ZERO), ledger);
        }
    }
}

pub fn r_repair(r: &mut Replica, epoch: Epoch, entries: &[BlockEntry], first: u32, ledger: &mut impl Ledger) {
    let mut next = first;
    for e in entries {
        let slot = match e.kind {
            BlockKind::Data => {
                next += 1;
                Slot::new(e.version, e.seq, e.crc, Place(next - 1))
            }
            BlockKind::Zero => Slot::new(e.version, e.seq, 0, Place::ZERO),
            BlockKind::Absent => Slot::ABSENT,
        };
        if e.kind == BlockKind::Absent && e.version == Version(0) {
            let mut versions: Vec<Version> = Vec::new();
            r.chains.walk(e.block..e.block + 1, false, |_, chain| {
                versions.extend(chain.iter().map(|(_, s)| s.version));
                true
            });
            versions.iter().for_each(|v| r.repair(epoch, e.block, *v, Slot::ABSENT, ledger));
        } else {
            r.repair(epoch, e.block, e.version, slot, ledger);
        }
    }
}

/// Who has the data keeps it.
pub fn r_gone(r: &mut Replica, epoch: Epoch, entries: &[BlockEntry], ledger: &mut impl Ledger) {
    for e in entries {
        let gone = Slot::new(e.version, e.seq, e.crc, Place::LOST);
        if !same_data(&r.chains.get(e.block, e.version), &gone) {
            r.repair(epoch, e.block, e.version, gone, ledger);
        }
    }
}

/// Named by seq: what replaced an entry that was to be dropped stays.
pub fn r_prune(r: &mut Replica, drops: &[Dropped], ledger: &mut impl Ledger) {
    for d in drops {
        let decide = |old: Slot| (old.place != Place::ABSENT && old.seq() == d.seq).then_some(Slot::ABSENT);
        r.chains.update(d.block, d.version, ledger, decide);
    }
}

/// Only ever goes up, like a commit point.
pub fn r_seal(r: &mut Replica, s: &Seal) {
    if r.replica == s.replica && !r.damaged {
        r.sealed = r.sealed.max(s.version);
    }
}

/// Only ever goes up. Whether the replica has adopted and holds what it should was checked when the point came: replay
/// may meet a later state.
pub fn r_commit(r: &mut Replica, p: &CommitPoint) {
    if r.replica == p.replica && !r.damaged {
        r.commit = r.commit.max(p.seq);
    }
}

/// Changes only where the data is, and only if it is still where compaction took it from.
pub fn r_move(r: &mut Replica, m: &Moved, to: Place, ledger: &mut impl Ledger) {
    r.chains.update(m.block, m.version, ledger, |old| {
        let same = old.place == Place(m.from) && (old.seq(), old.crc) == (m.seq, m.crc);
        (same || crate::mutant!("compaction puts old over new")).then(|| old.moved_to(to))
    });
}
