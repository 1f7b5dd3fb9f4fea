//! Time and tasks of a glommio executor.

use levee_core::ports::Runtime;
use levee_reactor::clock;
use std::future::Future;
use std::time::Duration;

/// The executor that the calling thread runs.
///
/// It holds nothing, so that no two of it can disagree: moments that different parts of a core note are compared.
#[derive(Clone, Copy)]
pub struct GlommioRuntime;

impl Runtime for GlommioRuntime {
    fn now(&self) -> Duration {
        clock::now()
    }

    fn last_polled(&self) -> Duration {
        clock::last_polled()
    }

    fn recently(&self) -> Duration {
        clock::recently()
    }

    async fn sleep(&self, time: Duration) {
        levee_reactor::sleep(time).await;
    }

    fn promptly<T>(&self, response: impl Future<Output = T>) -> impl Future<Output = T> {
        levee_reactor::promptly(response)
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        levee_reactor::spawn(task);
    }
}
