//! Whose turn it is: the executor's tasks, or glommio's reactor.

use levee_ports::sync::yield_now;
use pin_project_lite::pin_project;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

/// Between two turns of glommio's reactor while there is work. What tasks ask of it, and messages from other threads,
/// wait so long at most.
pub const REACTOR_PAUSE: Duration = Duration::from_millis(5);
/// Any timer has the executor go through its reactor, unless it is over before it is looked at.
const SHORTEST: Duration = Duration::from_micros(5);

thread_local! {
    /// When the reactor last had its turn.
    static REACTED: Cell<Option<Instant>> = const { Cell::new(None) };
    /// Tasks that sleep until the reactor has had its turn.
    static WAITING: RefCell<Vec<Waker>> = const { RefCell::new(Vec::new()) };
    /// The driver looks for what is due very soon.
    static AWAKE: Cell<bool> = const { Cell::new(false) };
    /// How often a task has run.
    static RUNS: Cell<u64> = const { Cell::new(0) };
}

/// Lets the other tasks of the executor run, and if it is time the reactor.
pub async fn turn() {
    yield_now().await;
    if time_to_reactor().is_none() {
        until_reacted().await;
    }
}

/// The reactor runs only when no task is ready, so all that give way sleep. The first timer that rings ends the sleep
/// of all: a later one would not ring before the reactor's next turn.
async fn until_reacted() {
    let (before, mut timer) = (REACTED.get(), pin!(glommio::timer::sleep(SHORTEST)));
    poll_fn(|cx| {
        if REACTED.get() != before {
            return Poll::Ready(());
        }
        let rung = timer.as_mut().poll(cx).map(|()| reacted());
        if rung.is_pending() {
            WAITING.with_borrow_mut(|waiting| waiting.push(cx.waker().clone()));
        }
        rung
    })
    .await;
}

/// The reactor has just had its turn.
pub(crate) fn reacted() {
    REACTED.set(Some(Instant::now()));
    WAITING.take().into_iter().for_each(Waker::wake);
}

/// How long the reactor can wait; none: not at all.
pub(crate) fn time_to_reactor() -> Option<Duration> {
    REACTOR_PAUSE.checked_sub(REACTED.get()?.elapsed()).filter(|time| !time.is_zero())
}

/// Starts a task on this executor, as [`glommio::spawn_local`] does: it is polled at once, inside the caller.
pub fn spawn_local<T: 'static>(task: impl Future<Output = T> + 'static) -> glommio::Task<T> {
    glommio::spawn_local(Counted { task })
}

/// The same for a task that nobody waits for.
pub fn spawn(task: impl Future<Output = ()> + 'static) {
    spawn_local(task).detach();
}

pin_project! {
    /// A task of which the driver knows that it has run.
    struct Counted<F> {
        #[pin]
        task: F,
    }
}

impl<F: Future> Future for Counted<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        RUNS.set(RUNS.get() + 1);
        crate::clock::in_task(|| self.project().task.poll(cx))
    }
}

/// How often tasks have run. If a task that has given way finds it unchanged, no other is ready: they run in the order
/// in which they became ready.
pub fn runs() -> u64 {
    RUNS.get()
}

/// Whether the executor looks for something that is due very soon, and so will not sleep for now: then others may look
/// for work, too.
pub fn is_awake() -> bool {
    AWAKE.get()
}

pub(crate) fn set_awake(awake: bool) {
    AWAKE.set(awake);
}

/// Whether looking for something pays, learned from how soon it came lately.
#[derive(Default)]
pub struct Habit(Cell<i8>);

impl Habit {
    const MOST: i8 = 8;

    /// It came, as `soon` as one would have looked for it; or it did not in that time.
    pub fn learn(&self, soon: bool) {
        let change = if soon { 1 } else { -1 };
        self.0.set((self.0.get() + change).clamp(-Self::MOST, Self::MOST));
    }

    pub fn pays(&self) -> bool {
        self.0.get() >= 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::rc::Rc;

    #[test]
    fn a_turn_is_never_over_inside_the_caller() {
        crate::run(|| async {
            for _ in 0..100_000 {
                let over = Rc::new(Cell::new(false));
                let told = over.clone();
                let task = spawn_local(async move {
                    turn().await;
                    told.set(true);
                });
                assert!(!over.get());
                task.await;
            }
        });
    }

    /// One that slept on until its own timer rang would miss the reactor's turn, and wait a whole pause for the next.
    #[test]
    fn all_that_wait_for_the_reactor_go_on_together() {
        crate::run(|| async {
            for _ in 0..100 {
                REACTED.set(None);
                let over = Rc::new(Cell::new(false));
                let told = over.clone();
                let task = spawn_local(async move {
                    turn().await;
                    told.set(true);
                });
                yield_now().await;
                reacted();
                yield_now().await;
                assert!(over.get());
                task.await;
            }
        });
    }

    #[test]
    fn a_habit_is_given_up_and_taken_up_again() {
        let habit = Habit::default();
        assert!(habit.pays());
        (0..100).for_each(|_| habit.learn(false));
        assert!(!habit.pays());
        (0..Habit::MOST).for_each(|_| habit.learn(true));
        assert!(habit.pays());
    }
}
