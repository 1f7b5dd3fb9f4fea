//! Trying again what did not succeed.
//!
//! A block that no copy can give now is waited for without holding up others between attempts: what overwrites it makes
//! it good again, and must not wait behind who cannot read it. Only when all members of the chunk are there, and each
//! either failed to read what it holds or has never had it, is it lost: the guest is told so, of what it asked for
//! alone. A copy that is away may be the one that is good, however long that takes.

use super::Reader;
use crate::gateway::chunk::Held;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{Failure, Unread};
use crate::ports::Runtime;
use crate::sync::timeout;
use std::future::Future;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

/// Before asking again when no copy can be read, unless something changes earlier.
const RETRY: Duration = Duration::from_millis(50);
/// For so long a read that was made before does not give way; with each try it doubles, as often as this.
const KEEP_FOR: Duration = Duration::from_secs(1);
const MAX_DOUBLINGS: u32 = 6;

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// Makes attempts, which are told how many were made before, until one succeeds, or never can. What an attempt
    /// holds is let go of before the next.
    pub async fn patiently<T>(&self, attempt: impl AsyncFn(u32) -> Result<T, Unread>) -> Result<T, Failure> {
        for tries in 0.. {
            match attempt(tries).await {
                Ok(done) => return Ok(done),
                Err(unread) => self.until_retry(unread).await?,
            }
        }
        unreachable!("tries have no end")
    }

    /// Waits until another attempt makes sense.
    pub(super) async fn until_retry(&self, unread: Unread) -> Result<(), Failure> {
        match unread {
            Unread::Stopped(stopped) => return Err(Failure::Stopped(stopped)),
            Unread::Lost => return Err(Failure::Lost),
            Unread::NotNow(changed) => drop(timeout(&self.volume.rt, RETRY, changed).await),
            Unread::GaveWay => {}
        }
        Ok(())
    }

    /// Reads what is held, unless somebody has waited for it for long: a copy that hangs must not hold up what makes
    /// the others good. The more often it was tried, the longer the others wait, so that a slow disk answers in the
    /// end.
    pub(super) async fn giving_way<T>(
        &self,
        held: &Held,
        tries: u32,
        mut read: Pin<&mut impl Future<Output = Result<T, Unread>>>,
    ) -> Result<T, Unread> {
        let end = self.volume.rt.recently() + KEEP_FOR * ((1 << tries.min(MAX_DOUBLINGS)) - 1);
        std::future::poll_fn(|cx| match read.as_mut().poll(cx) {
            Poll::Pending => match held.poll_pressed(cx) {
                Poll::Ready(()) if self.volume.rt.now() >= end => {
                    crate::reached!("read gave way to a write");
                    Poll::Ready(Err(Unread::GaveWay))
                }
                // It is told of the next time as well.
                Poll::Ready(()) => held.poll_pressed(cx).map(|()| Err(Unread::GaveWay)),
                Poll::Pending => Poll::Pending,
            },
            done => done,
        })
        .await
    }
}
