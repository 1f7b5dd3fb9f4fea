//! A guest: workers that read, write, zero and discard one volume through whatever serves it, and compare what comes
//! back with what is possible.
//!
//! When its device goes away, its requests stay with it, and are made again of the next device, in their order, before
//! any new one: as with in-flight tracking. When the guest itself dies, they are forgotten, and mostly cancelled as its
//! queues end: each takes effect before what comes later, or never will.

use crate::confirmed::Confirmed;
use crate::device::Device;
use crate::requests::{Kind, Op};
use crate::setup::Fault;
use crate::snapshots::Snapshots;
use crate::world::World;
use levee_buffer::Bytes;
use levee_core::gateway::Failure;
use levee_core::ports::Runtime;
use levee_core::reached;
use levee_core::sync::{Event, Listener, Sender, oneshot, timeout};
use levee_proto::{BLOCK_SIZE, Epoch, Version, VolumeId};
use levee_testing::{Begun, Registers, SECTOR, TestRng, ZERO, fill, stamp_of};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// One request in so many goes to a gateway that was replaced.
const GHOST: u64 = 12;
/// Mean pause within a burst.
const BURST_US: u64 = 300;

struct Outstanding {
    op: Op,
    done: Sender<()>,
}

/// A cheap handle.
#[derive(Clone)]
pub struct Guest(Rc<Inner>);

struct Inner {
    world: World,
    name: String,
    volume: VolumeId,
    size: u64,
    rng: RefCell<TestRng>,
    registers: RefCell<Registers>,
    /// Epoch of the first gateway that has to do with `registers`: the volume was rolled back before.
    since: Cell<Epoch>,
    /// A write was acknowledged at that epoch or a later one.
    has_written: Cell<bool>,
    device: RefCell<Option<Rc<Device>>>,
    /// Devices that were replaced.
    ghosts: RefCell<Vec<Rc<Device>>>,
    outstanding: RefCell<BTreeMap<u64, Outstanding>>,
    next: Cell<u64>,
    stopping: Cell<bool>,
    workers: Cell<u64>,
    answered: Cell<u64>,
    changed: Event,
    /// The guest died, and with it its queues.
    cancelled: Event,
    snapshots: Snapshots,
    confirmed: Rc<Confirmed>,
}

impl Guest {
    /// `registers`: what the volume begins with.
    pub fn new(world: World, name: String, volume: VolumeId, size: u64, seed: u64, registers: Registers) -> Guest {
        Guest(Rc::new(Inner {
            world,
            name,
            volume,
            size,
            rng: RefCell::new(TestRng::new(seed)),
            registers: RefCell::new(registers),
            since: Cell::default(),
            has_written: Cell::new(false),
            device: RefCell::default(),
            ghosts: RefCell::default(),
            outstanding: RefCell::default(),
            next: Cell::new(1),
            stopping: Cell::new(false),
            workers: Cell::new(0),
            answered: Cell::new(0),
            changed: Event::new(),
            cancelled: Event::new(),
            snapshots: Snapshots::default(),
            confirmed: Rc::default(),
        }))
    }

    pub fn name(&self) -> &str {
        &self.0.name
    }

    pub fn snapshots(&self) -> &Snapshots {
        &self.0.snapshots
    }

    /// A gateway of the volume writes at `head` from now on.
    pub fn moved(&self, head: Version, epoch: Epoch) {
        self.0.snapshots.moved(self.0.world.rt().now(), head, epoch, &self.0.registers.borrow());
    }

    pub fn volume(&self) -> VolumeId {
        self.0.volume
    }

    /// Requests that were answered.
    pub fn answered(&self) -> u64 {
        self.0.answered.get()
    }

    pub fn device(&self) -> Option<Rc<Device>> {
        self.0.device.borrow().clone()
    }

    /// Begins to make requests, `depth` at a time.
    pub fn start(&self, depth: u64, think: Duration) {
        for _ in 0..depth {
            self.0.workers.set(self.0.workers.get() + 1);
            let guest = self.clone();
            self.0.world.rt().spawn(async move { guest.work(think).await });
        }
    }

    /// Makes no more requests; what is outstanding is waited for.
    pub fn finish(&self) {
        self.0.stopping.set(true);
    }

    /// Whether nothing is outstanding any more.
    pub fn is_finished(&self) -> bool {
        self.0.workers.get() == 0
    }

    /// What keeps it from being finished.
    pub fn waits_for(&self) -> Vec<String> {
        self.0.outstanding.borrow().values().map(|o| format!("{:?}", o.op)).collect()
    }

    /// Another gateway serves the volume. It gets what the one before left unanswered, if that is over; else the guest
    /// is on another machine, and its first life is lost. One that was held up while it opened, and was replaced, finds
    /// that the guest has gone on.
    pub fn attach(&self, device: Rc<Device>, head: Version) {
        if self.device().is_some_and(|newer| newer.epoch > device.epoch) {
            return self.0.ghosts.borrow_mut().push(device);
        }
        if self.0.world.setup().confirms_reads {
            self.0.confirmed.flush(&device);
        }
        self.moved(head, device.epoch);
        let old = self.0.device.replace(Some(device.clone()));
        if let Some(old) = old {
            let replay = old.is_over() && !self.0.rng.borrow_mut().one_in(4);
            self.0.ghosts.borrow_mut().push(old);
            if !replay {
                self.crash();
            }
        }
        let replayed: Vec<(u64, Op)> = self.0.outstanding.borrow().iter().map(|(id, o)| (*id, o.op.clone())).collect();
        if !replayed.is_empty() {
            reached!("guest replays requests");
        }
        for (id, op) in replayed {
            self.send(&device, Some(id), &op);
        }
    }

    /// The volume was rolled back: it holds this from the next gateway on, and what others still do is gone.
    pub fn rolled_back(&self, to: Registers) {
        let since = Epoch(self.0.world.meta().epoch(self.0.volume) + 1);
        self.moved(Version::MAX, since);
        self.0.since.set(since);
        self.0.has_written.set(false);
        self.0.registers.replace(to);
        let old = self.0.device.take();
        self.0.ghosts.borrow_mut().extend(old);
        self.crash();
    }

    pub fn has_written_since_rollback(&self) -> bool {
        self.0.has_written.get()
    }

    /// Lets go of its devices: the end of a run.
    pub fn forget(&self) {
        self.0.outstanding.take();
        self.0.device.take();
        self.0.ghosts.take();
    }

    /// The guest dies: nobody waits for its requests any more. What its gateway still does about them is left to it, or
    /// cancelled.
    pub fn crash(&self) {
        self.0.outstanding.take();
        if self.0.rng.borrow_mut().one_in(2) {
            self.0.cancelled.notify();
        }
    }

    async fn work(&self, think: Duration) {
        while !self.0.stopping.get() {
            // In bursts: what matters is what meets.
            let pause = match self.0.rng.borrow_mut().below(3) {
                0 => think.as_micros() as u64 * 2,
                _ => BURST_US,
            };
            let pause = 1 + self.0.rng.borrow_mut().below(2 * pause);
            self.0.world.rt().sleep(Duration::from_micros(pause)).await;
            if self.0.stopping.get() {
                break;
            }
            let op = Op::draw(&mut self.0.rng.borrow_mut(), self.0.size);
            let ghost = self.some_ghost();
            if let Some(ghost) = ghost {
                // Nobody waits for it.
                self.send(&ghost, None, &op);
                continue;
            }
            let id = self.0.next.replace(self.0.next.get() + 1);
            let (done, waits) = oneshot();
            self.0.outstanding.borrow_mut().insert(id, Outstanding { op: op.clone(), done });
            if let Some(device) = self.device() {
                self.send(&device, Some(id), &op);
            }
            // `None`: the guest was started again.
            waits.await;
        }
        self.0.workers.set(self.0.workers.get() - 1);
        self.0.changed.notify();
    }

    /// Now and then, a gateway that may not know that it was replaced.
    fn some_ghost(&self) -> Option<Rc<Device>> {
        let rng = &mut *self.0.rng.borrow_mut();
        let ghosts = &mut *self.0.ghosts.borrow_mut();
        ghosts.retain(|g| !g.is_over());
        let there = !ghosts.is_empty() && rng.one_in(GHOST);
        there.then(|| ghosts[rng.index(ghosts.len())].clone())
    }

    /// Makes the request in the device's process.
    fn send(&self, device: &Rc<Device>, id: Option<u64>, op: &Op) {
        let (guest, target, op, sent) = (self.clone(), device.clone(), op.clone(), self.0.world.rt().now());
        let cancelled = self.0.cancelled.listen();
        let run = async move {
            match target.admit(guest.0.world.meta(), guest.0.volume, op.kind != Kind::Read).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(why) => return guest.0.world.fail("migration", &format!("{}: {why}", guest.0.name)),
            }
            // It takes its place in the order with the first poll.
            let begun = guest.begin(&target, &op);
            let is_checked = guest.0.world.setup().confirms_reads && matches!(op.kind, Kind::Read | Kind::Write);
            let forbidden = if is_checked { guest.0.confirmed.forbids(op.sectors(), target.epoch) } else { None };
            let outcome = until(cancelled, pin!(guest.make_or_give_up(&target, &op, begun))).await;
            if outcome == Some(None) {
                guest.0.outstanding.borrow_mut().retain(|other, _| Some(*other) != id);
            } else if outcome == Some(Some(true)) {
                if let Some(why) = forbidden {
                    let (name, epoch) = (&guest.0.name, target.epoch);
                    guest.0.world.fail("confirmed", &format!("{name}: {op:x?} completed at epoch {epoch}, but {why}"));
                }
                if op.kind == Kind::Write {
                    if is_checked {
                        guest.0.confirmed.note_write(op.sectors(), target.epoch);
                    }
                    guest.0.snapshots.answered(target.epoch, sent, guest.0.world.rt().now());
                }
                let done = id.and_then(|id| guest.0.outstanding.borrow_mut().remove(&id));
                if let Some(outstanding) = done {
                    guest.0.answered.set(guest.0.answered.get() + 1);
                    outstanding.done.send(());
                }
            }
        };
        device.process.rt.spawn(run);
    }

    /// Notes that a request is made of a device.
    fn begin(&self, device: &Device, op: &Op) -> Begun {
        let begun = self.0.registers.borrow_mut().begin(device.epoch.0.into());
        if op.kind != Kind::Read {
            if device.epoch >= self.0.since.get() {
                self.0.registers.borrow_mut().write(op.sectors(), begun, op.stamp);
            }
            self.0.snapshots.write(&op.sectors(), device.epoch, op.stamp);
        }
        begun
    }

    /// `None`: the write was given up, as an iSCSI target does on full disks. It may take effect, or never will.
    async fn make_or_give_up(&self, device: &Device, op: &Op, begun: Begun) -> Option<bool> {
        let (setup, attempt) = (self.0.world.setup(), pin!(self.make(device, op, begun)));
        if op.kind != Kind::Write || !setup.confirms_reads || !setup.has(Fault::Fill) {
            return Some(attempt.await);
        }
        // Few runs last as long as a target waits, so most writes are given up sooner.
        let patience = Duration::from_millis(20 << (op.stamp % 11));
        timeout(&device.process.rt, patience, device.gateway.unless_full(attempt)).await?.ok()
    }

    /// Makes one attempt at a request; whether it was answered.
    async fn make(&self, device: &Device, op: &Op, begun: Begun) -> bool {
        let (start, len) = (op.range.start, op.range.end - op.range.start);
        let gateway = &device.gateway;
        // Reads of an odd number of sectors skip the fast path, as those of a volume at its I/O limit do.
        let read = async || match len.is_multiple_of(1024) {
            true => gateway.read(start, len as usize).await,
            false => {
                gateway.read_traced(start, len as usize, &Default::default()).await.map(|it| vec![it.into_plain()])
            }
        };
        let outcome = match op.kind {
            Kind::Read => match read().await {
                Ok(pieces) => {
                    self.check_read(device, op, begun, &pieces.concat());
                    if (start / BLOCK_SIZE as u64 + self.answered()).is_multiple_of(4) {
                        self.compare_copies(device, start).await;
                    }
                    return true;
                }
                Err(stopped) => Err(stopped),
            },
            Kind::Write => {
                let mut data = vec![0; len as usize];
                fill(&mut data, start / SECTOR as u64, op.stamp);
                // The writes of iSCSI targets skip the fast path, so that they can be withdrawn.
                match self.0.world.setup().confirms_reads {
                    true => gateway.write_traced(start, Bytes::from(data), None, &Default::default()).await,
                    false => gateway.write(start, Bytes::from(data)).await,
                }
            }
            Kind::Zero => gateway.write_zeroes(start, len).await,
            Kind::Discard => gateway.discard(start, len).await,
        };
        match outcome {
            Ok(()) => {}
            Err(Failure::Stopped(_)) => return false,
            Err(Failure::Lost) => {
                self.fail_lost(device, op);
                return false;
            }
        }
        self.0.world.log(|| format!("{}: {op:x?} acknowledged at epoch {}", self.0.name, device.epoch));
        // A gateway that was replaced promises nothing about what it discards.
        let is_replaced = || self.0.world.meta().epoch(self.0.volume) != device.epoch.0;
        if device.epoch < self.0.since.get() || (op.kind == Kind::Discard && is_replaced()) {
            return true;
        }
        self.0.has_written.set(self.0.has_written.get() || op.kind == Kind::Write);
        if let Err(why) = self.0.registers.borrow_mut().acknowledge(op.sectors(), begun) {
            self.0.world.fail("acknowledged", &format!("{}: {why}", self.0.name));
        }
        true
    }

    /// The guest is told that what it asks for is on no copy. Only one node's disks go bad in a run, and all that is
    /// written is on others, too. Of a volume that was deleted the copies go one by one, and nobody is left to mind.
    fn fail_lost(&self, device: &Device, op: &Op) {
        if self.0.world.meta().state().volume(self.0.volume).is_none() {
            return;
        }
        let (name, epoch) = (&self.0.name, device.epoch);
        self.0.world.fail("lost", &format!("{name}: {op:x?} at epoch {epoch}: an I/O error, and a good copy exists"));
    }

    fn check_read(&self, device: &Device, op: &Op, begun: Begun, bytes: &[u8]) {
        // A gateway that was replaced may still read its own epoch's state: only the newest one counts.
        let is_replaced =
            self.0.world.meta().epoch(self.0.volume) != device.epoch.0 || device.epoch < self.0.since.get();
        if is_replaced || device.gateway.stopped().is_some() {
            return reached!("read by a gateway that was replaced");
        }
        for (sector, number) in bytes.chunks(SECTOR).zip(op.sectors()) {
            let seen = stamp_of(sector, number).and_then(|stamp| {
                self.0.world.note(stamp);
                self.0.registers.borrow_mut().saw(number, begun, stamp)
            });
            if let Err(why) = seen {
                let (name, epoch) = (&self.0.name, device.epoch);
                self.0.world.fail("linearizable", &format!("{name}: read at epoch {epoch}: {why}"));
            }
        }
    }

    /// Reads a block through every copy that would be allowed to serve it.
    async fn compare_copies(&self, device: &Device, offset: u64) {
        let copies = device.gateway.read_each_copy(offset).await;
        if let Some([(one, _), (other, _)]) = copies.array_windows().find(|[a, b]| a.1 != b.1) {
            let (name, epoch) = (&self.0.name, device.epoch);
            self.0
                .world
                .fail("copies", &format!("{name}: disks {one} and {other} differ at {offset:#x}, epoch {epoch}"));
        }
    }

    /// Reads everything that was ever written.
    pub async fn read_all(&self) {
        let Some(device) = self.device() else { return self.0.world.fail("stuck", "the volume is not served") };
        let mut sectors = self.0.registers.borrow().sectors().into_iter().peekable();
        while let Some(first) = sectors.next() {
            let mut last = first;
            while let Some(next) = sectors.next_if(|next| *next == last + 1 && *next < first + 256) {
                last = next;
            }
            let size = SECTOR as u64;
            let op = Op { kind: Kind::Read, range: first * size..(last + 1) * size, stamp: ZERO };
            let begun = self.0.registers.borrow_mut().begin(device.epoch.0.into());
            self.make(&device, &op, begun).await;
            for block in op.range.start / BLOCK_SIZE as u64..op.range.end.div_ceil(BLOCK_SIZE as u64) {
                self.compare_copies(&device, block * BLOCK_SIZE as u64).await;
            }
        }
    }
}

/// The output of `work`, unless `end` completes first. The caller pins the future, which is too large to move.
async fn until<T>(end: Listener, mut work: Pin<&mut impl Future<Output = T>>) -> Option<T> {
    let mut end = pin!(end);
    std::future::poll_fn(|cx| match work.as_mut().poll(cx) {
        Poll::Pending => end.as_mut().poll(cx).map(|()| None),
        done => done.map(Some),
    })
    .await
}
