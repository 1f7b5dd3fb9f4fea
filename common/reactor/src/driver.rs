//! The task that works an executor's ring.

use crate::expected::ExpectedResponse;
use crate::ring::Ring;
use crate::spin::{Awaited, Spin};
use crate::timer::is_due_soon;
use crate::turn::{REACTOR_PAUSE, reacted, runs, set_awake, time_to_reactor, turn};
use crate::{clock, deadlines};
use futures_lite::future::or;
use glommio::io::BufferedFile;
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::cell::OnceCell;
use std::io;
use std::os::fd::{FromRawFd, IntoRawFd, OwnedFd};
use std::rc::Rc;
use std::time::Duration;

/// Before the kernel is asked again.
const RETRY: Duration = Duration::from_millis(1);
/// If nothing has completed for so long when the reactor is due, the executor sleeps there at once.
const QUIET: Duration = Duration::from_millis(2);
/// How often tasks get their turn before what they have asked for is handed over. A completion passes through a few of
/// them on its way to the guest, which is told first.
const TURNS_FIRST: u32 = 4;

thread_local! {
    static RING: OnceCell<Rc<Ring>> = const { OnceCell::new() };
}

impl Ring {
    /// The calling executor's ring; made, with its driver, when it is first used.
    pub fn of_executor() -> io::Result<Rc<Ring>> {
        RING.with(|cell| {
            if let Some(ring) = cell.get() {
                return Ok(ring.clone());
            }
            let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC)?;
            let ring = Rc::new(Ring::new(&event)?);
            glommio::spawn_local(drive(ring.clone())).detach();
            glommio::spawn_local(listen(ring.clone(), event.into())).detach();
            Ok(cell.get_or_init(|| ring).clone())
        })
    }
}

/// Hands over what is asked for, and ends what has completed. While other tasks have something to do, it only takes
/// turns with them.
async fn drive(ring: Rc<Ring>) {
    let mut driver = Driver::new();
    loop {
        match driver.round(&ring) {
            Ok(Next::Turn) => turn().await,
            Ok(Next::Round) => {}
            Ok(Next::Sleep) => {
                match deadlines::time_to_next(clock::now()) {
                    Some(time) => ring.sleep(or(ring.work.wait(), glommio::timer::sleep(time))).await,
                    None => ring.sleep(ring.work.wait()).await,
                }
                // Whatever woke it came through the reactor, or from a task that did.
                reacted();
                // A timer alone is no reason to stay awake.
                if ring.has_queued() || ring.has_completions() {
                    driver.since = clock::now();
                }
            }
            // It may be short of memory, or have been interrupted.
            Err(e) => {
                tracing::debug!("the kernel takes nothing now: {e}");
                glommio::timer::sleep(RETRY).await;
            }
        }
    }
}

/// What comes after a round.
enum Next {
    Round,
    Turn,
    Sleep,
}

struct Driver {
    spin: Spin,
    /// When something last completed, or the driver woke.
    since: Duration,
    /// How often tasks had run in the last round.
    runs: u64,
    /// For how many rounds what is asked for has waited.
    waited: u32,
    /// For how many more rounds the last completion may be on its way to the guest.
    passing: u32,
}

impl Driver {
    fn new() -> Driver {
        Driver { spin: Spin::default(), since: clock::now(), runs: 0, waited: 0, passing: 0 }
    }

    fn round(&mut self, ring: &Ring) -> io::Result<Next> {
        let was_awaited = awaited(ring);
        let has_completed = ring.reap();
        let now = clock::polled_now();
        if has_completed {
            clock::in_task(|| ring.run_callbacks());
            self.spin.learn(was_awaited, now - self.since);
            self.since = now;
        }
        let idle_for = now - self.since;
        let expects_soon = self.spin.goes_on(awaited(ring), idle_for);
        let has_run = std::mem::replace(&mut self.runs, runs()) != runs();
        let is_busy = deadlines::fire(now) || has_completed || has_run;
        // A queue that stopped polling just before its answer would have to be woken for the guest's next request.
        self.passing = if has_completed { TURNS_FIRST } else { self.passing.saturating_sub(1) };
        set_awake(is_busy && self.passing > 0 || expects_soon);
        // Who waited for what has completed may ask for more, which is then handed over with the rest. Reads do not
        // wait: they are quick.
        if is_busy && ring.has_queued() && !ring.is_reading() && self.waited < TURNS_FIRST {
            self.waited += 1;
            return Ok(Next::Turn);
        }
        self.waited = 0;
        if is_busy || expects_soon {
            return ring.submit().map(|()| Next::Turn);
        }
        // Nobody has anything to do. A write takes its time, and other daemons of the machine can use the core.
        match time_to_reactor() {
            _ if idle_for >= REACTOR_PAUSE || is_due_soon() => ring.submit().map(|()| Next::Sleep),
            Some(time) => {
                ring.submit_and_wait(time.min(deadlines::time_to_next(now).unwrap_or(time))).map(|()| Next::Round)
            }
            None if idle_for >= QUIET => ring.submit().map(|()| Next::Sleep),
            None => ring.submit().map(|()| Next::Turn),
        }
    }
}

fn awaited(ring: &Ring) -> Awaited {
    Awaited { read: ring.is_reading(), response: ExpectedResponse::is_single() }
}

/// Wakes the driver when the kernel tells of completions.
async fn listen(ring: Rc<Ring>, event: OwnedFd) {
    // SAFETY: `into_raw_fd` gives up the ownership of an open descriptor, which the file takes.
    let event = unsafe { BufferedFile::from_raw_fd(event.into_raw_fd()) };
    loop {
        // Without being told, the driver has to look now and then.
        if event.read_at(0, size_of::<u64>()).await.is_err() {
            glommio::timer::sleep(RETRY).await;
        }
        ring.work.set();
    }
}
