//! Holds back the requests of a node of a migration until it may serve them.
//!
//! A request makes the node claim the volume, and waits until the gateway of the claimed attachment is open. A node
//! that has only borrowed the volume asks again for each read: the source may have taken it back and written to it.
//! The replaced gateway would not notice where it knows of no chunk, or reads a replica that is not fenced yet.

use crate::gateway::{NotDone, Stopped};
use crate::ports::Runtime;
use crate::sync::{Event, timeout};
use levee_proto::api::{Claim, Claimed};
use std::cell::Cell;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

/// Before a claim that has had no effect is repeated.
const RETRY: Duration = Duration::from_millis(50);

type Ask = dyn Fn(Claim) -> Pin<Box<dyn Future<Output = Result<Claimed, NotDone>>>>;

/// Belongs to one socket, and to at most one gateway.
pub struct Admission<R> {
    rt: R,
    ask: Box<Ask>,
    /// The attachment of the gateway, once that is open.
    opened: Cell<Option<Claimed>>,
    is_closed: Cell<bool>,
    has_guest: Cell<bool>,
    /// Requests ask one at a time, which bounds the load on the meta servers.
    is_asking: Cell<bool>,
    changed: Event,
}

/// A request's turn to ask. It also ends if the request is dropped.
struct Turn<'a, R>(&'a Admission<R>);

impl<R> Drop for Turn<'_, R> {
    fn drop(&mut self) {
        self.0.is_asking.set(false);
        self.0.changed.notify();
    }
}

impl<R: Runtime> Admission<R> {
    /// `ask` sends a claim to the meta servers.
    pub fn new<F>(rt: R, ask: impl Fn(Claim) -> F + 'static) -> Self
    where
        F: Future<Output = Result<Claimed, NotDone>> + 'static,
    {
        let ask: Box<Ask> = Box::new(move |claim| Box::pin(ask(claim)));
        let (opened, is_closed, has_guest, is_asking, changed) = Default::default();
        Admission { rt, ask, opened, is_closed, has_guest, is_asking, changed }
    }

    /// Tells that the gateway of this attachment is open.
    pub fn open(&self, attachment: Claimed) {
        self.opened.set(Some(attachment));
        self.changed.notify();
    }

    /// Ends all waiting.
    pub fn close(&self) {
        self.is_closed.set(true);
        self.changed.notify();
    }

    /// Whether requests may go to the gateway without [`Admission::admit`]. This never ends.
    pub fn is_free(&self) -> bool {
        self.opened.get().is_some_and(|opened| !opened.borrowed)
    }

    /// Claims the volume for a guest that has arrived, even if it makes no request.
    pub async fn admit_guest(&self) {
        if !self.has_guest.replace(true) {
            // Its requests learn the outcome themselves.
            let _ = self.unless_decided(self.claim(Claim::Arrival)).await;
        }
    }

    /// Completes when a request of this kind may go to the gateway.
    pub async fn admit(&self, claim: Claim) -> Result<(), Stopped> {
        let in_turn = async {
            self.until(|| !self.is_asking.get() && !self.has_guest.get()).await;
            self.is_asking.set(true);
            let _turn = Turn(self);
            self.claim(claim).await
        };
        self.unless_decided(in_turn).await
    }

    async fn claim(&self, claim: Claim) -> Result<(), Stopped> {
        loop {
            match (self.ask)(claim.clone()).await {
                Ok(claimed) => {
                    let is_open = || self.opened.get().is_some_and(|opened| opened.attachment == claimed.attachment);
                    timeout(&self.rt, RETRY, self.until(is_open)).await;
                    if is_open() {
                        self.open(claimed);
                        return Ok(());
                    }
                }
                Err(NotDone::Retry(_) | NotDone::Full(_)) => self.rt.sleep(RETRY).await,
                Err(NotDone::Fenced(why)) => return Err(Stopped(why)),
            }
        }
    }

    /// Abandons `asking` as soon as its answer no longer matters.
    async fn unless_decided(&self, asking: impl Future<Output = Result<(), Stopped>>) -> Result<(), Stopped> {
        let (mut asking, mut decided) = (pin!(asking), pin!(self.until(|| self.is_free() || self.is_closed.get())));
        std::future::poll_fn(|cx| match decided.as_mut().poll(cx) {
            Poll::Ready(()) if self.is_free() => Poll::Ready(Ok(())),
            Poll::Ready(()) => Poll::Ready(Err(Stopped("the socket was closed".into()))),
            Poll::Pending => asking.as_mut().poll(cx),
        })
        .await
    }

    async fn until(&self, holds: impl Fn() -> bool) {
        while !holds() {
            self.changed.listen().await;
        }
    }
}
