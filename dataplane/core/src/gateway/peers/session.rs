//! One gateway's dealings with one disk of a daemon: fencing it, outstanding requests, and losing it.
//!
//! A session is up from the answer to its fence until anything goes wrong; then every outstanding request fails once,
//! the disk's replicas are behind, and it starts over. When the link to a daemon breaks, the sessions with all its
//! disks end. An answer that comes after that is dropped.

use super::evictions::Evictions;
use super::replica_list::ReplicaList;
use super::window::Window;
use crate::gateway::backlogs::Backlogs;
use crate::gateway::chunk::{Chunk, Completed, Held, Slot, Slots, WriteOp};
use crate::gateway::cluster::{Answer, LinkDown};
use crate::ports::{Completer, Runtime};
use crate::sync::{Event, Sender};
use levee_proto::units::Extent;
use levee_proto::{DiskId, NodeId};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// A copy that has not answered a read for so long is late.
pub(super) const LATE: Duration = Duration::from_millis(50);
/// For so long a late response is remembered.
const SLOWEST_LIFETIME: Duration = Duration::from_secs(3);
/// A disk counts as full for so long after it has refused a request for lack of space.
const FULL_FOR: Duration = Duration::from_secs(2);

/// Who waits for an answer, which decides how long it may take.
pub enum Waits {
    /// Guests do, sooner or later.
    Guests,
    /// A guest does, and is told when the answer takes long.
    Guest(Sender<()>),
    /// Nobody does.
    Nobody,
}

/// A write on its way to one member.
pub struct SentWrite {
    pub chunk: Rc<Chunk>,
    pub slot: Slot,
    pub op: Rc<WriteOp>,
    pub session: Rc<Session>,
    pub sent: Duration,
}

/// Takes the answers to writes.
pub trait WriteAnswers {
    fn take(self: Rc<Self>, write: SentWrite, answer: Answer);
}

/// A read's request for confirmation.
#[derive(Clone, Copy, Default)]
pub struct Ticket {
    /// Probes with a higher number were sent after the read began.
    pub after: u64,
    pub asked: Slots,
}

/// A read of the fast path on its way to one member.
pub struct SentRead {
    pub chunk: Rc<Chunk>,
    pub slot: Slot,
    pub blocks: Range<u32>,
    /// The bytes of these blocks that the guest reads.
    pub extent: Extent,
    /// The chunk had a pack, or the volume ancestors, when the read was sent.
    pub is_layered: bool,
    pub session: Rc<Session>,
    pub sent: Duration,
    /// Unused unless reads are confirmed.
    pub ticket: Ticket,
    /// Dropping it makes the caller repeat the read.
    pub waiter: Option<(Held, Completer<Completed>)>,
}

/// Takes the responses to such reads.
pub trait ReadResponses {
    fn take(&self, read: SentRead, response: Answer);
    /// Called while the response is overdue. It must not send requests.
    fn late(&self, read: &mut SentRead);
}

/// A probe on its way to one member.
pub struct SentProbe {
    pub chunk: Rc<Chunk>,
    pub slot: Slot,
    pub session: Rc<Session>,
    pub number: u64,
}

/// Takes the responses to probes.
pub trait ProbeResponses {
    fn take(self: Rc<Self>, probe: SentProbe, response: Answer);
    /// Called while the response is overdue. It must not send requests.
    fn late(self: Rc<Self>, probe: &SentProbe);
}

/// Who gets the answer to a request.
pub(super) enum Recipient {
    Task(Sender<Answer>),
    Writer(Rc<dyn WriteAnswers>, SentWrite),
    Reader(Rc<dyn ReadResponses>, SentRead),
    Prober(Rc<dyn ProbeResponses>, SentProbe),
}

impl Recipient {
    #[inline]
    pub fn tell(self, answer: Answer) {
        match self {
            Recipient::Task(task) => task.send(answer),
            Recipient::Writer(writer, write) => writer.take(write, answer),
            Recipient::Reader(reader, read) => reader.take(read, answer),
            Recipient::Prober(prober, probe) => prober.take(probe, answer),
        }
    }
}

pub(super) struct Call {
    id: u64,
    pub core: u16,
    pub sent: Duration,
    /// Whether guests wait for the answer.
    is_awaited: bool,
    pub recipient: Recipient,
    /// Told when the answer takes long.
    late: Option<Sender<()>>,
}

impl Call {
    pub fn new(sent: Duration, waits: Waits, recipient: Recipient) -> Call {
        let (is_awaited, late) = match waits {
            Waits::Guests => (true, None),
            Waits::Guest(late) => (true, Some(late)),
            Waits::Nobody => (false, None),
        };
        Call { id: 0, core: 0, sent, is_awaited, recipient, late }
    }
}

/// How far the first attempt to fence a disk has come. A takeover waits for it while it makes progress.
#[derive(Clone, Copy)]
pub enum FirstFence {
    /// The disk is one of this process's, and will be there soon.
    AwaitsDisk,
    Running {
        heard_at: Duration,
    },
    Done {
        at: Duration,
    },
    Failed,
}

/// Dealings with one disk of a node.
pub struct Session {
    pub node: NodeId,
    pub disk: DiskId,
    /// Counts sessions: what belongs to an older one is void.
    pub generation: Cell<u64>,
    is_up: Cell<bool>,
    pub first_fence: Cell<FirstFence>,
    /// What the disk held when it was fenced, of the replicas that the volume has there; what is missing does not
    /// exist.
    pub replicas: RefCell<ReplicaList>,
    /// The disk may have forgotten replicas: one that is missing there may have existed.
    pub forgetful: Cell<bool>,
    /// The position of the chunk of which it has last acknowledged a write, and when.
    pub last_write: Cell<Option<(Duration, u32)>>,
    /// Outstanding requests, in the order of their numbers. Answers come roughly in that order.
    calls: RefCell<VecDeque<Call>>,
    next_call: Cell<u64>,
    pub window: Rc<Window>,
    /// When it was last asked for something.
    asked: Cell<Duration>,
    /// How long its slowest recent response to guests took, and when that is forgotten.
    slowest: Cell<(Duration, Duration)>,
    /// It was slow to answer a read: others are preferred until then.
    pub shunned_until: Cell<Duration>,
    pub evictions: Evictions,
    /// When it was last found to be late and needed.
    pub needed_at: Cell<Duration>,
    /// It is late and silent, and is kept only because some chunk needs it.
    pub is_stalled: Cell<bool>,
    full_until: Cell<Duration>,
    complained: Cell<bool>,
    /// It went down, or there is work for it.
    pub changed: Event,
}

impl Session {
    pub fn new(node: NodeId, disk: DiskId, write_window: u64) -> Rc<Session> {
        Rc::new(Session {
            node,
            disk,
            generation: Cell::new(0),
            is_up: Cell::new(false),
            first_fence: Cell::new(FirstFence::Running { heard_at: Duration::ZERO }),
            replicas: RefCell::default(),
            forgetful: Cell::new(false),
            last_write: Cell::new(None),
            calls: RefCell::default(),
            next_call: Cell::new(0),
            window: Window::new(write_window),
            asked: Cell::new(Duration::ZERO),
            slowest: Cell::default(),
            shunned_until: Cell::new(Duration::ZERO),
            evictions: Evictions::default(),
            needed_at: Cell::default(),
            is_stalled: Cell::new(false),
            full_until: Cell::default(),
            complained: Cell::new(false),
            changed: Event::new(),
        })
    }

    /// The disk is fenced, and holds these replicas.
    pub fn begin(&self, replicas: ReplicaList) {
        self.replicas.replace(replicas);
        self.is_up.set(true);
    }

    pub fn advance_first_fence(&self, to: FirstFence) {
        if matches!(self.first_fence.get(), FirstFence::AwaitsDisk | FirstFence::Running { .. }) {
            self.first_fence.set(to);
        }
    }

    pub fn awaits_disk(&self) -> bool {
        matches!(self.first_fence.get(), FirstFence::AwaitsDisk)
    }

    /// For how long nothing was asked of it.
    pub fn quiet_for(&self, now: Duration) -> Duration {
        now.saturating_sub(self.asked.get())
    }

    /// Whether the disk is fenced and its daemon answers.
    pub fn is_up(&self) -> bool {
        self.is_up.get()
    }

    /// Whether it is up, or has never been lost.
    pub fn is_up_or_starting(&self) -> bool {
        self.is_up() || self.generation.get() == 0
    }

    /// Whether session number `generation` is still going on.
    pub fn is_live(&self, generation: u64) -> bool {
        self.is_up.get() && self.generation.get() == generation
    }

    /// Ends the session: every outstanding request fails.
    pub fn fail(&self, why: &str) {
        self.is_up.set(false);
        self.generation.set(self.generation.get() + 1);
        self.complained.set(false);
        let calls = std::mem::take(&mut *self.calls.borrow_mut());
        for call in calls {
            call.recipient.tell(Err(LinkDown(why.to_string())));
        }
        self.changed.notify();
    }

    /// Drops what is outstanding.
    pub fn forget(&self) {
        drop(self.calls.take());
        self.window.end_waiting();
    }

    /// Notes a request; returns its number.
    #[inline]
    pub(super) fn register(&self, call: Call, core: u16) -> u64 {
        self.asked.set(call.sent);
        let id = self.next_call.get();
        self.next_call.set(id + 1);
        self.calls.borrow_mut().push_back(Call { id, core, ..call });
        id
    }

    /// Tells those who asked to be told that their answers take long.
    pub fn tell_late(&self, now: Duration) {
        for call in self.calls.borrow_mut().iter_mut().take_while(|c| c.sent + LATE <= now) {
            if let Some(late) = call.late.take() {
                late.send(());
            } else if let Recipient::Reader(reader, read) = &mut call.recipient {
                reader.late(read);
            } else if let Recipient::Prober(prober, probe) = &call.recipient {
                prober.clone().late(probe);
            }
        }
    }

    /// Whether the disk was late not long ago, or is in quarantine.
    pub fn is_shunned(&self, rt: &impl Runtime) -> bool {
        self.evictions.is_quarantined() || self.shunned_until.get() > rt.recently()
    }

    /// Whether writes that can do without the disk are not sent to it.
    pub fn is_bypassed(&self) -> bool {
        self.evictions.is_quarantined() || (self.is_stalled.get() && self.window.is_full())
    }

    /// The disk has refused a request for lack of space.
    pub(super) fn set_full(&self, now: Duration) {
        self.full_until.set(now + FULL_FOR);
    }

    /// Whether it has done so a moment ago.
    pub fn is_full(&self, now: Duration) -> bool {
        now < self.full_until.get()
    }

    /// Removes a request that has its outcome; `None`: the request is void.
    #[inline]
    pub(super) fn take(&self, id: u64) -> Option<Call> {
        let mut calls = self.calls.borrow_mut();
        if calls.front()?.id == id {
            return calls.pop_front();
        }
        let at = calls.binary_search_by_key(&id, |call| call.id).ok()?;
        calls.remove(at)
    }

    /// Records a response that took longer than [`LATE`].
    pub(super) fn record_late(&self, call: &Call, now: Duration) {
        let took = now.saturating_sub(call.sent);
        if call.is_awaited && took >= self.slowest_response(now) {
            self.slowest.set((took, now + SLOWEST_LIFETIME));
        }
    }

    /// Zero if guests have not had a late response from this disk recently.
    pub fn slowest_response(&self, now: Duration) -> Duration {
        let (took, until) = self.slowest.get();
        if now < until { took } else { Duration::ZERO }
    }

    /// Fails a request that is not sent, soon.
    pub(super) fn refuse<R: Runtime>(self: &Rc<Self>, id: u64, rt: &R) {
        let session = self.clone();
        let task_rt = rt.clone();
        rt.spawn(async move {
            // The recipient must not be told from inside.
            task_rt.sleep(Duration::ZERO).await;
            if let Some(call) = session.take(id) {
                call.recipient.tell(Err(LinkDown("the gateway stopped".into())));
            }
        });
    }

    /// Whether a complaint about this session is the first, and worth a line.
    pub fn complain(&self) -> bool {
        !self.complained.replace(true)
    }

    pub fn outstanding(&self) -> usize {
        self.calls.borrow().len()
    }

    /// Whether nothing is outstanding.
    pub fn is_idle(&self) -> bool {
        self.calls.borrow().is_empty()
    }

    /// This process was held up: answers had no chance to arrive.
    pub fn excuse(&self, time: Duration) {
        self.calls.borrow_mut().iter_mut().for_each(|call| call.sent += time);
    }

    /// So it was before it could look: what was asked meanwhile is as if it were asked now.
    pub fn excuse_until(&self, now: Duration) {
        self.calls.borrow_mut().iter_mut().for_each(|call| call.sent = now);
    }

    /// If the oldest request that guests wait for is behind a backlog, the disk counts as normal for `grace` longer.
    pub fn excuse_backlog(&self, backlogs: &Backlogs, grace: Duration) {
        if let Some(oldest) = self.calls.borrow().iter().find(|call| call.is_awaited)
            && let Some(progress) = backlogs.progress_towards((self.node, oldest.core), oldest.sent)
            && !crate::mutant!("a disk is blamed for the backlog of its link")
        {
            self.window.excuse_silence(progress + grace);
        }
    }

    /// Whether an answer takes longer than `limit`; of those that guests wait for, or of any.
    pub fn is_overdue(&self, now: Duration, limit: Duration, of_awaited: bool) -> bool {
        self.calls.borrow().iter().take_while(|c| c.sent + limit < now).any(|c| c.is_awaited || !of_awaited)
    }
}
