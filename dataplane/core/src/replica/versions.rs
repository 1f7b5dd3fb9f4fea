//! Snapshots: what is dropped when one is gone, seals, and reads by anybody.
//!
//! A snapshot is complete at a replica when its gateway has sealed it there: the replica then holds everything that was
//! ever written up to that version. Nothing can change that any more, so whoever asks is answered, whatever the
//! volume's epoch and set of replicas have become.

use super::admit::not_served;
use super::adopt::Named;
use super::respond::{Respond, refuse, store_refusal};
use super::service::ReplicaService;
use crate::ports::{Disk, Runtime};
use crate::store::{Seal, Shard};
use crate::sync::collect_all;
use levee_buffer::Bytes;
use levee_proto::view::Keep;
use levee_proto::wire::{Reply, Status};
use levee_proto::{BLOCKS_PER_CHUNK, Epoch, Version, View, VolumeId};
use std::ops::Range;
use std::time::Duration;

/// Between two steps of pruning, so that it never starves guests.
const PAUSE: Duration = Duration::from_micros(1);

impl<D: Disk, R: Runtime> ReplicaService<D, R> {
    pub(super) fn prune(
        &self,
        volume: VolumeId,
        epoch: Epoch,
        keep: &[View],
        replicas: Vec<Named>,
        reply: impl Respond,
    ) {
        let by_shard = match self.admit_list(volume, epoch, replicas, |r| *r) {
            Ok(by_shard) => by_shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        if keep.is_empty() {
            return refuse(reply, Status::Invalid, "pruning that keeps no view, not even the head's");
        }
        self.record_history(volume, epoch, keep);
        let (keep, this) = (Keep::new(keep), self.clone());
        self.0.rt.spawn(async move {
            let (mut dropped, mut are_whole) = (0, true);
            for (shard, replicas) in by_shard.into_values() {
                for named in replicas {
                    match this.prune_one(&shard, volume, epoch, &keep, named).await {
                        Ok(n) => dropped += n,
                        Err(refusal) => return reply(refusal, Bytes::new()),
                    }
                    are_whole &= shard.replica(named.1).is_some_and(|r| r.adopted == epoch && !r.damaged);
                }
            }
            if !are_whole {
                return refuse(reply, Status::Unavailable, "a replica that may lack entries was not pruned");
            }
            reply(Reply::Pruned { dropped }, Bytes::new());
        });
    }

    /// Step by step, each durable before the next; a newer gateway ends it: it may know of views that this one does
    /// not.
    async fn prune_one(
        &self,
        shard: &Shard<D, R>,
        volume: VolumeId,
        epoch: Epoch,
        keep: &Keep,
        (_, chunk, replica): Named,
    ) -> Result<u64, Reply> {
        let (mut dropped, mut next) = (0, Some(0));
        while let Some(from) = next {
            let fence = self.fence_of(volume);
            if epoch < fence.epoch() {
                return Err(Reply::error(Status::Fenced, format!("epoch {epoch} is below {fence}")));
            }
            shard.load(chunk, from..BLOCKS_PER_CHUNK).await.map_err(|e| store_refusal(&e))?;
            let step = shard.prune(chunk, replica, epoch, keep, from);
            step.done.await.map_err(|e| store_refusal(&e))?;
            dropped += step.dropped;
            next = step.next;
            self.0.rt.sleep(PAUSE).await;
        }
        Ok(dropped)
    }

    pub(super) fn seal(
        &self,
        volume: VolumeId,
        epoch: Epoch,
        version: Version,
        replicas: Vec<Named>,
        reply: impl Respond,
    ) {
        let by_shard = match self.admit_list(volume, epoch, replicas, |r| *r) {
            Ok(by_shard) => by_shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        let is_whole =
            |shard: &Shard<D, R>, chunk| shard.replica(chunk).is_some_and(|r| r.adopted == epoch && !r.damaged);
        if by_shard.values().any(|(shard, named)| named.iter().any(|(_, chunk, _)| !is_whole(shard, *chunk))) {
            return refuse(reply, Status::NotAdopted, "a replica that may lack entries cannot be sealed");
        }
        let seal = |(_, chunk, replica): Named| Seal { chunk, replica, version };
        let sealed =
            by_shard.into_values().map(|(s, named)| s.seal(epoch, &named.into_iter().map(seal).collect::<Vec<_>>()));
        let durable: Vec<_> = sealed.collect();
        self.answer_when_done(collect_all(durable), reply);
    }

    pub(super) fn read_shared(
        &self,
        volume: VolumeId,
        named: Named,
        view: View,
        blocks: Range<u32>,
        reply: impl Respond,
    ) {
        let shard = match self.admit_shared(volume, named, view.version) {
            Ok(shard) => shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        let (this, version) = (self.clone(), view.version);
        shard.start_read(named.1, blocks, view, false, move |_, read| {
            // It may have been found meanwhile that the replica lacks entries.
            if let Err(refusal) = this.admit_shared(volume, named, version) {
                return reply(refusal, Bytes::new());
            }
            match read {
                Ok((entries, data)) => reply(Reply::read(entries), data),
                Err(e) => reply(store_refusal(&e), Bytes::new()),
            }
        });
    }

    pub(super) fn presence(&self, volume: VolumeId, named: Named, view: View, only_data: bool, reply: impl Respond) {
        let shard = match self.admit_shared(volume, named, view.version) {
            Ok(shard) => shard,
            Err(refusal) => return reply(refusal, Bytes::new()),
        };
        let this = self.clone();
        self.0.rt.spawn(async move {
            let found = shard.presence(named.1, &view, only_data).await;
            // As above.
            if let Err(refusal) = this.admit_shared(volume, named, view.version) {
                return reply(refusal, Bytes::new());
            }
            match found {
                Ok(bits) => reply(Reply::Presence { bits: bits.into() }, Bytes::new()),
                Err(e) => reply(store_refusal(&e), Bytes::new()),
            }
        });
    }

    /// Admits whoever asks for a snapshot that is complete here.
    fn admit_shared(
        &self,
        volume: VolumeId,
        (id, chunk, replica): Named,
        version: Version,
    ) -> Result<Shard<D, R>, Reply> {
        let Some(disk) = self.disk(id) else { return Err(Reply::error(Status::Io, not_served(id))) };
        let Some((_, shard)) = disk.shard(chunk) else {
            return Err(Reply::error(Status::Invalid, format!("chunk {chunk} is not this core's")));
        };
        if let Some(e) = shard.failed() {
            return Err(store_refusal(&e));
        }
        match shard.replica(chunk).filter(|r| r.replica == replica && r.volume == volume) {
            None => Err(Reply::error(Status::UnknownReplica, format!("replica {replica} is not here"))),
            Some(r) if r.damaged || r.sealed < version => {
                let detail = format!("version {version} is not known to be complete here");
                Err(Reply::error(Status::NotSealed, detail))
            }
            Some(_) => Ok(shard.clone()),
        }
    }
}
