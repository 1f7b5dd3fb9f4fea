//! What a daemon answers.

use super::block::{BlockEntry, Digest};
use super::codec::{In, Out};
use super::codes::{BlockKind, Status};
use super::frame::{Decoded, Malformed, REPLY_BIT};
use super::limits::*;
use super::request::kind;
use super::spent::Spent;
use super::versions::Versions;
use crate::callers::Ticket;
use crate::ids::*;
use crate::units::BLOCK_SIZE;
use levee_buffer::Bytes;

/// The entries that answer a read.
pub type ReadEntries = levee_buffer::List<BlockEntry>;

/// What a replica says of itself when it is fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaSummary {
    pub chunk: ChunkId,
    pub replica: ReplicaId,
    pub config: ConfigNo,
    /// Epoch of the last reconciliation that it completed.
    pub adopted: Epoch,
    /// May have lost entries to corruption: it says "unknown", never "absent", and counts for no quorum.
    pub damaged: bool,
    /// Sum over its entries: equal digests mean equal entries.
    pub digest: Digest,
    /// Its entries, of all versions.
    pub entries: u32,
    /// The largest seq that it holds.
    pub max_seq: Seq,
    /// Its commit point: every member of its config holds exactly the same entries up to here.
    pub commit: Seq,
    /// It holds everything that was ever written at versions up to this one; 0: nothing is known.
    pub sealed: Version,
}

/// The shards of the disks that a core has fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FencedShards {
    /// Those of this core.
    pub here: u32,
    /// Those of all cores.
    pub total: u32,
}

/// What comes back. Block data travels beside it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Done; for requests with nothing to say.
    Done,
    /// The link is accepted, with this many requests and bytes in flight at most, once it has named its ticket.
    /// `version` is the protocol version that the server has chosen.
    Hello { max_requests: u32, max_bytes: u32, ticket: Ticket, version: u16 },
    /// The fence is durable on this core's shards of `disks`. Nothing is known of what is on other disks that were
    /// asked for, which this core does not have or which failed.
    ///
    /// `gaps`: those of `disks` whose log has once lost something. They may have forgotten replicas: one that is not
    /// there counts for nothing, like a damaged one, and not for one that holds nothing. Recreated (not adopted from
    /// birth), it is damaged.
    Fenced { disks: Vec<DiskId>, gaps: Vec<DiskId>, shards: FencedShards },
    /// The volume's replicas on the disk, by chunk; `more` if there are others behind the last.
    Replicas { replicas: Vec<ReplicaSummary>, more: bool },
    /// One entry per block asked for; the data of those with kind `Data` follows in order.
    Read { entries: ReadEntries, spent: Spent },
    /// The write is durable.
    Written { spent: Spent },
    /// Entries by block, of each the newest version first, absent ones left out; `more` if the listing goes on.
    List { entries: Vec<BlockEntry>, more: bool },
    /// This many entries were dropped.
    Pruned { dropped: u64 },
    /// A bit per block, the lowest of each byte first: whether the view reads an entry there, be it of zeros, or data.
    Presence { bits: Bytes },
    /// Entries with data of all versions, whoever reads them; for each view those that it alone reads; and, as in
    /// `Presence`, where the first view reads an entry, and where data.
    Tally { stored: u32, alone: Vec<u32>, entries: Bytes, data: Bytes },
    /// Digest over all entries of the replica, entries with data in it (of all versions), number of blocks read, and
    /// the blocks of which a version failed its check.
    Scan { digest: Digest, data: u32, blocks: u32, bad: Vec<u32> },
    /// The request failed.
    Error { status: Status, detail: String },
}

impl Reply {
    /// An error reply.
    pub fn error(status: Status, detail: impl Into<String>) -> Reply {
        Reply::Error { status, detail: detail.into() }
    }

    /// The reply to a read that was not timed.
    pub fn read(entries: impl Into<ReadEntries>) -> Reply {
        Reply::Read { entries: entries.into(), spent: Spent::default() }
    }

    /// The time that goes into the frame header.
    pub fn spent(&self) -> Spent {
        match self {
            Reply::Read { spent, .. } | Reply::Written { spent } => *spent,
            _ => Spent::default(),
        }
    }

    /// Adds the time that came in the frame header.
    pub fn with_spent(mut self, reported: Spent) -> Reply {
        if let Reply::Read { spent, .. } | Reply::Written { spent } = &mut self {
            *spent = reported;
        }
        self
    }

    /// The status that goes into the frame header.
    pub fn status(&self) -> Status {
        match self {
            Reply::Error { status, .. } => *status,
            _ => Status::Ok,
        }
    }

    /// Appends the message to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut o = Out(out);
        match self {
            Reply::Done | Reply::Written { .. } => {}
            Reply::Hello { max_requests, max_bytes, ticket, version } => {
                o.u32(*max_requests).u32(*max_bytes).u64(ticket.0).versions(Versions::only(*version));
            }
            Reply::Fenced { disks, gaps, shards } => {
                for list in [disks, gaps] {
                    o.u32(list.len() as u32);
                    for disk in list {
                        o.u32(disk.0);
                    }
                }
                o.u32(shards.here).u32(shards.total);
            }
            Reply::Replicas { replicas, more } => {
                o.u8(u8::from(*more)).u32(replicas.len() as u32);
                for r in replicas {
                    o.u64(r.chunk.0).u64(r.replica.0).u32(r.config.0).u32(r.adopted.0).u8(u8::from(r.damaged));
                    o.u64(r.digest.0 as u64).u64((r.digest.0 >> 64) as u64).u32(r.entries).u64(r.max_seq.0);
                    o.u64(r.commit.0).u32(r.sealed.0);
                }
            }
            Reply::Read { entries, .. } => o.entries(entries),
            Reply::List { entries, more } => {
                o.u8(u8::from(*more));
                o.entries(entries);
            }
            Reply::Pruned { dropped } => {
                o.u64(*dropped);
            }
            Reply::Presence { bits } => o.0.extend_from_slice(bits),
            Reply::Tally { stored, alone, entries, data } => {
                o.u32(*stored).u32(alone.len() as u32);
                for count in alone {
                    o.u32(*count);
                }
                o.0.extend_from_slice(entries);
                o.0.extend_from_slice(data);
            }
            Reply::Scan { digest, data, blocks, bad } => {
                o.u64(digest.0 as u64).u64((digest.0 >> 64) as u64).u32(*data).u32(*blocks).u32(bad.len() as u32);
                for b in bad {
                    o.u32(*b);
                }
            }
            Reply::Error { detail, .. } => o.0.extend_from_slice(detail.as_bytes()),
        }
    }

    /// Decodes the reply to a request of `kind`.
    pub fn decode(kind: u16, status: u16, meta: Bytes, data_len: usize) -> Decoded<Reply> {
        let status = Status::from_code(status).ok_or(Malformed("unknown status"))?;
        if status != Status::Ok {
            return Ok(Reply::Error { status, detail: String::from_utf8_lossy(&meta).into_owned() });
        }
        let mut i = In(&meta);
        let reply = match kind & !REPLY_BIT {
            kind::HELLO => {
                let (max_requests, max_bytes, ticket) = (i.u32()?, i.u32()?, Ticket(i.u64()?));
                Reply::Hello { max_requests, max_bytes, ticket, version: i.extensions()?.newest }
            }
            kind::FENCE => Self::decode_fenced(&mut i)?,
            kind::REPLICAS => {
                let more = i.bool()?;
                Reply::Replicas { replicas: i.list(SUMMARY_LEN, MAX_SUMMARIES, Self::decode_summary)?, more }
            }
            kind::READ | kind::READ_SHARED | kind::READ_RESTORING => {
                let entries = Self::decode_read(&mut i, data_len)?;
                return i.end(Reply::read(entries));
            }
            kind::PRUNE => Reply::Pruned { dropped: i.u64()? },
            kind::PRESENCE | kind::PRESENT_DATA if i.0.len() == PRESENCE_LEN => {
                Reply::Presence { bits: Bytes::copy_from_slice(std::mem::take(&mut i.0)) }
            }
            kind::TALLY => {
                let (stored, alone) = (i.u32()?, i.list(4, MAX_KEEP, In::u32)?);
                if i.0.len() != 2 * PRESENCE_LEN {
                    return Err(Malformed("length of tally"));
                }
                let mut data = Bytes::copy_from_slice(std::mem::take(&mut i.0));
                let entries = data.split_to(PRESENCE_LEN);
                Reply::Tally { stored, alone, entries, data }
            }
            kind::LIST => {
                let more = i.bool()?;
                Reply::List { entries: i.list(ENTRY_LEN, MAX_LIST, In::entry)?, more }
            }
            kind::SCAN => Reply::Scan {
                digest: Digest(u128::from(i.u64()?) | (u128::from(i.u64()?) << 64)),
                data: i.u32()?,
                blocks: i.u32()?,
                bad: i.list(4, MAX_LIST, In::u32)?,
            },
            kind::WRITE => Reply::Written { spent: Spent::default() },
            kind::CREATE | kind::REPAIR | kind::ADOPT | kind::COMMIT | kind::SEAL | kind::PING => Reply::Done,
            _ => return Err(Malformed("unknown reply")),
        };
        if data_len != 0 {
            return Err(Malformed("unexpected data"));
        }
        i.end(reply)
    }

    /// Entries whose data is beside them.
    fn decode_read(i: &mut In, data_len: usize) -> Decoded<ReadEntries> {
        let entries: ReadEntries = i.collect(ENTRY_LEN, MAX_BLOCKS as usize, In::entry)?;
        let blocks = entries.iter().filter(|e| e.kind == BlockKind::Data).count();
        if data_len == blocks * BLOCK_SIZE { Ok(entries) } else { Err(Malformed("length of read")) }
    }

    fn decode_fenced(i: &mut In) -> Decoded<Reply> {
        let mut list = || i.list(4, MAX_FENCED_DISKS, |i| Ok(DiskId(i.u32()?)));
        let (disks, gaps) = (list()?, list()?);
        let shards = FencedShards { here: i.u32()?, total: i.u32()? };
        Ok(Reply::Fenced { disks, gaps, shards })
    }

    fn decode_summary(i: &mut In) -> Decoded<ReplicaSummary> {
        let summary = ReplicaSummary {
            chunk: ChunkId(i.u64()?),
            replica: ReplicaId(i.u64()?),
            config: ConfigNo(i.u32()?),
            adopted: i.epoch()?,
            damaged: i.bool()?,
            digest: Digest(u128::from(i.u64()?) | (u128::from(i.u64()?) << 64)),
            entries: i.u32()?,
            max_seq: Seq(i.u64()?),
            commit: Seq(i.u64()?),
            sealed: Version(i.u32()?),
        };
        Ok(summary)
    }
}
