//! The volume's disks: each is fenced, its members take part again and are brought up to date, and all over again when
//! it was lost.

use super::resync::Resync;
use super::slow_disks::SlowDisks;
use crate::gateway::chunk::{Chunk, DiskMark, Pack, Stage};
use crate::gateway::cluster::Cluster;
use crate::gateway::io::Writer;
use crate::gateway::peers::{Peers, Session};
use crate::gateway::volume::Volume;
use crate::ports::Runtime;
use crate::sync::{Listener, join_all, timeout};
use std::rc::Rc;
use std::time::Duration;
use tracing::debug;

/// Between attempts at fencing a disk.
const MIN_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// A disk of which nothing was asked for so long is asked whether it is still there.
const PROBE_AFTER: Duration = Duration::from_secs(5);
/// A volume on more disks than this asks each of them less often. So an idle volume costs the same in a cluster of any
/// size, and keeps few links in use.
const PROBED_DISKS: usize = 16;

pub struct Disks<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
    pub writer: Rc<Writer<R, C>>,
    pub resync: Resync<R, C>,
    pub slow: Rc<SlowDisks<R, C>>,
}

impl<R: Runtime, C: Cluster> Disks<R, C> {
    pub async fn attend(self: &Rc<Self>, session: Rc<Session>) {
        let (rt, mut backoff) = (&self.volume.rt, MIN_BACKOFF);
        while !self.volume.is_stopped() && self.volume.uses(session.disk) {
            match self.peers.fence(&session).await {
                // It may have stopped between the answer and now.
                _ if self.volume.is_stopped() => return,
                Ok(replicas) => {
                    backoff = MIN_BACKOFF;
                    session.begin(replicas);
                    self.joined(&session);
                    if session.evictions.is_quarantined() {
                        let (this, session, generation) = (self.clone(), session.clone(), session.generation.get());
                        rt.spawn(async move { this.supervise_quarantine(&session, generation).await });
                    }
                    self.keep_up_to_date(&session).await;
                }
                Err(why) => debug!(node = %session.node, "not reached: {}", why.0),
            }
            rt.sleep(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
        self.peers.forget(&session);
    }

    /// The disk is fenced: its members of decided chunks are sent writes again.
    fn joined(&self, session: &Session) {
        debug!(volume = %self.volume.name(), node = %session.node, disk = %session.disk, "fenced");
        let chunks = self.volume.marked_on(session.disk, DiskMark::Present);
        chunks.iter().filter(|c| c.stage() != Stage::InDoubt).for_each(|c| self.writer.rejoin(c, session));
        for pack in chunks.iter().flat_map(|chunk| &chunk.pack) {
            if let Some(fragment) = pack.fragment_on(session.disk) {
                pack.found(&fragment, session.replicas.borrow().get(fragment.replica));
            }
        }
        self.volume.changed.notify();
    }

    /// Brings the disk's members up to date until the session ends.
    async fn keep_up_to_date(&self, session: &Rc<Session>) {
        let (generation, mut cursor) = (session.generation.get(), 0);
        while session.is_live(generation) {
            let changed = session.changed.listen();
            if self.resync.run(session, generation, &mut cursor).await {
                continue;
            }
            if !self.volume.uses(session.disk) {
                // Whoever comes next begins anew.
                return session.fail("no copies are there any more");
            }
            self.rest(session, changed).await;
        }
    }

    /// Waits until there may be work for the session. If nothing is asked of the disk meanwhile, finds out whether it
    /// is still there: a volume that nobody uses should notice, too.
    async fn rest(&self, session: &Rc<Session>, changed: Listener) {
        let is_quiet_for = || session.quiet_for(self.volume.rt.now());
        let period = PROBE_AFTER * self.peers.session_count().div_ceil(PROBED_DISKS).max(1) as u32;
        let pause = period.saturating_sub(is_quiet_for()).max(period / 4);
        if timeout(&self.volume.rt, pause, changed).await.is_some() || is_quiet_for() < period {
            return;
        }
        let live_member = |c: &Rc<Chunk>| c.member_on(session.disk).filter(|slot| c.look(*slot, |m| m.is_live()));
        if let Some((slot, chunk)) = self.find_on(session, |c| Some((live_member(&c)?, c))) {
            return self.peers.probe(&chunk, slot).await;
        }
        let sound = |pack: &Pack| pack.fragment_on(session.disk).filter(|fragment| pack.is_sound(fragment.number));
        if let Some((fragment, pack)) = self.find_on(session, |c| sound(c.pack.as_ref()?).zip(c.pack.clone())) {
            self.peers.probe_fragment((pack.id, pack.code), &fragment).await;
        }
    }

    fn find_on<T>(&self, session: &Session, find: impl FnMut(Rc<Chunk>) -> Option<T>) -> Option<T> {
        self.volume.chunks.at(self.volume.census().on(session.disk, DiskMark::Present).iter()).find_map(find)
    }

    /// Has the replicas of chunks created that are new in this epoch, for as long as the gateway runs. There is nothing
    /// to reconcile, so they are born adopted; those that cannot be created now are when their disk is back.
    pub async fn create_replicas(self: &Rc<Self>) {
        while !self.volume.is_stopped() {
            let allocated = self.volume.chunks.allocated.listen();
            let new = self.volume.chunks.take_new();
            if new.is_empty() {
                allocated.await;
                continue;
            }
            let this = self.clone();
            self.volume.rt.spawn(async move { drop(join_all(new.iter().map(|chunk| this.create(chunk))).await) });
        }
    }

    async fn create(&self, chunk: &Rc<Chunk>) {
        chunk.creation_began.set(Some(self.volume.rt.now()));
        let sessions = self.peers.sessions_of(chunk);
        join_all(sessions.iter().map(|session| self.resync.run_chunk(chunk, session, session.generation.get()))).await;
        sessions.iter().for_each(|session| session.changed.notify());
    }
}
