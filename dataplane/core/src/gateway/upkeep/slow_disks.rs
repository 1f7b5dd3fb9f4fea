//! Leaving disks behind that do not answer in time.
//!
//! A disk that is slow is left behind only for the sake of guests, and where they are better off without it: when a
//! chunk would have too few copies left, it is waited for. That its daemon is there at all, the link finds out, and one
//! of which nothing completes any more is abandoned by its daemon.

use crate::gateway::chunk::{Chunk, Stage};
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::{Peers, Session};
use crate::gateway::takeover::Takeover;
use crate::gateway::volume::{Volume, count};
use crate::ports::Runtime;
use crate::sync::timeout;
use std::rc::Rc;
use std::time::Duration;
use tracing::warn;

/// A request that no guest waits for, or that is made of a disk that cannot be done without, may take so many times the
/// usual answer time: longer than a daemon lets one operation of a disk take before it gives the disk up.
const BACKGROUND_FACTOR: u32 = 40;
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
            let mut is_shared = None;
            for session in sessions.iter().filter(|s| self.is_too_late(s, now)) {
                // This is decided before the first disk is left behind, which ends its requests.
                let is_shared = *is_shared.get_or_insert_with(|| self.is_pause_shared(&sessions, now));
                self.leave_behind(session, now, is_shared);
            }
        }
    }

    /// Whether guests wait for as many late disks as a chunk has copies, as when a host or a controller that they share
    /// pauses. Their requests were not all sent at the same time, so half the limit counts as late.
    fn is_pause_shared(&self, sessions: &[Rc<Session>], now: Duration) -> bool {
        let limit = self.volume.options.answer_timeout / 2;
        let up = || sessions.iter().filter(|s| s.is_up());
        let late = up().filter(|s| s.is_overdue(now, limit, true)).count();
        late > 1 && late >= up().count().min(usize::from(self.volume.opened.copies))
    }

    /// Whether a disk takes so long to answer that it is better left behind.
    fn is_too_late(&self, session: &Session, now: Duration) -> bool {
        let limit = self.volume.options.answer_timeout;
        if !session.is_overdue(now, limit, true) || session.spared_until.get() > now {
            return session.is_overdue(now, limit * BACKGROUND_FACTOR, false);
        }
        if !self.is_needed(session) || crate::mutant!("a disk is left behind though it is needed") {
            return true;
        }
        session.spared_until.set(now + SPARE_FOR);
        if session.complain() {
            crate::reached!("slow disk waited for");
            let (volume, node, disk) = (self.volume.name(), session.node, session.disk);
            warn!(%volume, %node, %disk, "no answer in time; it is waited for, as other copies are too few");
        }
        session.is_overdue(now, limit * BACKGROUND_FACTOR, false)
    }

    fn leave_behind(&self, session: &Session, now: Duration, is_shared: bool) {
        if session.is_up() {
            session.strike(now, is_shared);
            count(&self.volume.counters.evictions, 1);
        }
        self.peers.lose(session, "no answer in time");
    }

    /// Whether a chunk cannot do without the disk.
    pub fn is_needed(&self, session: &Session) -> bool {
        let needs = |c: &Rc<Chunk>| {
            let Some(slot) = c.member_on(session.disk) else { return false };
            match c.stage() {
                Stage::InDoubt => !self.takeover.has_quorum_without(c, Some(slot)),
                _ => c.needs(slot, self.volume.min_copies()),
            }
        };
        self.volume.chunks.all().iter().any(needs)
    }
}
