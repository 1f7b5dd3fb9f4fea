//! Drives a disk on the thread of its users, which saves two changes of thread for each batch of requests.
//!
//! The disk's own thread lends its pump to a task, and gets it back for all that can block: messages of the daemon,
//! reconnects and changes of route.
//!
//! A client with a deep queue submits what it has just been answered. If it is answered all at once, its requests
//! travel as one batch, and client, server, daemon and disk take turns instead of working at the same time. So at high
//! rates the task passes results on in small groups, and polls in between.

use crate::limits::{IDLE_POLL, MAX_POLL, POLL_GROUP, POLL_PAUSE, POLL_PER_REQUEST, SLOW_YIELD};
use crate::line::{Lent, Line, Link};
use anyhow::Result;
use std::future::poll_fn;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::interval;

pub async fn drive(line: Arc<Line>) {
    let mut loans = line.borrow();
    while let Some(mut loan) = loans.recv().await {
        let lent = loan.get();
        lent.outcome = pump(&line, lent).await;
    }
}

/// How long to poll. Each finished request earns a little time, so slow or throttled disks are hardly polled.
struct Polling {
    until: Instant,
    not_before: Instant,
}

impl Polling {
    fn is_on(&self) -> bool {
        Instant::now() < self.until
    }

    fn earn(&mut self, requests: usize) {
        let now = Instant::now();
        if now >= self.not_before {
            self.until = (self.until.max(now) + POLL_PER_REQUEST * requests as u32).min(now + MAX_POLL);
        }
    }

    /// Lets the other tasks run, and the client if it shares this CPU.
    async fn give_way(&mut self) {
        let began = Instant::now();
        std::thread::yield_now();
        // A busy neighbour keeps the CPU for a whole time slice, whereas a wakeup would preempt it.
        if began.elapsed() > SLOW_YIELD {
            self.not_before = Instant::now() + POLL_PAUSE;
        }
        tokio::task::yield_now().await;
    }
}

#[allow(unsafe_code)]
fn watch(fd: OwnedFd) -> std::io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: the descriptor is owned, so it stays open and the same for as long as it is registered.
    Ok(unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }?)
}

async fn pump(line: &Line, Lent { pump, backlog, .. }: &mut Lent) -> Result<()> {
    let (call, others) = pump.front.descriptors()?;
    let (call, others) = (watch(call)?, others.into_iter().map(watch).collect::<Result<Vec<_>, _>>()?);
    let mut ticks = interval(IDLE_POLL / 4);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut polling = Polling { until: Instant::now(), not_before: Instant::now() };
    while line.exchange(Link::of(pump), backlog) {
        let ended = pump.step(backlog, if polling.is_on() { POLL_GROUP } else { usize::MAX })?;
        if ended > 0 && ended + pump.in_flight() >= POLL_GROUP {
            polling.earn(ended);
        }
        let polls = pump.in_flight() > 0 && polling.is_on();
        if polls {
            polling.give_way().await;
        }
        let is_busy = polls || ended > 0 && !backlog.is_empty() || pump.front.arm();
        let needs_thread = poll_fn(|cx| match others.iter().any(|fd| fd.poll_read_ready(cx).is_ready()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        });
        tokio::select! {
            biased;
            () = needs_thread => break,
            // Each call is a new edge, so the counter need not be read.
            called = call.readable() => called?.clear_ready(),
            () = line.news.notified() => {}
            () = tokio::task::coop::consume_budget(), if is_busy => {}
            _ = ticks.tick() => {}
        }
    }
    Ok(())
}
