//! What a gateway asks of daemons, as typed calls, and of the meta server.
//!
//! What follows from a refusal that concerns more than the request is done here, once for all calls: a newer gateway
//! has fenced us; a daemon was started again; a replica is not what it was. Callers are told only what they have to
//! decide about ([`PeerError`]).

mod backup;
mod baseline;
mod disks;
mod evictions;
mod fence;
mod fragments;
mod hedge;
mod history;
mod members;
mod meta;
mod replica_list;
mod session;
pub mod window;

pub use disks::{ByCore, Named};
pub use fragments::OpenFragment;
pub use hedge::hedged;
pub use members::{Blocks, Scanned, Tally, are_of, is_answer, waits_for, with_data};
pub use session::{
    FirstFence, ProbeResponses, ReadResponses, SentProbe, SentRead, SentWrite, Session, Ticket, Waits, WriteAnswers,
};
pub use window::Permit;

use super::chunk::{Chunk, Slot, Swap};
use super::cluster::{Answer, Cluster, LinkDown};
use super::volume::{Volume, count};
use crate::ports::Runtime;
use crate::sync::{Event, Listener, oneshot};
use levee_buffer::Bytes;
use levee_proto::api::{FragmentInfo, ReplicaPlace};
use levee_proto::wire::{ReplicaSummary, Reply, Request, Status};
use levee_proto::{ChunkId, DiskId, NodeId, Seq, VolumeId};
use session::{Call, LATE, Recipient};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tracing::warn;

/// A disk that was late is read last for so long.
const SHUN_FOR: Duration = Duration::from_secs(5);

/// Why a daemon did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerError {
    /// The session with the disk has ended: whether the request took effect is unknown. What follows from that has been
    /// done.
    Lost,
    /// It refused, for a reason that concerns this request alone.
    Refused(Status, String),
}

/// What the gateway has to hear from its peers.
pub enum PeerEvent {
    /// A newer gateway exists.
    Fenced(String),
    /// The disk is not to be relied on: its members are behind from now on.
    Lost(DiskId),
    /// The volume has come to need the disk: it is to be fenced and kept up to date.
    Needed(Rc<Session>),
}

/// Refusals that concern a request alone. After any other one the session with the disk starts over.
#[derive(Clone, Copy)]
enum Harmless {
    None,
    Only(Status),
    /// All, unless the daemon was restarted or the replica has lost entries.
    All,
}

impl Harmless {
    fn includes(self, status: Status) -> bool {
        match self {
            Harmless::None => false,
            Harmless::Only(harmless) => status == harmless,
            Harmless::All => !matches!(status, Status::FenceFirst | Status::NotAdopted),
        }
    }
}

pub struct Peers<R: Runtime, C: Cluster> {
    pub cluster: C,
    volume: Rc<Volume<R>>,
    /// By disk: one disk's failure is not its node's.
    sessions: RefCell<BTreeMap<DiskId, Rc<Session>>>,
    tell: Box<dyn Fn(PeerEvent)>,
    /// No request is outstanding, and nobody looks for late answers.
    is_idle: Cell<bool>,
    woken: Event,
    /// Why the backup that the volume is restored from cannot be read right now.
    backup_problem: RefCell<Option<String>>,
    /// The counter of the last seq that was written to any fragment.
    fragment_writes: Cell<u64>,
    /// Requests to the meta server whose outcome is not known.
    pending_requests: Cell<u64>,
}

impl<R: Runtime, C: Cluster> Peers<R, C> {
    /// `tell` is called whenever something has happened that the gateway has to act upon.
    pub fn new(volume: Rc<Volume<R>>, cluster: C, tell: impl Fn(PeerEvent) + 'static) -> Rc<Peers<R, C>> {
        Rc::new(Peers {
            cluster,
            volume,
            sessions: RefCell::default(),
            tell: Box::new(tell),
            is_idle: Cell::new(false),
            woken: Event::new(),
            backup_problem: RefCell::default(),
            fragment_writes: Cell::new(0),
            pending_requests: Cell::new(0),
        })
    }

    /// The session with the daemon that has a disk, about that disk; begun when there is none.
    pub fn session(&self, place: ReplicaPlace) -> Rc<Session> {
        if let Some(s) = self.sessions.borrow().get(&place.disk) {
            return s.clone();
        }
        let session = Session::new(place.node, place.disk, self.volume.options.write_window);
        self.sessions.borrow_mut().insert(place.disk, session.clone());
        (self.tell)(PeerEvent::Needed(session.clone()));
        session
    }

    /// The session that a chunk's member belongs to.
    pub fn session_of(&self, chunk: &Chunk, slot: Slot) -> Rc<Session> {
        self.session(chunk.place(slot))
    }

    /// Begins sessions with the disks of a chunk's members and fragments, where there are none; returns all of them.
    pub fn sessions_of(&self, chunk: &Chunk) -> Vec<Rc<Session>> {
        let mut places: Vec<_> = chunk.members().into_iter().map(|(_, place)| place).collect();
        if let Some(pack) = &chunk.pack {
            places.extend(pack.info().fragments.iter().map(FragmentInfo::place));
        }
        places.into_iter().map(|place| self.session(place)).collect()
    }

    pub fn sessions(&self) -> Vec<Rc<Session>> {
        self.sessions.borrow().values().cloned().collect()
    }

    /// The disks that have refused data for lack of space a moment ago.
    pub fn full_disks(&self) -> Vec<DiskId> {
        let now = self.volume.rt.now();
        self.sessions.borrow().values().filter(|session| session.is_full(now)).map(|session| session.disk).collect()
    }

    pub fn session_count(&self) -> usize {
        self.sessions.borrow().len()
    }

    /// The session with a disk, if it is fenced and its daemon answers.
    pub fn fenced(&self, disk: DiskId) -> Option<Rc<Session>> {
        self.sessions.borrow().get(&disk).filter(|s| s.is_up()).cloned()
    }

    /// Nobody needs the disk any more.
    pub fn forget(&self, session: &Rc<Session>) {
        session.fail("no copies are there any more");
        let mut sessions = self.sessions.borrow_mut();
        if sessions.get(&session.disk).is_some_and(|s| Rc::ptr_eq(s, session)) {
            sessions.remove(&session.disk);
        }
    }

    /// What the member's daemon said of it when it was fenced; `None`: it does not exist there.
    pub fn summary(&self, chunk: &Chunk, slot: Slot) -> Option<ReplicaSummary> {
        let place = chunk.place(slot);
        let found = self.session(place).replicas.borrow().get(place.replica).copied();
        found.filter(|s| s.chunk == chunk.id)
    }

    /// Up to where a member is known to hold what all do. Zero for one that has lost entries.
    pub fn commit_of(&self, chunk: &Chunk, slot: Slot) -> Seq {
        self.summary(chunk, slot).filter(|s| !s.damaged).map_or(Seq::ZERO, |s| s.commit)
    }

    /// The gateway stopped: every outstanding request fails.
    pub fn stop(&self) {
        self.sessions().iter().for_each(|s| s.fail("the gateway stopped"));
    }

    /// Lets go of what is outstanding, without a word to anybody. (Callbacks of requests own what owns the sessions.)
    pub fn abandon(&self) {
        self.sessions.take().into_values().for_each(|s| s.forget());
    }

    /// A newer gateway exists: this one has to stop.
    pub fn depose(&self, why: &str) {
        (self.tell)(PeerEvent::Fenced(why.to_string()));
    }

    /// The disk is not to be relied on: its members are behind from now on, and the session starts over.
    pub fn lose(&self, session: &Session, why: &str) {
        if session.is_up() {
            warn!(volume = %self.volume.name(), node = %session.node, disk = %session.disk, "lost: {why}");
            (self.tell)(PeerEvent::Lost(session.disk));
        }
        session.fail(why);
        self.volume.changed.notify();
    }

    /// The disk is too slow: it is lost, and quarantined when it returns.
    pub fn evict(&self, session: &Session) {
        if session.is_up() {
            session.evictions.add(self.volume.rt.now());
            count(&self.volume.counters.evictions, 1);
        }
        self.lose(session, "no answer in time");
    }

    /// A wrong answer from a daemon, or one that says it cannot go on: the session starts over.
    fn distrust(&self, session: &Session, why: &str) -> PeerError {
        let (volume, node, disk) = (self.volume.name(), session.node, session.disk);
        warn!(%volume, %node, %disk, "{why}; starting over with this disk");
        self.lose(session, why);
        PeerError::Lost
    }

    /// The disk was late: it is read last for a while.
    pub fn shun(&self, session: &Session) {
        session.shunned_until.set(self.volume.rt.now() + SHUN_FOR);
    }

    /// Until when reads avoid the disk, if it was late not long ago or is in quarantine.
    pub fn shunned_until(&self, disk: DiskId) -> Option<Duration> {
        let sessions = self.sessions.borrow();
        let session = sessions.get(&disk).filter(|session| session.is_shunned(&self.volume.rt))?;
        Some(if session.evictions.is_quarantined() { Duration::MAX } else { session.shunned_until.get() })
    }

    /// Completes when something is asked of a disk again: to be called when nothing is outstanding.
    pub fn until_busy(&self) -> Listener {
        let woken = self.woken.listen();
        self.is_idle.set(true);
        woken
    }

    /// Asks a daemon outside of any session: for what needs no fence.
    pub fn ask_anybody(
        &self,
        place: ReplicaPlace,
        chunk: ChunkId,
        request: Request,
        done: impl FnOnce(Answer) + 'static,
    ) {
        let core = self.cluster.core_of(place.node, place.disk, chunk);
        self.cluster.call(place.node, core, request, Bytes::new(), done);
    }

    /// Asks the gateway of another volume.
    pub fn ask_gateway(&self, node: NodeId, volume: VolumeId, request: Request, done: impl FnOnce(Answer) + 'static) {
        let core = volume.core(self.cluster.cores(node));
        self.cluster.call(node, core, request, Bytes::new(), done);
    }

    /// Sends a request within the current session. The call never ends from inside.
    fn send(self: &Rc<Self>, call: Call, session: &Rc<Session>, core: u16, request: Request, data: Bytes) {
        let id = session.register(call, core);
        if self.is_idle.replace(false) {
            self.woken.notify();
        }
        if self.volume.is_stopped() {
            return session.refuse(id, &self.volume.rt);
        }
        let (this, weak) = (self.clone(), Rc::downgrade(session));
        let finish = move |answer: Answer| {
            let Some(session) = weak.upgrade() else { return };
            let Some(call) = session.take(id) else { return };
            let now = this.volume.rt.recently();
            match &answer {
                Err(LinkDown(why)) => this.lose_node(session.node, why),
                Ok((reply, _)) if now.saturating_sub(call.sent) > LATE => {
                    session.record_late(&call, now);
                    this.cluster.backlogs().record((session.node, call.core), reply, call.sent, now);
                }
                Ok(_) => {}
            }
            call.recipient.tell(answer);
        };
        self.cluster.call(session.node, core, request, data, finish);
    }

    /// As [`Peers::send`], waiting for the answer.
    async fn ask(
        self: &Rc<Self>,
        waits: Waits,
        session: &Rc<Session>,
        core: u16,
        request: Request,
        data: Bytes,
    ) -> Answer {
        let (tx, rx) = oneshot();
        let call = Call::new(self.volume.rt.recently(), waits, Recipient::Task(tx));
        self.send(call, session, core, request, data);
        rx.await.unwrap_or_else(|| Err(LinkDown("the gateway stopped".into())))
    }

    /// The link to a node broke.
    fn lose_node(&self, node: NodeId, why: &str) {
        self.sessions().iter().filter(|s| s.node == node).for_each(|session| self.lose(session, why));
    }

    /// Does what follows from a refusal. `what` was asked for; `member`: of whom, if it was of one. (What has left its
    /// chunk meanwhile may have been deleted.)
    fn accept(
        &self,
        session: &Session,
        member: Option<(&Chunk, Slot)>,
        harmless: Harmless,
        what: &str,
        answer: Answer,
    ) -> Result<(Reply, Bytes), PeerError> {
        let (status, detail) = match answer {
            Err(_) => return Err(PeerError::Lost),
            Ok((Reply::Error { status, detail }, _)) => (status, detail),
            Ok(done) => return Ok(done),
        };
        if status == Status::Full {
            let now = self.volume.rt.now();
            if !session.is_full(now) {
                self.volume.changed.notify();
            }
            session.set_full(now);
        }
        if status == Status::Fenced {
            self.depose(&format!("a newer gateway exists: {detail}"));
        } else if harmless.includes(status) {
            return Err(PeerError::Refused(status, detail));
        } else if member.is_none_or(|(chunk, slot)| !may_be_deleted(chunk, slot, status)) {
            self.distrust(session, &format!("{what} was refused: {detail}"));
        }
        Err(PeerError::Lost)
    }

    /// The reply is not one to the request.
    fn wrong(&self, session: &Session, what: &str) -> PeerError {
        self.distrust(session, &format!("{what} got a wrong answer"))
    }
}

/// The replicas of a packed chunk may be deleted before the response to the commit arrives.
fn may_be_deleted(chunk: &Chunk, slot: Slot, status: Status) -> bool {
    chunk.look(slot, |member| member.is_gone()) || (status == Status::UnknownReplica && chunk.swap() != Swap::None)
}
