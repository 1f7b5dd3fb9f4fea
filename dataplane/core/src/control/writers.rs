//! Holds back the first write of a front end until the meta servers have recorded it as the volume's writer.
//!
//! Epochs fence gateways, but not front ends: one that lost its gateway keeps its cache and its unfinished writes, and
//! may reconnect to any later gateway. It is refused there if the record shows that another front end has written.
//!
//! Guests must keep working without the meta servers. So the wait ends after [`RECORD_TIMEOUT`] if the recorded writer
//! has been connected to this gateway: then it is either the one that writes now, or it has left a running gateway.
//! The record follows when the meta servers are back.

use crate::gateway::{NotDone, Stopped};
use crate::ports::Runtime;
use crate::sync::{Event, timeout};
use crate::{mutant, reached};
use levee_proto::Epoch;
use levee_proto::api::{Claim, Claimed, FrontEndId, Writer};
use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

/// Retry delay for a record that has failed.
const RETRY: Duration = Duration::from_millis(200);
/// How long a write waits for a record that it can do without.
const RECORD_TIMEOUT: Duration = Duration::from_millis(500);

type Ask = dyn Fn(Claim) -> Pin<Box<dyn Future<Output = Result<Claimed, NotDone>>>>;

/// How far the present front end is on its way to write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Reading,
    Announced,
    Writing,
}

/// Belongs to one socket, and to at most one gateway.
pub struct Writers<R> {
    rt: R,
    ask: Box<Ask>,
    epoch: Cell<Epoch>,
    last: Cell<Writer>,
    /// What the meta servers have confirmed; `None` if they do not record writers.
    recorded: Cell<Option<Writer>>,
    /// Whether the recorded writer has been connected to this socket.
    has_met_recorded: Cell<bool>,
    is_recording: Cell<bool>,
    front_end: Cell<FrontEndId>,
    stage: Cell<Stage>,
    stopped: RefCell<Option<String>>,
    changed: Event,
}

impl<R: Runtime> Writers<R> {
    /// `ask` sends a claim to the meta servers.
    pub fn new<F>(rt: R, ask: impl Fn(Claim) -> F + 'static) -> Rc<Self>
    where
        F: Future<Output = Result<Claimed, NotDone>> + 'static,
    {
        Rc::new(Writers {
            rt,
            ask: Box::new(move |claim| Box::pin(ask(claim))),
            epoch: Cell::default(),
            last: Cell::default(),
            recorded: Cell::new(None),
            has_met_recorded: Cell::new(false),
            is_recording: Cell::new(false),
            front_end: Cell::default(),
            stage: Cell::new(Stage::Reading),
            stopped: RefCell::default(),
            changed: Event::new(),
        })
    }

    /// Takes the epoch and the writer of the opened volume. Nothing is written before this.
    pub fn open(&self, epoch: Epoch, recorded: Option<Writer>) {
        let recorded =
            recorded.map(|it| if mutant!("a new gateway forgets the writer") { Writer::default() } else { it });
        self.epoch.set(epoch);
        self.last.set(recorded.unwrap_or_default());
        self.recorded.set(recorded);
        self.started(self.front_end.get());
    }

    /// Ends all waiting.
    pub fn close(&self) {
        self.stop("the socket was closed".into());
    }

    /// The front end that has written last, or is about to.
    pub fn last(&self) -> Writer {
        self.last.get()
    }

    /// All requests from now on are this front end's.
    pub fn started(&self, front_end: FrontEndId) {
        if self.front_end.replace(front_end) != front_end {
            self.stage.set(Stage::Reading);
        }
        if front_end.id != 0 && self.recorded.get().is_some_and(|it| it.front_end == front_end.id) {
            self.has_met_recorded.set(true);
        }
    }

    /// Whether the front end may write without [`Writers::admit`].
    pub fn is_free(&self) -> bool {
        self.stage.get() == Stage::Writing
    }

    /// Whether writes wait for the meta servers.
    pub fn is_waiting(&self) -> bool {
        self.stage.get() == Stage::Announced && self.is_recording.get()
    }

    /// Makes the front end the last writer at once. The result completes when it may write.
    pub fn admit(self: &Rc<Self>) -> impl Future<Output = Result<(), Stopped>> {
        if self.stage.get() == Stage::Reading {
            self.announce();
        }
        self.wait(self.last.get())
    }

    fn announce(self: &Rc<Self>) {
        let (last, front_end, epoch) = (self.last.get(), self.front_end.get(), self.epoch.get());
        // A front end can connect to the socket of a migration before the gateway is opened.
        if !last.admits(front_end) {
            return self.stop("another front end has written to the volume".into());
        }
        let turn = if last.epoch == epoch { last.turn.saturating_add(1) } else { 1 };
        self.last.set(Writer { front_end: front_end.id, epoch, turn, is_uncertain: false });
        self.stage.set(Stage::Announced);
        if !self.is_settled() && !self.is_recording.replace(true) {
            let this = self.clone();
            self.rt.spawn(async move { this.record().await });
        }
    }

    async fn wait(&self, writer: Writer) -> Result<(), Stopped> {
        if self.has_met_recorded.get() || mutant!("a new writer does not wait for its record") {
            timeout(&self.rt, RECORD_TIMEOUT, self.until_settled()).await;
        } else {
            self.until_settled().await;
        }
        if let Some(why) = &*self.stopped.borrow() {
            return Err(Stopped(why.clone()));
        }
        if !self.is_settled() {
            reached!("a write precedes the record of its writer");
        }
        if self.stage.get() == Stage::Announced && self.last.get() == writer {
            self.stage.set(Stage::Writing);
            self.changed.notify();
        }
        Ok(())
    }

    async fn until_settled(&self) {
        while !self.is_settled() && !self.is_free() {
            self.changed.listen().await;
        }
    }

    /// Whether there is nothing left to record.
    fn is_settled(&self) -> bool {
        self.recorded.get().is_none_or(|it| it == self.last.get()) || self.stopped.borrow().is_some()
    }

    async fn record(&self) {
        while !self.is_settled() {
            let writer = self.last.get();
            match (self.ask)(Claim::Writer(writer)).await {
                Ok(_) => {
                    self.recorded.set(Some(writer));
                    self.has_met_recorded.set(true);
                    self.changed.notify();
                }
                Err(NotDone::Retry(_) | NotDone::Full(_)) => self.rt.sleep(RETRY).await,
                Err(NotDone::Fenced(why)) => self.stop(why),
            }
        }
        self.is_recording.set(false);
    }

    fn stop(&self, why: String) {
        self.stopped.borrow_mut().get_or_insert(why);
        self.changed.notify();
    }
}
