//! Pauses the recovery of a daemon's shards once they have read a number of bytes together.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::ready;

/// Shared by all cores.
#[derive(Clone)]
pub struct Allowance {
    bytes: u64,
    read: Arc<AtomicU64>,
    /// Channels that carry nothing, and are closed as a signal.
    spent: Signal,
    lifted: Signal,
}

type Signal = (async_channel::Sender<()>, async_channel::Receiver<()>);

impl Allowance {
    pub fn new(bytes: u64) -> Allowance {
        Allowance { bytes, read: Arc::default(), spent: async_channel::bounded(1), lifted: async_channel::bounded(1) }
    }

    /// Completes when a recovery has paused.
    pub async fn spent(&self) {
        let _ = self.spent.1.recv().await;
    }

    /// Lets all recoveries run to their end.
    pub fn lift(&self) {
        self.lifted.0.close();
    }

    /// Runs `work`, which has read `bytes_read()` so far. It starts no reads while it is not polled.
    pub async fn limit<T>(&self, work: impl Future<Output = T>, bytes_read: impl Fn() -> u64) -> T {
        let (mut work, mut lifted, mut counted) = (pin!(work), pin!(self.lifted.1.recv()), 0);
        std::future::poll_fn(|cx| {
            let new = bytes_read() - counted;
            counted += new;
            if !self.lifted.0.is_closed() && self.read.fetch_add(new, Ordering::Relaxed) + new >= self.bytes {
                self.spent.0.close();
                let _ = ready!(lifted.as_mut().poll(cx));
            }
            work.as_mut().poll(cx)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_lite::future::{block_on, poll_once, yield_now, zip};
    use std::cell::Cell;

    #[test]
    fn recoveries_pause_together_until_the_allowance_is_lifted() {
        let (allowance, counts) = (Allowance::new(10), [Cell::new(0), Cell::new(0)]);
        let recover = |count: usize| {
            let count = &counts[count];
            let work = async move {
                while count.get() < 100 {
                    count.set(count.get() + 1);
                    yield_now().await;
                }
            };
            allowance.limit(work, move || count.get())
        };
        let mut both = pin!(zip(recover(0), recover(1)));
        (0..1000).for_each(|_| assert!(block_on(poll_once(&mut both)).is_none()));
        block_on(allowance.spent());
        assert!((10..=12).contains(&(counts[0].get() + counts[1].get())));
        allowance.lift();
        block_on(both);
    }
}
