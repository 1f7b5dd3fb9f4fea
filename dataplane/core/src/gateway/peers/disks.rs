//! What is asked of a core about all replicas of the volume that it has on a disk.

use super::members::waits_for;
use super::{Harmless, PeerError, Peers, Session, Waits};
use crate::gateway::chunk::{Chunk, Slot};
use crate::gateway::cluster::Cluster;
use crate::ports::Runtime;
use crate::sync::join_all;
use levee_buffer::Bytes;
use levee_proto::api::ReplicaPlace;
use levee_proto::wire::{MAX_LIST, Reply, Request};
use levee_proto::{ChunkId, DiskId, ReplicaId, Seq, Version, View};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tracing::warn;

/// A replica, as these requests name it.
pub type Named = (DiskId, ChunkId, ReplicaId);

/// Things that concern replicas, by disk and by the core that has them.
pub type ByCore<T> = BTreeMap<(DiskId, u16), Vec<T>>;

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// Notes something under the core that has a replica.
    pub fn sort<T>(&self, into: &mut ByCore<T>, place: ReplicaPlace, chunk: ChunkId, what: T) {
        let core = self.cluster.core_of(place.node, place.disk, chunk);
        into.entry((place.disk, core)).or_default().push(what);
    }

    /// Replicas hold exactly the reconciled state of this epoch, durably when it returns.
    async fn adopt(
        self: &Rc<Self>,
        waits: Waits,
        session: &Rc<Session>,
        core: u16,
        replicas: Vec<Named>,
    ) -> Result<(), PeerError> {
        let request = Request::Adopt { volume: self.volume.id(), epoch: self.volume.epoch(), replicas };
        let reply = self.ask_core(waits, session, core, Harmless::None, "an adoption", request).await?;
        self.is_done(session, "an adoption", reply)
    }

    /// Has members adopt this epoch, with as few requests to each core as possible. Returns those that did.
    pub async fn adopt_all<'a>(
        self: &Rc<Self>,
        members: impl Iterator<Item = (&'a Chunk, Slot)>,
        waits: fn() -> Waits,
    ) -> BTreeSet<(ChunkId, Slot)> {
        let mut by_core = ByCore::new();
        for (chunk, slot) in members {
            let place = chunk.place(slot);
            self.sort(&mut by_core, place, chunk.id, (slot, (place.disk, chunk.id, place.replica)));
        }
        let parts = by_core.iter().flat_map(|(at, members)| members.chunks(MAX_LIST).map(move |part| (at, part)));
        let requests = parts.map(|((disk, core), part)| async move {
            let replicas = part.iter().map(|(_, replica)| *replica).collect();
            self.adopt(waits(), &self.fenced(*disk)?, *core, replicas).await.ok().map(|()| part)
        });
        join_all(requests).await.into_iter().flatten().flatten().map(|(slot, (_, chunk, _))| (*chunk, *slot)).collect()
    }

    /// Has one replica adopt this epoch.
    pub async fn adopt_one(
        self: &Rc<Self>,
        session: &Rc<Session>,
        chunk: &Chunk,
        place: ReplicaPlace,
    ) -> Result<(), PeerError> {
        let core = self.cluster.core_of(place.node, place.disk, chunk.id);
        let replica = (place.disk, chunk.id, place.replica);
        self.adopt(waits_for(chunk), session, core, vec![replica]).await
    }

    /// Tells replicas their commit points. A refusal says that something happened to a replica, which other requests
    /// find out and deal with; it is told again when it has come back. Returns whether all were stored.
    pub async fn commit(
        self: &Rc<Self>,
        disk: DiskId,
        core: u16,
        points: Vec<(DiskId, ChunkId, ReplicaId, Seq)>,
    ) -> bool {
        let Some(session) = self.fenced(disk) else { return false };
        let generation = session.generation.get();
        let request = Request::Commit { volume: self.volume.id(), epoch: self.volume.epoch(), points };
        let answer = self.ask_core(Waits::Nobody, &session, core, Harmless::All, "a commit point", request).await;
        answer.is_ok() && session.is_live(generation)
    }

    /// Replicas hold everything that was ever written at versions up to this one, durably when it returns.
    pub async fn seal(
        self: &Rc<Self>,
        disk: DiskId,
        core: u16,
        version: Version,
        replicas: Vec<Named>,
    ) -> Result<(), PeerError> {
        let session = self.fenced(disk).ok_or(PeerError::Lost)?;
        let (volume, epoch, generation) = (self.volume.id(), self.volume.epoch(), session.generation.get());
        let request = Request::Seal { volume, epoch, version, replicas };
        let answer = self.ask_core(Waits::Nobody, &session, core, Harmless::All, "a seal", request).await;
        let reply = answer.inspect_err(|e| self.complain(&session, e, "replicas were not sealed"))?;
        self.is_done(&session, "a seal", reply)?;
        if session.is_live(generation) { Ok(()) } else { Err(PeerError::Lost) }
    }

    /// Has replicas drop what no view of `keep` reads; how many entries they did.
    pub async fn prune(
        self: &Rc<Self>,
        disk: DiskId,
        core: u16,
        keep: Vec<View>,
        replicas: Vec<Named>,
    ) -> Result<u64, PeerError> {
        let session = self.fenced(disk).ok_or(PeerError::Lost)?;
        let request = Request::Prune { volume: self.volume.id(), epoch: self.volume.epoch(), keep, replicas };
        match self.ask_core(Waits::Nobody, &session, core, Harmless::All, "pruning", request).await? {
            (Reply::Pruned { dropped }, _) => Ok(dropped),
            _ => Err(self.wrong(&session, "pruning")),
        }
    }

    /// Says once in a session that something was refused.
    pub(super) fn complain(&self, session: &Session, why: &PeerError, what: &str) {
        if let PeerError::Refused(_, detail) = why
            && session.complain()
        {
            let (volume, node, disk) = (self.volume.name(), session.node, session.disk);
            warn!(%volume, %node, %disk, "{what}: {detail}; retrying");
        }
    }

    async fn ask_core(
        self: &Rc<Self>,
        waits: Waits,
        session: &Rc<Session>,
        core: u16,
        harmless: Harmless,
        what: &str,
        request: Request,
    ) -> Result<(Reply, Bytes), PeerError> {
        let answer = self.ask(waits, session, core, request, Bytes::new()).await;
        self.accept(session, None, harmless, what, answer)
    }
}
