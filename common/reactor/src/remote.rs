//! Wake-ups from other threads that arrive in the ring. Those of glommio wait for its reactor.

use crate::ring::Ring;
use crate::turn::spawn;
use nix::sys::eventfd::{EfdFlags, EventFd};
use slab::Slab;
use std::cell::{OnceCell, RefCell};
use std::future::poll_fn;
use std::io;
use std::os::fd::AsFd;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

const RETRY: Duration = Duration::from_millis(1);

thread_local! {
    static INBOX: OnceCell<Option<Arc<Inbox>>> = const { OnceCell::new() };
    static TASKS: RefCell<Slab<Waker>> = const { RefCell::new(Slab::new()) };
}

struct Inbox {
    /// Keys of `TASKS`. One that was reused causes a harmless wake-up.
    keys: Mutex<Vec<usize>>,
    event: EventFd,
}

impl Inbox {
    fn open() -> io::Result<Arc<Inbox>> {
        let inbox = Arc::new(Inbox { keys: Mutex::default(), event: EventFd::from_flags(EfdFlags::EFD_CLOEXEC)? });
        let (ring, event, shared) =
            (Ring::of_executor()?, Rc::new(inbox.event.as_fd().try_clone_to_owned()?), inbox.clone());
        spawn(async move {
            loop {
                if ring.counted(&event).await.is_err() {
                    glommio::timer::sleep(RETRY).await;
                }
                let keys = std::mem::take(&mut *inbox.keys());
                keys.into_iter()
                    .filter_map(|key| TASKS.with_borrow(|tasks| tasks.get(key).cloned()))
                    .for_each(Waker::wake);
            }
        });
        Ok(shared)
    }

    fn keys(&self) -> MutexGuard<'_, Vec<usize>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct RemoteWaker(Arc<Inbox>, usize);

impl Wake for RemoteWaker {
    fn wake(self: Arc<Self>) {
        let mut keys = self.0.keys();
        keys.push(self.1);
        if keys.len() == 1 {
            drop(keys);
            // It fails only if the counter is full, which wakes the reader too.
            _ = self.0.event.write(1);
        }
    }
}

struct Registration(usize);

impl Drop for Registration {
    fn drop(&mut self) {
        _ = TASKS.try_with(|tasks| tasks.borrow_mut().remove(self.0));
    }
}

/// Waits for a response from another thread, and sees it at once even if the executor is busy.
pub async fn promptly<T>(response: impl Future<Output = T>) -> T {
    let Some(inbox) = INBOX.with(|inbox| inbox.get_or_init(|| Inbox::open().ok()).clone()) else {
        return response.await;
    };
    let task = Registration(TASKS.with_borrow_mut(|tasks| tasks.insert(Waker::noop().clone())));
    let (remote, mut response) = (Waker::from(Arc::new(RemoteWaker(inbox, task.0))), pin!(response));
    poll_fn(|cx| {
        TASKS.with_borrow_mut(|tasks| tasks[task.0].clone_from(cx.waker()));
        response.as_mut().poll(&mut Context::from_waker(&remote))
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Poll;

    #[test]
    fn other_threads_wake_a_task_again_and_again() {
        crate::run(|| async {
            let mut polls = 0..100;
            let response = poll_fn(|cx| {
                let waker = cx.waker().clone();
                std::thread::spawn(|| waker.wake());
                polls.next().map_or(Poll::Ready(()), |_| Poll::Pending)
            });
            promptly(response).await;
            assert!(polls.is_empty() && TASKS.with_borrow(Slab::is_empty));
        });
    }
}
