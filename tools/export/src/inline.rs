//! Drives a disk on the thread of its users, which saves two changes of thread for each batch of requests.
//!
//! The disk's own thread lends its pump to a task, and gets it back for all that can block: messages of the daemon,
//! reconnects and changes of route.

use crate::batching::{Batching, block_until_called};
use crate::limits::IDLE_POLL;
use crate::line::{Lent, Line, Link};
use anyhow::Result;
use std::future::poll_fn;
use std::os::fd::{AsFd, OwnedFd};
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
    let mut batching = Batching::new(Instant::now());
    while line.exchange(Link::of(pump), backlog) {
        let step = pump.step(backlog)?;
        let batches = batching.update(step, Instant::now());
        if batches {
            if step.ended == 0 && !pump.front.arm() {
                block_until_called(call.as_fd());
            }
            // The connections send the results, and receive the requests that have arrived meanwhile.
            tokio::task::yield_now().await;
        }
        let is_busy = batches || step.ended > 0 && !backlog.is_empty() || pump.front.arm();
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
