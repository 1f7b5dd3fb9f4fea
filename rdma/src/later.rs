//! Work put off to the next turn of the executor, in order.

use levee_reactor::{spawn_local, turn};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

/// Something that is done later.
pub(crate) trait Job: 'static {
    fn run(self);
}

/// A queue of jobs that run on a later turn. Jobs may queue more.
///
/// One task runs them, from the first job until the queue is dropped and empty: queueing a job wakes it
/// and no more, so that jobs can also be queued while an executor is being torn down.
pub(crate) struct Later<J: Job> {
    queue: Rc<Queue<J>>,
    started: Cell<bool>,
}

struct Queue<J> {
    jobs: RefCell<VecDeque<J>>,
    /// The task, while it waits for jobs.
    runner: RefCell<Option<Waker>>,
    /// No more jobs will come.
    ended: Cell<bool>,
}

impl<J: Job> Default for Later<J> {
    fn default() -> Self {
        let queue = Queue { jobs: RefCell::default(), runner: RefCell::default(), ended: Cell::default() };
        Later { queue: Rc::new(queue), started: Cell::default() }
    }
}

impl<J: Job> Later<J> {
    /// Runs `job` soon, after those queued before, and never inside this call.
    pub fn push(&self, job: J) {
        self.queue.jobs.borrow_mut().push_back(job);
        self.queue.wake();
        if !self.started.replace(true) {
            spawn_local(self.queue.clone().drain()).detach();
        }
    }
}

impl<J: Job> Drop for Later<J> {
    fn drop(&mut self) {
        self.queue.ended.set(true);
        self.queue.wake();
    }
}

impl<J: Job> Queue<J> {
    fn wake(&self) {
        let waker = self.runner.borrow_mut().take();
        waker.into_iter().for_each(Waker::wake);
    }

    async fn drain(self: Rc<Self>) {
        // A spawned task is polled at once, inside its spawner: step out of it first.
        turn().await;
        while let Some(round) = self.next_round().await {
            for _ in 0..round {
                let job = self.jobs.borrow_mut().pop_front();
                job.into_iter().for_each(J::run);
            }
            if !self.jobs.borrow().is_empty() {
                turn().await;
            }
        }
    }

    /// Waits for jobs, and says how many there are; `None` once there will be none.
    async fn next_round(&self) -> Option<usize> {
        poll_fn(|cx| {
            let jobs = self.jobs.borrow().len();
            if jobs > 0 {
                return Poll::Ready(Some(jobs));
            }
            if self.ended.get() {
                return Poll::Ready(None);
            }
            *self.runner.borrow_mut() = Some(cx.waker().clone());
            Poll::Pending
        })
        .await
    }
}
