//! Fencing a disk: from then on older epochs are refused there; then it is asked what it holds of the volume.
//!
//! The fence comes first, and is durable before the first page is asked for. Nothing but what this gateway sends can
//! change a replica after it, and it sends nothing before it has the last page.

use super::replica_list::ReplicaList;
use super::{FirstFence, Peers, Session, Waits};
use crate::gateway::chunk::{Chunk, DiskMark};
use crate::gateway::cluster::{Cluster, LinkDown};
use crate::gateway::volume::has_deletions;
use crate::ports::Runtime;
use crate::replica::MAX_EPOCH_GAP;
use crate::sync::join_all;
use levee_buffer::Bytes;
use levee_proto::wire::{FencedShards, ReplicaSummary, Reply, Request, Status};
use levee_proto::{ChunkId, Epoch, ReplicaId};
use std::rc::Rc;

/// Why the disk could not be fenced, for a person. If a newer gateway exists, that has been told.
pub struct NotFenced(pub String);

impl NotFenced {
    fn because(why: &str) -> NotFenced {
        NotFenced(why.into())
    }
}

/// A core's part of a disk that was fenced.
struct FencedPart {
    /// It may have forgotten replicas.
    has_gap: bool,
    shards: FencedShards,
}

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// Fences the disk on all cores of the node and gathers what they hold of the volume.
    pub async fn fence(self: &Rc<Self>, session: &Rc<Session>) -> Result<ReplicaList, NotFenced> {
        while let Some(changed) = self.cluster.opening(session.disk) {
            session.advance_first_fence(FirstFence::AwaitsDisk);
            changed.await;
            self.note_progress(session);
        }
        let held = self.fence_and_list(session).await;
        let outcome = if held.is_ok() { FirstFence::Done { at: self.volume.rt.now() } } else { FirstFence::Failed };
        session.advance_first_fence(outcome);
        held
    }

    async fn fence_and_list(self: &Rc<Self>, session: &Rc<Session>) -> Result<ReplicaList, NotFenced> {
        let cores = self.cluster.cores(session.node);
        if cores == 0 {
            return Err(NotFenced::because("its address is not known"));
        }
        let generation = session.generation.get();
        let fenced = join_all((0..cores).map(|core| self.fence_core(session, core))).await;
        let parts = fenced.into_iter().collect::<Result<Vec<FencedPart>, _>>()?;
        if misses_shards(&parts) && !crate::mutant!("a fence misses a new core") {
            return Err(NotFenced::because("its number of cores has changed"));
        }
        self.note_progress(session);
        let chunks = self.volume.marked_on(session.disk, DiskMark::Present);
        let members = replicas_on(session, &chunks);
        let held = join_all((0..cores).map(|core| self.held_on(session, core, &members))).await;
        let mut held = ReplicaList::new(held.into_iter().collect::<Result<Vec<_>, _>>()?);
        let checked = self.check_late_entries(session, &chunks, &held).await;
        checked.map_err(|_| NotFenced::because("its copies could not be listed"))?;
        self.record_history(session).await?;
        if session.generation.get() != generation {
            return Err(NotFenced::because("the link broke meanwhile"));
        }
        session.forgetful.set(parts.iter().any(|part| part.has_gap));
        self.distrust_outdated(session, &chunks, &mut held);
        Ok(held)
    }

    fn note_progress(&self, session: &Session) {
        session.advance_first_fence(FirstFence::Running { heard_at: self.volume.rt.now() });
    }

    /// Fences a core's part of the disk.
    async fn fence_core(self: &Rc<Self>, session: &Rc<Session>, core: u16) -> Result<FencedPart, NotFenced> {
        let request = self.fence_at(self.volume.epoch(), session);
        match self.ask(Waits::Nobody, session, core, request, Bytes::new()).await {
            Ok((Reply::Fenced { disks, .. }, _)) if !disks.contains(&session.disk) => {
                Err(NotFenced::because("the disk is not there, or has failed"))
            }
            Ok((Reply::Fenced { gaps, shards, .. }, _)) => {
                Ok(FencedPart { has_gap: gaps.contains(&session.disk), shards })
            }
            Ok((Reply::Error { status: Status::FarAhead, detail }, _)) => {
                self.come_nearer(session, core).await;
                Err(NotFenced(detail))
            }
            Ok((Reply::Error { status, detail }, _)) => Err(self.refused(status, detail)),
            Ok(_) => Err(NotFenced::because("it gave a wrong answer")),
            Err(LinkDown(why)) => Err(NotFenced(why)),
        }
    }

    /// Repeats if a snapshot was deleted meanwhile: the broadcast of that deletion has left this disk out.
    async fn record_history(self: &Rc<Self>, session: &Rc<Session>) -> Result<(), NotFenced> {
        loop {
            let sent = self.volume.versions.told();
            for answer in self.send_history(session).await {
                match answer {
                    Ok((Reply::Pruned { .. }, _)) => {}
                    Ok((Reply::Error { status, detail }, _)) => return Err(self.refused(status, detail)),
                    Ok(_) => return Err(NotFenced::because("it gave a wrong answer")),
                    Err(LinkDown(why)) => return Err(NotFenced(why)),
                }
            }
            if !has_deletions(&sent, &self.volume.versions.told()) {
                return Ok(());
            }
        }
    }

    fn fence_at(&self, epoch: Epoch, session: &Session) -> Request {
        let (volume, era) = (self.volume.id(), self.volume.opened.era);
        Request::Fence { volume, era, epoch, disks: vec![session.disk] }
    }

    /// Fences a core that has last heard of the volume very long ago, or never, at epochs before this one: each is
    /// refused or takes it one step nearer. They are of gateways that are gone.
    async fn come_nearer(self: &Rc<Self>, session: &Rc<Session>, core: u16) {
        for epoch in (MAX_EPOCH_GAP..self.volume.epoch().0).step_by(MAX_EPOCH_GAP as usize) {
            // Whatever is answered: the next attempt tells.
            let request = self.fence_at(Epoch(epoch), session);
            drop(self.ask(Waits::Nobody, session, core, request, Bytes::new()).await);
        }
    }

    fn refused(&self, status: Status, detail: String) -> NotFenced {
        if status == Status::Fenced {
            self.depose(&format!("a newer gateway exists: {detail}"));
        }
        NotFenced(detail)
    }

    /// What a core's part of the disk holds, page by page. Of others than the volume's members nothing is kept: that
    /// bounds what a daemon can make us remember.
    async fn held_on(
        self: &Rc<Self>,
        session: &Rc<Session>,
        core: u16,
        members: &[ReplicaId],
    ) -> Result<Vec<ReplicaSummary>, NotFenced> {
        let (volume, epoch, disk) = (self.volume.id(), self.volume.epoch(), session.disk);
        let max = self.volume.options.replicas_per_page;
        let share = members.len() / usize::from(self.cluster.cores(session.node).max(1));
        let (mut all, mut after) = (Vec::with_capacity(share), ChunkId(0));
        loop {
            let request = Request::Replicas { volume, epoch, disk, after, max };
            let (replicas, more) = match self.ask(Waits::Nobody, session, core, request, Bytes::new()).await {
                Ok((Reply::Replicas { replicas, more }, _)) => (replicas, more),
                Ok((Reply::Error { status, detail }, _)) => return Err(self.refused(status, detail)),
                Ok(_) => return Err(NotFenced::because("it gave a wrong answer")),
                Err(LinkDown(why)) => return Err(NotFenced(why)),
            };
            if !goes_on(&replicas, after, more) {
                return Err(NotFenced::because("it gave a wrong answer"));
            }
            self.note_progress(session);
            after = replicas.last().map_or(after, |r| r.chunk);
            all.extend(replicas.into_iter().filter(|r| members.binary_search(&r.replica).is_ok()));
            if !more || crate::mutant!("later pages of a fence are ignored") {
                return Ok(all);
            }
            crate::reached!("another page of a fence");
        }
    }
}

/// The replicas and fragments that these chunks have on the disk. Sorted.
fn replicas_on(session: &Session, chunks: &[Rc<Chunk>]) -> Vec<ReplicaId> {
    let on_disk = |c: &Rc<Chunk>| Some(c.place(c.member_on(session.disk)?).replica);
    let fragment = |c: &Rc<Chunk>| Some(c.pack.as_ref()?.fragment_on(session.disk)?.replica);
    let mut all: Vec<_> = chunks.iter().flat_map(|c| [on_disk(c), fragment(c)]).flatten().collect();
    all.sort_unstable();
    all
}

/// A node may have restarted with more cores than this gateway knows of. The replicas on those would look absent.
fn misses_shards(parts: &[FencedPart]) -> bool {
    let counts = || parts.iter().map(|part| part.shards);
    let fenced: u64 = counts().map(|count| u64::from(count.here)).sum();
    counts().any(|count| u64::from(count.total) != fenced)
}

/// Whether a page begins behind the one before, and comes nearer to the end.
fn goes_on(page: &[ReplicaSummary], after: ChunkId, more: bool) -> bool {
    page.first().map_or(!more, |r| r.chunk > after) && page.windows(2).all(|w| w[0].chunk < w[1].chunk)
}
