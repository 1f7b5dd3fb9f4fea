//! Connections between replicators. Each end notices a loss by itself.

use super::world::World;
use levee_core::sync::Event;
use levee_replication::{Error, Link, Message, Result};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

#[derive(Default)]
pub struct Wire {
    /// For each end.
    queues: [RefCell<VecDeque<Message>>; 2],
    is_lost: [Cell<bool>; 2],
    is_cut: Cell<bool>,
    changed: Event,
}

impl Wire {
    /// Nothing that is sent from now on arrives.
    pub fn cut(&self) {
        self.is_cut.set(true);
    }

    pub fn lose(&self, end: usize) {
        self.is_lost[end].set(true);
        self.changed.notify();
    }
}

pub struct End {
    world: Rc<World>,
    wire: Rc<Wire>,
    end: usize,
}

pub fn pair(world: &Rc<World>) -> [End; 2] {
    let wire = Rc::new(Wire::default());
    let mut wires = world.wires.borrow_mut();
    wires.retain(|wire| wire.strong_count() > 0);
    wires.push(Rc::downgrade(&wire));
    [0, 1].map(|end| End { world: world.clone(), wire: wire.clone(), end })
}

impl Drop for End {
    fn drop(&mut self) {
        if !self.wire.is_cut.get() {
            self.wire.lose(1 - self.end);
        }
    }
}

impl Link for End {
    async fn send(&self, message: Message) -> Result<()> {
        self.world.latency().await;
        if self.wire.is_lost[self.end].get() {
            return Err(Error::failed("the link is lost"));
        }
        if !self.wire.is_cut.get() {
            self.wire.queues[1 - self.end].borrow_mut().push_back(message);
            self.wire.changed.notify();
        }
        Ok(())
    }

    async fn receive(&self) -> Result<Message> {
        loop {
            let (changed, message) = (self.wire.changed.listen(), self.wire.queues[self.end].borrow_mut().pop_front());
            match message {
                Some(message) => return Ok(message),
                None if self.wire.is_lost[self.end].get() => return Err(Error::failed("the link is lost")),
                None => changed.await,
            }
        }
    }

    async fn lost(&self) {
        while !self.wire.is_lost[self.end].get() {
            self.wire.changed.listen().await;
        }
    }
}
