//! Who may ask for what: fences, epochs, identities.
//!
//! The number of the replica set that a request names decides nothing. Within an epoch there is one gateway, which has
//! one set at a time; its requests arrive in their order, or not at all. Between epochs the fence decides. A number
//! that anybody can raise would only be one more way to shut out the right one. (The model never had it:
//! `docs/internals/decisions/0010-what-the-model-showed.md`.)

use super::respond::store_refusal;
use super::service::ReplicaService;
use crate::ports::{Disk, Runtime};
use crate::store::{ReplicaMeta, Shard};
use levee_proto::wire::{Reply, Status, Target};
use levee_proto::{ChunkId, Fence, VolumeId};

impl<D: Disk, R: Runtime> ReplicaService<D, R> {
    /// The highest fence that anybody has sent, durable or not.
    pub(super) fn fence_of(&self, volume: VolumeId) -> Fence {
        self.0.fences.borrow().get(&volume).copied().unwrap_or_default()
    }

    /// Admits a request for the volume's current gateway: its epoch is the durable fence, it knows this process, and
    /// the disk works.
    pub(super) fn admit_volume(&self, t: &Target) -> Result<Shard<D, R>, Reply> {
        let fence = self.fence_of(t.volume);
        if t.epoch < fence.epoch() && !crate::mutant!("write below the fence accepted") {
            crate::reached!("request below the fence");
            return Err(Reply::error(Status::Fenced, format!("epoch {} is below {fence}", t.epoch)));
        }
        let Some(disk) = self.disk(t.disk) else { return Err(Reply::error(Status::Io, not_served(t.disk))) };
        let Some((_, shard)) = disk.shard(t.chunk) else {
            return Err(Reply::error(Status::Invalid, format!("chunk {} is not this core's", t.chunk)));
        };
        if let Some(e) = shard.failed() {
            return Err(store_refusal(&e));
        }
        if t.epoch > disk.served_epoch(t.volume) && !crate::mutant!("unfenced epoch served") {
            crate::reached!("request before its fence");
            return Err(Reply::error(Status::FenceFirst, format!("epoch {} is not fenced here", t.epoch)));
        }
        Ok(shard.clone())
    }

    /// Admits a request about a replica that exists here.
    pub(super) fn admit(&self, t: &Target) -> Result<(Shard<D, R>, ReplicaMeta), Reply> {
        let shard = self.admit_volume(t)?;
        let meta = match shard.replica(t.chunk) {
            Some(m) if m.replica == t.replica && m.volume == t.volume => m,
            _ => return Err(Reply::error(Status::UnknownReplica, format!("replica {} is not here", t.replica))),
        };
        check_loss_is_reported(&meta)?;
        Ok((shard, meta))
    }
}

/// A page of the index can be lost at any time. Until the gateway has listed the replica again, it would take the
/// missing entries for absent, and their repair for complete. The refusal makes it start a new session.
pub(super) fn check_loss_is_reported(meta: &ReplicaMeta) -> Result<(), Reply> {
    if meta.has_unreported_loss && !crate::mutant!("a replica hides that it lost entries") {
        crate::reached!("request after a lost page");
        return Err(Reply::error(Status::NotAdopted, "the replica has just been found to lack entries"));
    }
    Ok(())
}

pub(super) fn not_served(disk: levee_proto::DiskId) -> String {
    format!("disk {disk} is not served here: it was taken out, or has failed")
}

/// Loading the pages that a request needs may have found one of them lost.
pub(super) fn check_after_load<D: Disk, R: Runtime>(shard: &Shard<D, R>, chunk: ChunkId) -> Result<(), Reply> {
    shard.replica(chunk).map_or(Ok(()), |meta| check_loss_is_reported(&meta))
}
