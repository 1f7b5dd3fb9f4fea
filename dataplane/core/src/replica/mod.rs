//! The replica's side of the protocol: what one core of a daemon answers to gateways.
//!
//! Owns the shards of this core. Every request is admitted or refused at once, in the order of
//! arrival; an admitted one is answered when it is durable. The rules (`docs/internals/protocol.md`):
//!
//! - A request below the volume's fence is refused for ever, one above it until the fence is durable.
//! - A fence holds from the moment it arrives, and is answered for a disk only when it is durable on every shard of
//!   it that the core has, with every earlier write durable before it: logs are first in, first out.
//! - Whoever has not fenced a disk, by its name, since we opened it is refused, too: a gateway that did not notice is
//!   to hear what the disk holds now.
//! - A disk that fails, or hangs, fails alone.
//! - Guests' reads are served only for the epoch that the replica has adopted.
//! - Replicas exist only by an explicit `Create`.
//! - A snapshot that is known to be complete here is read by anybody.

mod admit;
mod adopt;
mod disks;
mod fence;
mod history;
mod respond;
mod scan;
mod service;
mod tally;
mod turn;
mod versions;

pub use disks::DiskShards;
pub use fence::MAX_EPOCH_GAP;
pub use service::ReplicaService;

use crate::ports::{Disk, Runtime};
use crate::store::{NewReplica, Shard, StoreError, span};
use admit::check_after_load;
use levee_buffer::Bytes;
use levee_proto::wire::{BlockEntry, BlockKind, MAX_LIST, Reply, Request, Spent, Status, Target};
use levee_proto::{ChunkId, DiskId, Epoch, Fence, ReplicaId, Seq, Version, View};
use respond::{Respond, refuse, store_refusal};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

impl<D: Disk, R: Runtime> ReplicaService<D, R> {
    /// Answers one request through `reply`, now or later. Hello and Ping belong to the link.
    pub fn handle(&self, request: Request, data: Bytes, reply: impl FnOnce(Reply, Bytes) + 'static) {
        match request {
            Request::Write { .. } => self.write(request, data, reply),
            Request::Read { target, block, count, view, reconcile } => {
                self.read(target, block..block + count, view, reconcile, reply);
            }
            Request::ReadShared { volume, chunk, replica, disk, view, block, count } => {
                self.read_shared(volume, (disk, chunk, replica), view, block..block + count, reply);
            }
            Request::Repair { .. } => self.repair(request, data, reply),
            Request::Fence { volume, era, epoch, disks } => self.fence(volume, Fence::new(era, epoch), &disks, reply),
            Request::Replicas { volume, epoch, disk, after, max } => {
                reply(self.replicas(volume, epoch, disk, after, max), Bytes::new());
            }
            Request::Create { target, adopted, index } => self.create(target, adopted, index, reply),
            Request::List { target, from, from_version, max, above } => {
                self.list(target, (from, from_version), max, above, reply);
            }
            Request::Adopt { volume, epoch, replicas } => self.adopt(volume, epoch, replicas, reply),
            Request::Commit { volume, epoch, points } => self.commit(volume, epoch, points, reply),
            Request::Scan { target, block, count } => self.scan(target, block..block + count, reply),
            Request::Ping => reply(Reply::Done, Bytes::new()),
            Request::ReadRestoring { .. } => refuse(reply, Status::Unavailable, "the volume has no gateway here"),
            Request::Hello(_) | Request::Enter { .. } => refuse(reply, Status::Invalid, "hello on an open link"),
            Request::Prune { volume, epoch, keep, replicas } => self.prune(volume, epoch, &keep, replicas, reply),
            Request::Seal { volume, epoch, version, replicas } => self.seal(volume, epoch, version, replicas, reply),
            Request::Presence { volume, chunk, replica, disk, view, only_data } => {
                self.presence(volume, (disk, chunk, replica), view, only_data, reply);
            }
            Request::Tally { target, views } => self.tally(target, views, reply),
        }
    }

    fn write(&self, request: Request, data: Bytes, reply: impl Respond) {
        let Request::Write { target, kind, version, seq, block, count, crcs } = request else { unreachable!() };
        let arrived = self.0.rt.recently();
        let shard = match self.admit(&target) {
            Ok((shard, _)) => shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        if seq.epoch() != target.epoch {
            return refuse(reply, Status::Invalid, "seq of another epoch");
        }
        if kind == BlockKind::Data && !crcs.verify(&data) {
            return refuse(reply, Status::BadChecksum, "data does not match its checksum");
        }
        if shard.must_load(target.chunk, block..block + count) {
            let again = Request::Write { target, kind, version, seq, block, count, crcs };
            return self.when_loaded(shard, block..block + count, again, data, reply);
        }
        let durable = shard.write(target.chunk, kind, version, seq, block, count, crcs, data);
        durable.then(move |outcome| match outcome {
            Ok(()) => reply(Reply::Written { spent: shard.spent_since(arrived) }, Bytes::new()),
            Err(e) => reply(store_refusal(&e), Bytes::new()),
        });
    }

    fn repair(&self, request: Request, data: Bytes, reply: impl Respond) {
        let Request::Repair { target, scope, entries } = request else { unreachable!() };
        let shard = match self.admit(&target) {
            Ok((shard, _)) => shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        if entries.iter().any(|e| e.seq.epoch() > target.epoch) {
            return refuse(reply, Status::Invalid, "entry of a later epoch");
        }
        if names_twice(&entries) {
            return refuse(reply, Status::Invalid, "entry that is named twice");
        }
        let blocks = data.as_chunks::<{ levee_proto::BLOCK_SIZE }>().0.iter();
        let stated = entries.iter().filter(|e| e.kind == BlockKind::Data);
        if !blocks.zip(stated).all(|(b, e)| levee_checksum::checksum(b) == e.crc) {
            return refuse(reply, Status::BadChecksum, "data does not match its checksum");
        }
        let blocks = span(entries.iter().map(|e| e.block));
        if shard.must_load(target.chunk, blocks.clone()) {
            return self.when_loaded(shard, blocks, Request::Repair { target, scope, entries }, data, reply);
        }
        let durable = shard.repair(target.chunk, target.epoch, scope, entries, data);
        self.answer_when_done(durable, reply);
    }

    /// Handles a request again once it is known what its blocks have.
    fn when_loaded(&self, shard: Shard<D, R>, blocks: Range<u32>, request: Request, data: Bytes, reply: impl Respond) {
        let (Request::Write { target, .. } | Request::Repair { target, .. }) = &request else { unreachable!() };
        let (this, chunk) = (self.clone(), target.chunk);
        self.0.rt.spawn(async move {
            match shard.load(chunk, blocks).await {
                Ok(()) => this.handle(request, data, reply),
                Err(e) => reply(store_refusal(&e), Bytes::new()),
            }
        });
    }

    /// Admits a read by the volume's gateway.
    fn admit_read(&self, target: &Target, reconcile: bool) -> Result<Shard<D, R>, Reply> {
        let (shard, meta) = self.admit(target)?;
        let is_adopted = meta.adopted == target.epoch;
        // A salvage merges what damaged replicas still hold, before they adopt.
        let is_barred = meta.damaged && (is_adopted || !reconcile);
        if is_barred || (!reconcile && !is_adopted && !crate::mutant!("read before adopted")) {
            return Err(Reply::error(Status::NotAdopted, "the replica has not adopted this epoch"));
        }
        Ok(shard)
    }

    fn read(&self, target: Target, blocks: Range<u32>, view: View, reconcile: bool, reply: impl Respond) {
        let shard = match self.admit_read(&target, reconcile) {
            Ok(shard) => shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        let (rt, arrived) = (self.0.rt.clone(), self.0.rt.recently());
        let (chunk, version) = (target.chunk, view.version);
        // Only a repair hides version 0.
        let counts_fragments = view.sees(Version(0));
        shard.start_read(chunk, blocks, view, counts_fragments, move |shard, read| {
            // A damaged replica vouches only for the entries that it has, not for the absence of others.
            let is_held = |e: &BlockEntry| reconcile && e.kind != BlockKind::Absent && e.version == version;
            let is_damaged = || shard.replica(chunk).is_some_and(|r| r.damaged);
            match read {
                Ok((entries, _)) if is_damaged() && !entries.iter().all(is_held) => {
                    refuse(reply, Status::NotAdopted, "the replica lost entries during the read");
                }
                Ok((entries, data)) => {
                    let spent = Spent::new(Duration::ZERO, rt.last_polled().saturating_sub(arrived));
                    reply(Reply::Read { entries, spent }, data);
                }
                Err(e) => reply(store_refusal(&e), Bytes::new()),
            }
        });
    }

    fn list(&self, target: Target, (block, version): (u32, Version), max: u32, above: Seq, reply: impl Respond) {
        let shard = match self.admit(&target) {
            Ok((shard, _)) => shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        self.0.rt.spawn(async move {
            if let Err(e) = shard.load_newer(target.chunk, block, above).await {
                return reply(store_refusal(&e), Bytes::new());
            }
            if let Err(refusal) = check_after_load(&shard, target.chunk) {
                return reply(refusal, Bytes::new());
            }
            let max = max.min(MAX_LIST as u32) as usize;
            let (entries, more) = shard.entries(target.chunk, block, version, max, above);
            reply(Reply::List { entries, more }, Bytes::new());
        });
    }

    fn create(&self, target: Target, adopted: bool, index: u32, reply: impl Respond) {
        let shard = match self.admit_volume(&target) {
            Ok(shard) => shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        match shard.replica(target.chunk) {
            Some(r) if r.volume != target.volume => return refuse(reply, Status::Invalid, "chunk of another volume"),
            Some(r) if r.replica == target.replica => return reply(Reply::Done, Bytes::new()),
            Some(r) if r.replica > target.replica => {
                return refuse(reply, Status::UnknownReplica, "a newer replica of the chunk is here");
            }
            _ => {}
        }
        let new = NewReplica {
            volume: target.volume,
            chunk: target.chunk,
            replica: target.replica,
            config: target.config,
            adopted: if adopted { target.epoch } else { Epoch(0) },
        };
        let durable = shard.create_replica_at(new, Some(index));
        if crate::mutant!("replica answered before it is made") {
            return reply(Reply::Done, Bytes::new());
        }
        self.answer_when_done(durable, reply);
    }

    /// Drops a replica that the meta server says nothing needs any more. `Ok` when it is durably gone.
    pub async fn delete(&self, disk: DiskId, chunk: ChunkId, replica: ReplicaId) -> Result<(), StoreError> {
        let Some(served) = self.disk(disk) else { return Err(StoreError::NoSuchDisk(disk)) };
        let Some((_, shard)) = served.shard(chunk) else { return Ok(()) };
        match shard.failed() {
            Some(e) => Err(e),
            None if shard.replica(chunk).is_some_and(|r| r.replica == replica) => {
                shard.delete_replica(chunk, replica).await
            }
            None => Ok(()),
        }
    }

    fn answer_when_done(&self, durable: impl Future<Output = Result<(), StoreError>> + 'static, reply: impl Respond) {
        self.0.rt.spawn(async move {
            match durable.await {
                Ok(()) => reply(Reply::Done, Bytes::new()),
                Err(e) => reply(store_refusal(&e), Bytes::new()),
            }
        });
    }
}

/// Whether two entries are about the same block and version. They come in order, as a rule.
fn names_twice(entries: &[BlockEntry]) -> bool {
    let named = |e: &BlockEntry| (e.block, e.version);
    if entries.is_sorted_by(|a, b| (a.block, b.version) < (b.block, a.version)) {
        return false;
    }
    let mut seen = BTreeSet::new();
    !entries.iter().all(|e| seen.insert(named(e)))
}
