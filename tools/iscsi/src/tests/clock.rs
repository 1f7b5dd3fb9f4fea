//! A clock that only the test advances.

use super::settle;
use crate::limits::REVIEW;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::task::{Poll, Waker};
use std::time::{Duration, Instant};

thread_local! {
    static NOW: Cell<Instant> = Cell::new(Instant::now());
    static SLEEPERS: RefCell<Vec<Waker>> = RefCell::default();
}

pub fn now() -> Instant {
    NOW.get()
}

pub fn sleep(time: Duration) -> impl Future<Output = ()> {
    let end = now() + time;
    poll_fn(move |cx| {
        SLEEPERS.with_borrow_mut(|all| all.push(cx.waker().clone()));
        if now() >= end { Poll::Ready(()) } else { Poll::Pending }
    })
}

pub async fn jump(time: Duration) {
    NOW.set(now() + time);
    SLEEPERS.take().into_iter().for_each(Waker::wake);
    settle().await;
}

/// Lets a little more than this time pass, in small steps.
pub async fn pass(time: Duration) {
    for _ in 0..=time.div_duration_f32(REVIEW) as u32 {
        jump(REVIEW).await;
    }
}
