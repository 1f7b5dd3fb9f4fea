//! A completion queue: one task collects the results of many requests, which need no task or future of their own.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

/// A request's tag and its result. `None`: its [`Completer`] was dropped.
pub type Completion<T> = (usize, Option<T>);

/// The results that have not been collected yet. The owner bounds them by the requests that it has in flight.
pub struct Completions<T>(Rc<Queue<T>>);

struct Queue<T> {
    results: RefCell<Vec<Completion<T>>>,
    waker: Cell<Option<Waker>>,
}

/// Completes one request, exactly once.
pub struct Completer<T> {
    queue: Option<Rc<Queue<T>>>,
    tag: usize,
}

impl<T> Default for Completions<T> {
    fn default() -> Self {
        Completions(Rc::new(Queue { results: RefCell::default(), waker: Cell::default() }))
    }
}

impl<T> Completions<T> {
    pub fn completer(&self, tag: usize) -> Completer<T> {
        Completer { queue: Some(self.0.clone()), tag }
    }

    /// Moves all results into `batch`, which must be empty.
    pub fn take(&self, batch: &mut Vec<Completion<T>>) {
        assert!(batch.is_empty());
        std::mem::swap(batch, &mut self.0.results.borrow_mut());
    }

    /// Waits until there is a result. One task may wait at a time.
    pub async fn ready(&self) {
        poll_fn(|cx| {
            if !self.0.results.borrow().is_empty() {
                return Poll::Ready(());
            }
            self.0.waker.set(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await;
    }

    /// Waits for the result of the queue's only request.
    pub async fn single(self) -> Option<T> {
        self.ready().await;
        self.0.results.borrow_mut().pop()?.1
    }
}

impl<T> Completer<T> {
    #[inline]
    pub fn complete(mut self, result: T) {
        self.push(Some(result));
    }

    #[inline]
    fn push(&mut self, result: Option<T>) {
        let Some(queue) = self.queue.take() else { return };
        queue.results.borrow_mut().push((self.tag, result));
        if let Some(waker) = queue.waker.take() {
            waker.wake();
        }
    }
}

impl<T> Drop for Completer<T> {
    #[inline]
    fn drop(&mut self) {
        self.push(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_completer_yields_one_completion() {
        let (completions, mut batch) = (Completions::default(), Vec::new());
        let [first, second, _pending] = [1, 2, 3].map(|tag| completions.completer(tag));
        second.complete("done");
        drop(first);
        completions.take(&mut batch);
        assert_eq!(batch, [(2, Some("done")), (1, None)]);
    }
}
