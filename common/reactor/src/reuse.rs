//! Tasks and boxed futures that are used again, so that a request need not allocate them.
//!
//! Each thread keeps what is idle by the type of its future, which fixes its size.

use crate::turn::{count_run, spawn_local};
use levee_buffer::spare;
use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

/// Bytes of idle boxes that a thread keeps for each type of future. A request can need many: a read of a fragmented
/// range makes one disk read for each block.
const BOX_MEMORY: usize = 2 << 20;

/// Memory for one future after the other.
type Place<F> = Pin<Box<Option<F>>>;

/// A future is dropped as soon as it is ready. An empty place is never ready.
fn poll_in<F: Future>(place: &mut Place<F>, cx: &mut Context<'_>) -> Poll<F::Output> {
    let Some(future) = place.as_mut().as_pin_mut() else { return Poll::Pending };
    let output = ready!(future.poll(cx));
    place.set(None);
    Poll::Ready(output)
}

/// Like [`Box::pin`]; the box serves another future once this one is ready.
pub fn boxed<F: Future + 'static>(future: F) -> impl Future<Output = F::Output> + Unpin {
    let mut place: Place<F> = spare::take().unwrap_or_else(|| Box::pin(None));
    place.set(Some(future));
    let mut place = Some(place);
    poll_fn(move |cx| {
        let output = ready!(poll_in(place.as_mut().expect("a future is not polled after it was ready"), cx));
        place.take().map(|place| spare::keep_up_to(BOX_MEMORY / size_of::<Option<F>>().max(64), place));
        Poll::Ready(output)
    })
}

/// A task that waits for its next future.
struct IdleTask<F> {
    place: Rc<RefCell<Place<F>>>,
    waker: Waker,
}

/// Runs `future` to its end, like a detached [`spawn_local`]: it is polled at once, inside the caller.
pub fn spawn<F: Future<Output = ()> + 'static>(future: F) {
    let Some(task) = spare::take::<IdleTask<F>>() else { return spawn_new(future) };
    count_run();
    let mut place = task.place.borrow_mut();
    place.set(Some(future));
    if poll_in(&mut place, &mut Context::from_waker(&task.waker)).is_ready() {
        drop(place);
        spare::keep(task);
    }
}

fn spawn_new<F: Future<Output = ()> + 'static>(future: F) {
    let place = Rc::new(RefCell::new(Box::pin(Some(future))));
    let task = poll_fn(move |cx| {
        ready!(poll_in(&mut place.borrow_mut(), cx));
        let is_kept = spare::keep(IdleTask { place: place.clone(), waker: cx.waker().clone() });
        if is_kept { Poll::Pending } else { Poll::Ready(()) }
    });
    spawn_local(task).detach();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::turn::turn;

    #[test]
    fn the_boxes_of_many_fragmented_reads_are_all_kept() {
        type Read = std::future::Ready<[u8; 512]>;
        let reads: Vec<_> = (0..128 * 16).map(|_| boxed::<Read>(std::future::ready([0; 512]))).collect();
        for mut read in reads {
            assert!(Pin::new(&mut read).poll(&mut Context::from_waker(Waker::noop())).is_ready());
        }
        assert_eq!(std::iter::from_fn(spare::take::<Place<Read>>).count(), 128 * 16);
    }

    #[test]
    fn tasks_begin_at_once_and_drop_their_futures_whether_new_or_reused() {
        crate::run(|| async {
            let steps = Rc::new(RefCell::new(0));
            for (tasks, turns) in [(1, 0), (3, 2), (2 * spare::MOST_KEPT, 1), (5, 0), (2 * spare::MOST_KEPT, 3)] {
                for steps in vec![steps.clone(); tasks] {
                    spawn(async move {
                        *steps.borrow_mut() += 1;
                        for _ in 0..turns {
                            boxed(turn()).await;
                            *steps.borrow_mut() += 1;
                        }
                    });
                }
                assert_eq!(steps.take(), tasks);
                while Rc::strong_count(&steps) > 1 {
                    turn().await;
                }
                assert_eq!(steps.take(), tasks * turns);
            }
        });
    }
}
