//! The signals that ask a command to end, for commands that have something to undo.
//!
//! A handler cannot be uninstalled. So a signal that arrives between two steps of a command is kept for the next one.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The listeners of the last [`Signals`] that was dropped.
static IDLE: Mutex<Vec<Signal>> = Mutex::new(vec![]);
static HAS_ARRIVED: AtomicBool = AtomicBool::new(false);

fn idle() -> MutexGuard<'static, Vec<Signal>> {
    IDLE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn poll(listeners: &mut [Signal], context: &mut Context<'_>) -> Poll<()> {
    if !listeners.iter_mut().any(|listener| listener.poll_recv(context).is_ready()) {
        return Poll::Pending;
    }
    HAS_ARRIVED.store(true, Relaxed);
    Poll::Ready(())
}

/// What asks a foreground command to end.
pub struct Signals(Vec<Signal>);

impl Signals {
    /// From here on these signals no longer end the process by themselves.
    pub fn install() -> anyhow::Result<Signals> {
        let mut listeners = std::mem::take(&mut *idle());
        if listeners.is_empty() {
            let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
            listeners = kinds.into_iter().map(signal).collect::<Result<_, _>>()?;
        }
        Ok(Signals(listeners))
    }

    /// Completes when one of them arrives.
    pub async fn next(&mut self) {
        std::future::poll_fn(|context| poll(&mut self.0, context)).await;
    }

    /// Fails if one has arrived, even if the step that it was meant to end has succeeded. Call it between steps.
    pub fn check() -> anyhow::Result<()> {
        let is_pending = poll(&mut idle(), &mut Context::from_waker(Waker::noop())).is_ready();
        anyhow::ensure!(!is_pending && !HAS_ARRIVED.load(Relaxed), "interrupted");
        Ok(())
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        *idle() = std::mem::take(&mut self.0);
    }
}
