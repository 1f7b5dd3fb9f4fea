//! Several users of a volume in turn, while the volume moves, daemons die and the meta server is unreachable.
//!
//! A user is a front end that keeps its identity, and may come back at any time. It must be refused if another one has
//! written meanwhile, and admitted if no other one has tried to. Users pass the shipping [`Writers`] of each gateway,
//! but carry no data: a write counts as done as soon as it is let through.

use crate::device::Device;
use crate::faults;
use crate::guest::Guest;
use crate::world::World;
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_core::sync::{oneshot, timeout};
use levee_proto::api::FrontEndId;
use std::rc::Rc;
use std::time::Duration;

#[cfg(doc)]
use levee_core::control::Writers;

const TURNS: u64 = 8;
/// How long a user waits for its write, and for a gateway.
const TIMEOUT: Duration = Duration::from_millis(700);
const POLL: Duration = Duration::from_millis(20);

struct User {
    identity: FrontEndId,
    /// Another user has tried to write since this one first connected.
    is_contested: bool,
    /// Another user has written since this one was last connected.
    is_outdated: bool,
}

struct Scene<'a> {
    world: &'a World,
    guest: Guest,
    users: Vec<User>,
}

pub async fn strike(world: &World, unsettle: fn(&World)) {
    let Some(guest) = world.some_guest() else { return };
    // Front ends on the two sides of a migration are told apart by the device, which is not simulated.
    if world.meta().state().volume(guest.volume()).is_none_or(|volume| volume.migration.is_some()) {
        return;
    }
    let mut scene = Scene { world, guest, users: Vec::new() };
    for _ in 0..=world.below(TURNS) {
        match world.below(5) {
            0..3 => faults::attach(world, scene.guest.name()),
            3 => unsettle(world),
            _ => {}
        }
        if let Some(device) = scene.newest_device().await
            && let Some(user) = scene.connect(&device)
            && !world.one_in(4)
        {
            scene.write(&device, user).await;
        }
    }
}

impl Scene<'_> {
    fn is_newest(&self, device: &Device) -> bool {
        let state = self.world.meta().state();
        let is_opened =
            state.grant(device.process.node, self.guest.volume()).is_some_and(|it| it.epoch == device.epoch);
        is_opened && !device.is_over()
    }

    async fn newest_device(&self) -> Option<Rc<Device>> {
        let end = self.world.rt().now() + TIMEOUT;
        loop {
            let device = self.guest.device().filter(|device| self.is_newest(device));
            if device.is_some() || self.world.rt().now() >= end {
                return device;
            }
            self.world.rt().sleep(POLL).await;
        }
    }

    /// Connects a new user or a former one, and returns its index unless it is refused.
    fn connect(&mut self, device: &Device) -> Option<usize> {
        let (last, index) = (device.writers.last(), self.world.below(self.users.len() as u64 + 1) as usize);
        let is_new = index == self.users.len();
        if is_new {
            let identity = FrontEndId { id: 1 + self.world.below(1 << 52), seen: last.position() };
            self.users.push(User { identity, is_contested: false, is_outdated: false });
        }
        let user = &mut self.users[index];
        let is_admitted = last.admits(user.identity);
        self.world.log(|| format!("user {index} at epoch {}, behind {last:?}: admitted: {is_admitted}", device.epoch));
        match is_admitted {
            true if user.is_outdated => {
                self.world.fail("users", &format!("user {index} returns after another's write"))
            }
            false if !user.is_contested => self.world.fail("users", &format!("user {index} is refused for nothing")),
            true if is_new => {}
            true => reached!("former user admitted"),
            false => reached!("former user refused"),
        }
        is_admitted.then(|| {
            device.users.borrow_mut().insert(user.identity.id);
            device.writers.started(user.identity);
            index
        })
    }

    async fn write(&mut self, device: &Rc<Device>, index: usize) {
        let has_outage = self.world.one_in(4);
        if has_outage {
            self.world.meta().set_up(false);
        }
        self.others(index).for_each(|other| other.is_contested = true);
        let (admitted, outcome) = oneshot();
        let (writers, rt) = (device.writers.clone(), device.process.rt.clone());
        // The process may be frozen, so the user is announced here: the next one must not be taken for it.
        drop(writers.admit());
        device.process.rt.spawn(async move {
            admitted.send(timeout(&rt, TIMEOUT, writers.admit()).await.is_some_and(|it| it.is_ok()));
        });
        let has_written = timeout(self.world.rt(), TIMEOUT, outcome).await == Some(Some(true));
        // A write without a record is allowed if the recorded writer has been connected to this gateway.
        let recorded = self.world.meta().state().volume(self.guest.volume()).and_then(|volume| volume.writer);
        let is_excused =
            recorded.is_some_and(|it| it != device.writers.last() && device.users.borrow().contains(&it.front_end));
        self.world.log(|| format!("user {index} has written: {has_written}; recorded: {recorded:?}"));
        if has_written && !is_excused && self.is_newest(device) {
            self.others(index).for_each(|other| other.is_outdated = true);
        }
        if has_outage {
            self.world.meta().set_up(true);
        }
    }

    fn others(&mut self, index: usize) -> impl Iterator<Item = &mut User> {
        self.users.iter_mut().enumerate().filter(move |(other, _)| *other != index).map(|(_, user)| user)
    }
}
