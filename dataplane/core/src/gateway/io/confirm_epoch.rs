//! Asking the meta server whether this gateway's epoch is still the newest.
//!
//! A gateway that was replaced, and has not heard of it, must not complete a write that its successor lacks. Fenced
//! replicas refuse its writes. Zeroes where it knows of no chunk need no replica, so the meta server has to confirm
//! them: the successor may have written there.

use crate::gateway::cluster::Cluster;
use crate::gateway::peers::Peers;
use crate::gateway::volume::{Invalid, Stopped, Volume};
use crate::ports::Runtime;
use crate::sync::Event;
use std::cell::Cell;
use std::rc::Rc;

/// Questions so far. One answers everybody who came before it was asked.
pub struct Confirmations<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    asked: Cell<u64>,
    answered: Cell<u64>,
    changed: Event,
}

impl<R: Runtime, C: Cluster> Confirmations<R, C> {
    pub fn new(volume: Rc<Volume<R>>, peers: Rc<Peers<R, C>>) -> Rc<Confirmations<R, C>> {
        let (asked, answered) = (Cell::default(), Cell::default());
        Rc::new(Confirmations { volume, peers, asked, answered, changed: Event::default() })
    }

    /// Completes when the epoch was the newest at some time since the call.
    pub async fn confirm_epoch(self: &Rc<Self>) -> Result<(), Stopped> {
        let needed = self.asked.get() + 1;
        loop {
            let changed = self.changed.listen();
            self.volume.check_stopped()?;
            if self.answered.get() >= needed {
                return Ok(());
            }
            if self.asked.get() == self.answered.get() {
                self.asked.set(self.asked.get() + 1);
                let this = self.clone();
                self.volume.rt.spawn(async move { this.ask().await });
            }
            changed.await;
        }
    }

    async fn ask(&self) {
        self.peers.change(&[], "a request waits for the confirmation of the epoch", |_| Ok::<_, Invalid>(())).await;
        self.answered.set(self.asked.get());
        self.changed.notify();
    }
}
