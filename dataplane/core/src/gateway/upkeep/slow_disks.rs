//! Leaving disks behind that do not answer in time.
//!
//! A disk that is slow is left behind only for the sake of guests, and where they are better off without it: when a
//! chunk would have too few copies left, it is waited for. That its daemon is there at all, the link finds out, and one
//! of which nothing completes any more is abandoned by its daemon.
//!
//! Load is no failure. A disk that is late because of its queue, and completes writes at a normal rate, slows guests
//! down instead (`peers/window.rs`). Nor is a disk evicted in favour of others that are late, too.

use crate::gateway::chunk::{Chunk, DiskMark, Positions, Stage};
use crate::gateway::cluster::Cluster;
use crate::gateway::io::Writer;
use crate::gateway::peers::{Peers, Session, window};
use crate::gateway::takeover::Takeover;
use crate::gateway::volume::Volume;
use crate::ports::Runtime;
use crate::sync::timeout;
use levee_proto::DiskId;
use std::rc::Rc;
use std::time::Duration;
use tracing::warn;

/// A request that no guest waits for, or that is made of a disk that cannot be done without, may take so many times the
/// usual answer time: longer than a daemon lets one operation of a disk take before it gives the disk up.
const BACKGROUND_FACTOR: u32 = 40;
/// The same for a disk that completes writes at a normal rate.
const BUSY_FACTOR: u32 = 10;
/// The most for a disk that was idle.
const IDLE_FACTOR: u32 = 3;
/// Such a disk may take this many times as long as another: it may be three times slower, and have to write another
/// batch and both copies of its segment list first.
const IDLE_SPREAD: u32 = 12;
/// How often it is looked at whether a late disk can still not be done without.
const SPARE_FOR: Duration = Duration::from_millis(250);
/// How often outstanding requests are looked at.
const INTERVAL: Duration = Duration::from_millis(25);
/// The longest sleep while no request is outstanding.
const MAX_SLEEP: Duration = Duration::from_secs(5);
/// We may wake so much later than we wanted to: beyond that, it was this process that was held up, and the time
/// does not count against daemons.
const SLACK: Duration = Duration::from_millis(100);

pub struct SlowDisks<R: Runtime, C: Cluster> {
    pub volume: Rc<Volume<R>>,
    pub peers: Rc<Peers<R, C>>,
    pub writer: Rc<Writer<R, C>>,
    pub takeover: Rc<Takeover<R, C>>,
}

impl<R: Runtime, C: Cluster> SlowDisks<R, C> {
    /// Leaves disks behind that do not answer in time, for as long as the gateway runs.
    pub async fn watch(&self) {
        let rt = &self.volume.rt;
        while !self.volume.is_stopped() {
            let begun = rt.now();
            rt.sleep(INTERVAL).await;
            let late = (rt.now() - begun).saturating_sub(INTERVAL);
            let sessions = self.peers.sessions();
            sessions.iter().for_each(|s| self.end_stall_if_over(s));
            if sessions.iter().all(|s| s.is_idle()) {
                timeout(rt, MAX_SLEEP, self.peers.until_busy()).await;
                let now = rt.now();
                self.peers.sessions().iter().for_each(|s| s.excuse_until(now));
                continue;
            }
            if late > SLACK {
                sessions.iter().for_each(|s| s.excuse(late));
            }
            let now = rt.now();
            sessions.iter().for_each(|s| s.tell_late(now));
            window::compare(sessions.iter().map(|s| &*s.window), now, self.volume.options.answer_timeout);
            // A disk counts as busy for another half, so it has the whole timeout once its request has arrived.
            let grace = self.volume.options.answer_timeout / 2;
            sessions.iter().for_each(|s| s.excuse_backlog(self.peers.cluster.backlogs(), grace));
            sessions.iter().for_each(|s| s.window.widen_if_silent(now));
            sessions.iter().filter(|s| self.is_too_late(s, now)).for_each(|s| self.peers.evict(s));
        }
    }

    /// Whether a disk takes so long to answer that it is better left behind.
    fn is_too_late(&self, session: &Session, now: Duration) -> bool {
        let limit = self.volume.options.answer_timeout;
        let is_busy = session.window.silent_for(now) < limit / 2;
        if session.is_overdue(now, limit * BACKGROUND_FACTOR, false) {
            return true;
        }
        let timeout = if is_busy { limit * BUSY_FACTOR } else { self.timeout_of_silent(session, now) };
        if !session.is_overdue(now, timeout, true) {
            return false;
        }
        let may_be_spared = !crate::mutant!("a disk is left behind though it is needed");
        if now >= session.needed_at.get() + SPARE_FOR && may_be_spared && self.is_needed(session) {
            session.needed_at.set(now);
            if !is_busy {
                self.stall(session);
            }
            if session.complain() {
                crate::reached!("slow disk waited for");
                let (volume, node, disk) = (self.volume.name(), session.node, session.disk);
                warn!(%volume, %node, %disk, "no answer in time; it is waited for, as other copies are too few");
            }
        }
        // Disks that have paused together do not all resume at the same moment.
        now >= session.needed_at.get() + limit
    }

    /// A disk that this volume has not written to lately has had no chance to show a normal rate. It is compared with
    /// the others instead, so that it is not evicted for being the slowest of several slow disks.
    fn timeout_of_silent(&self, session: &Session, now: Duration) -> Duration {
        let limit = self.volume.options.answer_timeout;
        let most = limit * IDLE_FACTOR;
        if !session.window.is_idle_for(most, now)
            || !session.is_overdue(now, limit, true)
            || crate::mutant!("the timeout ignores slow neighbours")
        {
            return limit;
        }
        let others = self.peers.sessions().into_iter().filter(|other| other.disk != session.disk);
        let slowest = others.map(|other| other.slowest_response(now)).max().unwrap_or_default();
        (slowest * IDLE_SPREAD).clamp(limit, most)
    }

    /// The disk is waited for, but only by the chunks that need it: once its window is full, others bypass it.
    fn stall(&self, session: &Session) {
        session.is_stalled.set(true);
        session.window.end_waiting();
        self.chunks_needing(session).for_each(|chunk| self.writer.resume(&chunk, session));
    }

    fn end_stall_if_over(&self, session: &Session) {
        let (rt, limit) = (&self.volume.rt, self.volume.options.answer_timeout);
        if session.is_stalled.get() && !session.is_overdue(rt.now(), limit, true) {
            session.is_stalled.set(false);
            self.resume_writes(session);
        }
    }

    /// Sends the disk the open writes that have bypassed it.
    pub fn resume_writes(&self, session: &Session) {
        let chunks = self.volume.marked_on(session.disk, DiskMark::Present);
        chunks.iter().for_each(|chunk| self.writer.resume(chunk, session));
    }

    /// Whether a chunk cannot do without the disk.
    pub fn is_needed(&self, session: &Session) -> bool {
        self.chunks_needing(session).next().is_some()
    }

    fn chunks_needing(&self, session: &Session) -> impl Iterator<Item = Rc<Chunk>> {
        // The requests of disks that pause together were not all sent at the same time, so half the limit is late.
        let (now, limit) = (self.volume.rt.now(), self.volume.options.answer_timeout / 2);
        let is_slow = |s: &Rc<Session>| s.evictions.is_quarantined() || s.is_overdue(now, limit, true);
        let slow: Vec<DiskId> = self.peers.sessions().into_iter().filter(is_slow).map(|s| s.disk).collect();
        let (census, mut suspects) = (self.volume.census(), Positions::default());
        let is_alone = slow.iter().all(|disk| *disk == session.disk);
        let marks: &[_] = if is_alone { &[DiskMark::Needed, DiskMark::InDoubt] } else { &[DiskMark::Present] };
        marks.iter().for_each(|mark| suspects.add_all(census.on(session.disk, *mark)));
        let needs = move |c: &Rc<Chunk>| {
            let Some(slot) = c.member_on(session.disk) else { return false };
            match c.stage() {
                // It may be the only member that can read an entry.
                Stage::InDoubt
                    if !c.unreadable.borrow().is_empty() && !crate::mutant!("the only source is evicted") =>
                {
                    true
                }
                Stage::InDoubt => !self.takeover.has_quorum_without(c, Some(slot)),
                _ => c.needs(slot, self.volume.is_pair(), &slow),
            }
        };
        self.volume.chunks.at(std::iter::from_fn(move || suspects.pop_first())).filter(needs)
    }
}
