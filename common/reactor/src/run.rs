//! Executors of tests and benchmarks.

use glommio::{LocalExecutorBuilder, Placement};
use std::time::Duration;

/// Longer than anybody waits. When glommio's preemption timer fires before the first task has run, the executor may go
/// to sleep although tasks are ready; on a busy machine that happens with a short one. A daemon has a watchdog for it.
const PREEMPT_TIMER: Duration = Duration::from_secs(3600);

/// Runs `main` on an executor with a thread of its own, and returns what it does. For tests and benchmarks.
///
/// # Panics
///
/// If `main` does, or the kernel gives no executor.
pub fn run<T: Send + 'static, F: Future<Output = T> + 'static>(main: impl FnOnce() -> F + Send + 'static) -> T {
    let executor = LocalExecutorBuilder::new(Placement::Unbound).preempt_timer(PREEMPT_TIMER).spawn(|| async {
        let awake = glommio::spawn_local(stay_awake());
        let done = main().await;
        awake.cancel().await;
        done
    });
    executor.expect("an executor").join().expect("its work")
}

/// An executor may also miss tasks that are ready while no timer is set.
async fn stay_awake() {
    loop {
        glommio::timer::sleep(Duration::from_millis(5)).await;
    }
}
