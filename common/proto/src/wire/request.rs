//! What one daemon asks of another.

use super::block::{BlockEntry, Crcs};
use super::codec::{In, Out};
use super::codes::BlockKind;
use super::frame::{Decoded, Malformed};
use super::limits::*;
use super::versions::Versions;
use crate::callers::{Caller, Ticket};
use crate::ids::*;
use crate::units::{BLOCK_SIZE, BLOCKS_PER_CHUNK, MAX_CHUNKS};
use crate::view::View;
use levee_buffer::Bytes;

/// Which replica, for whom. Carried by every request about one chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    pub volume: VolumeId,
    pub chunk: ChunkId,
    pub replica: ReplicaId,
    /// The disk that holds the replica.
    pub disk: DiskId,
    /// Epoch of the asking gateway.
    pub epoch: Epoch,
    pub config: ConfigNo,
}

/// Which entries a [`Request::Repair`] speaks of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Those that it names, each by block and version.
    Named,
    /// Those that it names, all of kind Data: their data is on no copy any more, and does not follow.
    Gone,
}

/// First message on a link: who is calling whom. See [`crate::callers`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    pub cluster: [u8; 16],
    pub caller: Caller,
    pub to: NodeId,
    pub core: u16,
    /// The protocol versions that the caller speaks.
    pub versions: Versions,
}

/// What one daemon asks of another. Block data travels beside it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// First message on a link.
    Hello(Hello),
    /// Second message on a link: what the hello was answered with. Older links of the caller end. Not answered.
    Enter { ticket: Ticket },
    /// From now on refuse lower epochs, on all disks. Only on `disks` the epoch may make requests then: the caller asks
    /// each of them what it holds ([`Request::Replicas`]) before using it.
    Fence { volume: VolumeId, era: Era, epoch: Epoch, disks: Vec<DiskId> },
    /// Which replicas of the volume are on this core's part of a disk that the epoch has fenced: those of chunks above
    /// `after`, at most `max`, by chunk.
    Replicas { volume: VolumeId, epoch: Epoch, disk: DiskId, after: ChunkId, max: u32 },
    /// Make an empty replica. `adopted`: it is new with the chunk, so there is nothing to reconcile. `index`: the
    /// chunk's position in its volume.
    Create { target: Target, adopted: bool, index: u32 },
    /// Write `count` blocks from `block` on, at a version. `Data` carries the blocks and their CRCs, `Zero` none.
    Write { target: Target, kind: BlockKind, version: Version, seq: Seq, block: u32, count: u32, crcs: Crcs },
    /// Read `count` blocks from `block` on, as `view` sees them. `reconcile`: for a takeover, from a replica that has
    /// not adopted the epoch yet; what it says is evidence then, never an answer to a guest.
    Read { target: Target, block: u32, count: u32, view: View, reconcile: bool },
    /// List the entries of all versions whose seq is larger than `above`, at most `max`: by block, of each the newest
    /// first, beginning at version `from_version` of block `from`.
    List { target: Target, from: u32, from_version: Version, max: u32, above: Seq },
    /// Bring entries to the given states; the data of those with kind `Data` follows in order, if there is any. An
    /// `Absent` one removes the entry of that block and version; at version 0, the block's entries of all versions.
    Repair { target: Target, scope: Scope, entries: Vec<BlockEntry> },
    /// These replicas hold exactly the reconciled state of `epoch`.
    Adopt { volume: VolumeId, epoch: Epoch, replicas: Vec<(DiskId, ChunkId, ReplicaId)> },
    /// Up to these seqs all members hold exactly the same entries. Durable some time later.
    Commit { volume: VolumeId, epoch: Epoch, points: Vec<(DiskId, ChunkId, ReplicaId, Seq)> },
    /// Drop the entries that no view of `keep` reads, as far as the commit point tells that this stays so.
    /// `keep` is also recorded as the volume's history, so the request is useful without replicas.
    Prune { volume: VolumeId, epoch: Epoch, keep: Vec<View>, replicas: Vec<(DiskId, ChunkId, ReplicaId)> },
    /// These replicas hold everything that was ever written at versions up to `version`. Durable when answered.
    Seal { volume: VolumeId, epoch: Epoch, version: Version, replicas: Vec<(DiskId, ChunkId, ReplicaId)> },
    /// Read a snapshot, whoever asks: there is no writer any more that could be fenced.
    ReadShared {
        volume: VolumeId,
        chunk: ChunkId,
        replica: ReplicaId,
        disk: DiskId,
        view: View,
        block: u32,
        count: u32,
    },
    /// Read a volume at its gateway, for a clone: its copies do not hold everything while it is being restored.
    ReadRestoring { volume: VolumeId, index: u32, block: u32, count: u32 },
    /// Which blocks of a snapshot have an entry; `only_data`: one with data. Admitted like `ReadShared`.
    Presence { volume: VolumeId, chunk: ChunkId, replica: ReplicaId, disk: DiskId, view: View, only_data: bool },
    /// Count what the volume's live views read, the head's first; at least one, at most [`MAX_KEEP`]. Admitted like
    /// `Read`.
    Tally { target: Target, views: Vec<View> },
    /// Read and check the blocks from `block` on, `count` of them, in all versions (none: only tell the digest); answer
    /// what was found.
    Scan { target: Target, block: u32, count: u32 },
    /// Are you there?
    Ping,
}

pub(super) mod kind {
    pub const HELLO: u16 = 1;
    pub const FENCE: u16 = 2;
    pub const CREATE: u16 = 3;
    pub const WRITE: u16 = 4;
    pub const READ: u16 = 5;
    pub const LIST: u16 = 6;
    pub const REPAIR: u16 = 7;
    pub const ADOPT: u16 = 8;
    pub const SCAN: u16 = 9;
    pub const PING: u16 = 10;
    pub const COMMIT: u16 = 11;
    // 12 is not given again.
    pub const PRUNE: u16 = 13;
    pub const SEAL: u16 = 14;
    pub const READ_SHARED: u16 = 15;
    pub const PRESENCE: u16 = 16;
    pub const PRESENT_DATA: u16 = 17;
    pub const TALLY: u16 = 18;
    pub const REPLICAS: u16 = 19;
    pub const ENTER: u16 = 20;
    pub const READ_RESTORING: u16 = 21;
    pub const GRANT: u16 = 22;
    pub const BUNDLE: u16 = 23;
}

/// Kind of a [`Request::Hello`].
pub const HELLO: u16 = kind::HELLO;
/// Kind of a frame whose message is a signed [`Grant`](crate::api::Grant). It is not answered.
pub const GRANT: u16 = kind::GRANT;
/// Kind of a frame that carries several requests or responses.
pub const BUNDLE: u16 = kind::BUNDLE;

impl Request {
    /// The code that goes into the frame header.
    pub fn kind(&self) -> u16 {
        match self {
            Request::Hello(_) => kind::HELLO,
            Request::Enter { .. } => kind::ENTER,
            Request::Fence { .. } => kind::FENCE,
            Request::Replicas { .. } => kind::REPLICAS,
            Request::Create { .. } => kind::CREATE,
            Request::Write { .. } => kind::WRITE,
            Request::Read { .. } => kind::READ,
            Request::List { .. } => kind::LIST,
            Request::Repair { .. } => kind::REPAIR,
            Request::Adopt { .. } => kind::ADOPT,
            Request::Commit { .. } => kind::COMMIT,
            Request::Prune { .. } => kind::PRUNE,
            Request::Seal { .. } => kind::SEAL,
            Request::ReadShared { .. } => kind::READ_SHARED,
            Request::ReadRestoring { .. } => kind::READ_RESTORING,
            Request::Presence { only_data: false, .. } => kind::PRESENCE,
            Request::Presence { only_data: true, .. } => kind::PRESENT_DATA,
            Request::Tally { .. } => kind::TALLY,
            Request::Scan { .. } => kind::SCAN,
            Request::Ping => kind::PING,
        }
    }

    /// Appends the message to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut o = Out(out);
        match self {
            Request::Hello(hello) => o.hello(hello),
            Request::Enter { ticket } => {
                o.u64(ticket.0);
            }
            Request::Fence { volume, era, epoch, disks } => {
                o.u64(volume.0).u32(Fence::new(*era, *epoch).0).u32(disks.len() as u32);
                for disk in disks {
                    o.u32(disk.0);
                }
            }
            Request::Replicas { volume, epoch, disk, after, max } => {
                o.u64(volume.0).u32(epoch.0).u32(disk.0).u64(after.0).u32(*max);
            }
            Request::Create { target, adopted, index } => {
                o.target(target).u8(u8::from(*adopted)).u32(*index);
            }
            Request::Write { target, kind, version, seq, block, count, crcs } => {
                o.target(target).u8(*kind as u8).u32(version.0).u64(seq.0).u32(*block).u32(*count);
                o.0.extend_from_slice(crcs.as_le_bytes());
            }
            Request::Read { target, block, count, view, reconcile } => {
                o.target(target).u32(*block).u32(*count).view(view).u8(u8::from(*reconcile));
            }
            Request::List { target, from, from_version, max, above } => {
                o.target(target).u32(*from).u32(from_version.0).u32(*max).u64(above.0);
            }
            Request::Repair { target, scope, entries } => o.target(target).scope(scope).entries(entries),
            Request::Adopt { volume, epoch, replicas } => o.u64(volume.0).u32(epoch.0).replicas(replicas),
            Request::Commit { volume, epoch, points } => {
                o.u64(volume.0).u32(epoch.0).u32(points.len() as u32);
                for (disk, chunk, replica, seq) in points {
                    o.u32(disk.0).u64(chunk.0).u64(replica.0).u64(seq.0);
                }
            }
            Request::Scan { target, block, count } => {
                o.target(target).u32(*block).u32(*count);
            }
            Request::Ping => {}
            Request::Prune { .. }
            | Request::Seal { .. }
            | Request::ReadShared { .. }
            | Request::ReadRestoring { .. }
            | Request::Presence { .. }
            | Request::Tally { .. } => self.encode_versions(&mut o),
        }
    }

    /// What concerns snapshots alone.
    fn encode_versions(&self, o: &mut Out) {
        match self {
            Request::Prune { volume, epoch, keep, replicas } => {
                o.u64(volume.0).u32(epoch.0).views(keep).replicas(replicas);
            }
            Request::Seal { volume, epoch, version, replicas } => {
                o.u64(volume.0).u32(epoch.0).u32(version.0).replicas(replicas);
            }
            Request::ReadShared { volume, chunk, replica, disk, view, block, count } => {
                o.u64(volume.0).u64(chunk.0).u64(replica.0).u32(disk.0).view(view).u32(*block).u32(*count);
            }
            Request::ReadRestoring { volume, index, block, count } => {
                o.u64(volume.0).u32(*index).u32(*block).u32(*count);
            }
            Request::Presence { volume, chunk, replica, disk, view, only_data: _ } => {
                o.u64(volume.0).u64(chunk.0).u64(replica.0).u32(disk.0).view(view);
            }
            Request::Tally { target, views } => {
                o.target(target).views(views);
            }
            _ => unreachable!("encoded by itself"),
        }
    }

    /// Decodes a message of `kind` that came with `data_len` bytes of data.
    ///
    /// What it returns is well-formed: ranges lie within a chunk, lists within their bounds, ids, epochs and versions
    /// within what can have been given out, and the data is as long as the message says. CRCs of the data are left to
    /// the receiver.
    pub fn decode(kind: u16, meta: Bytes, data_len: usize) -> Decoded<Request> {
        let mut i = In(&meta);
        let request = match kind {
            kind::HELLO => Request::Hello(i.hello()?),
            kind::ENTER => Request::Enter { ticket: Ticket(i.u64()?) },
            kind::FENCE => {
                let (volume, fence) = (i.volume()?, Fence(i.u32()?));
                let disks = i.list(4, MAX_FENCED_DISKS, In::disk)?;
                if fence.epoch() == Epoch(0) {
                    return Err(Malformed("epoch of nobody"));
                }
                Request::Fence { volume, era: fence.era(), epoch: fence.epoch(), disks }
            }
            kind::REPLICAS => Request::Replicas {
                volume: i.volume()?,
                epoch: i.real_epoch()?,
                disk: i.disk()?,
                after: ChunkId(i.u64()?),
                max: i.u32()?,
            },
            kind::CREATE => Request::Create { target: i.target()?, adopted: i.bool()?, index: i.chunk_index()? },
            kind::WRITE => return Self::decode_write(i, data_len),
            kind::READ => {
                let target = i.target()?;
                let (block, count) = i.range()?;
                Request::Read { target, block, count, view: i.view()?, reconcile: i.bool()? }
            }
            kind::LIST => {
                let (target, from, from_version) = (i.target()?, i.u32()?, Version(i.u32()?));
                Request::List { target, from, from_version, max: i.u32()?, above: Seq(i.u64()?) }
            }
            kind::REPAIR => return Self::decode_repair(i, data_len),
            kind::ADOPT => {
                Request::Adopt { volume: i.volume()?, epoch: i.real_epoch()?, replicas: i.replicas(MAX_LIST)? }
            }
            kind::COMMIT => Request::Commit {
                volume: i.volume()?,
                epoch: i.real_epoch()?,
                points: i.list(28, MAX_LIST, |i| Ok((i.disk()?, i.chunk()?, i.replica()?, Seq(i.u64()?))))?,
            },
            kind::SCAN => {
                let (target, block, count) = (i.target()?, i.u32()?, i.u32()?);
                if block.checked_add(count).is_none_or(|end| end > BLOCKS_PER_CHUNK) {
                    return Err(Malformed("block range"));
                }
                Request::Scan { target, block, count }
            }
            // Link tests send data with it, which is dropped.
            kind::PING => return i.end(Request::Ping),
            other => Self::decode_versions(other, &mut i)?,
        };
        if data_len != 0 {
            return Err(Malformed("unexpected data"));
        }
        i.end(request)
    }

    /// What concerns snapshots alone.
    fn decode_versions(kind: u16, i: &mut In) -> Decoded<Request> {
        Ok(match kind {
            kind::PRUNE => Request::Prune {
                volume: i.volume()?,
                epoch: i.real_epoch()?,
                keep: i.list(5, MAX_KEEP, In::view)?,
                replicas: i.replicas(MAX_PRUNE)?,
            },
            kind::SEAL => Request::Seal {
                volume: i.volume()?,
                epoch: i.real_epoch()?,
                version: i.real_version()?,
                replicas: i.replicas(MAX_LIST)?,
            },
            kind::TALLY => {
                let (target, views) = (i.target()?, i.list(5, MAX_KEEP, In::view)?);
                if views.is_empty() {
                    return Err(Malformed("tally for nobody"));
                }
                Request::Tally { target, views }
            }
            kind::READ_RESTORING => {
                let (volume, index) = (i.volume()?, i.u32()?);
                let (block, count) = i.range()?;
                Request::ReadRestoring { volume, index, block, count }
            }
            kind::READ_SHARED | kind::PRESENCE | kind::PRESENT_DATA => {
                let (volume, chunk, replica) = (i.volume()?, i.chunk()?, i.replica()?);
                let (disk, view) = (i.disk()?, i.view()?);
                if kind != kind::READ_SHARED {
                    let only_data = kind == kind::PRESENT_DATA;
                    return Ok(Request::Presence { volume, chunk, replica, disk, view, only_data });
                }
                let (block, count) = i.range()?;
                Request::ReadShared { volume, chunk, replica, disk, view, block, count }
            }
            _ => return Err(Malformed("unknown request")),
        })
    }

    fn decode_write(mut i: In, data_len: usize) -> Decoded<Request> {
        let target = i.target()?;
        let (kind, version, seq) = (i.block_kind()?, i.real_version()?, Seq(i.u64()?));
        let (block, count) = i.range()?;
        let blocks = match kind {
            BlockKind::Data => count as usize,
            BlockKind::Zero => 0,
            BlockKind::Absent => return Err(Malformed("write of nothing")),
        };
        if i.0.len() != blocks * 4 || data_len != blocks * BLOCK_SIZE {
            return Err(Malformed("length of write"));
        }
        Ok(Request::Write { target, kind, version, seq, block, count, crcs: Crcs::copy_of(i.0) })
    }

    fn decode_repair(mut i: In, data_len: usize) -> Decoded<Request> {
        let (target, scope) = (i.target()?, i.scope()?);
        let entries = i.list(ENTRY_LEN, MAX_LIST, In::real_entry)?;
        let with_data = entries.iter().filter(|e| e.kind == BlockKind::Data && scope != Scope::Gone);
        if data_len != with_data.count() * BLOCK_SIZE {
            return Err(Malformed("length of repair"));
        }
        i.end(Request::Repair { target, scope, entries })
    }
}

impl Out<'_> {
    fn hello(&mut self, h: &Hello) {
        self.0.extend_from_slice(&h.cluster);
        self.0.extend_from_slice(&h.caller.incarnation);
        self.u32(h.caller.node.0).u16(h.caller.core).u32(h.to.0).u16(h.core).versions(h.versions);
    }
    fn target(&mut self, t: &Target) -> &mut Self {
        self.u64(t.volume.0).u64(t.chunk.0).u64(t.replica.0).u32(t.disk.0).u32(t.epoch.0).u32(t.config.0)
    }
    fn scope(&mut self, s: &Scope) -> &mut Self {
        match s {
            Scope::Named => self.u8(0),
            Scope::Gone => self.u8(2),
        }
    }
}

impl In<'_> {
    fn hello(&mut self) -> Decoded<Hello> {
        let (cluster, incarnation) = (self.take()?, self.take()?);
        let caller = Caller { node: NodeId(self.u32()?), core: self.u16()?, incarnation };
        Ok(Hello { cluster, caller, to: NodeId(self.u32()?), core: self.u16()?, versions: self.extensions()? })
    }
    fn target(&mut self) -> Decoded<Target> {
        Ok(Target {
            volume: self.volume()?,
            chunk: self.chunk()?,
            replica: self.replica()?,
            disk: self.disk()?,
            epoch: self.real_epoch()?,
            config: ConfigNo(self.u32()?),
        })
    }
    fn chunk_index(&mut self) -> Decoded<u32> {
        match self.u32()? {
            index @ ..MAX_CHUNKS => Ok(index),
            _ => Err(Malformed("chunk index")),
        }
    }
    fn scope(&mut self) -> Decoded<Scope> {
        match self.u8()? {
            0 => Ok(Scope::Named),
            2 => Ok(Scope::Gone),
            _ => Err(Malformed("scope")),
        }
    }
}
