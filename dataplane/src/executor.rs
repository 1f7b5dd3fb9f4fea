//! Starting glommio executors so that they do what they should.

use crate::watchdog::{self, IDLE_TICKS, Pulse};
use glommio::{LocalExecutorBuilder, Placement};
use levee_reactor::Ring;
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};
use std::future::Future;
use std::io;
use std::thread::JoinHandle;

/// Memory for glommio's own buffers, bytes: disks have theirs.
const IO_MEMORY: usize = 1 << 20;
/// Entries of the executor's rings: more I/O than this in flight costs extra system calls.
const RING_DEPTH: usize = 512;
/// An executor whose tasks run less often than this from one beat to the next has nothing to do.
const IDLE_RUNS: u64 = 20;

/// Runs `main` on an executor with a thread of its own. A panic there aborts the process: half a
/// daemon must not go on.
pub fn spawn<F, G>(name: &str, main: G) -> io::Result<JoinHandle<()>>
where
    G: FnOnce() -> F + Send + 'static,
    F: Future<Output = ()> + 'static,
{
    let builder = LocalExecutorBuilder::new(Placement::Unbound).name(name).io_memory(IO_MEMORY).ring_depth(RING_DEPTH);
    std::thread::Builder::new().name(name.to_string()).spawn(move || {
        let executor = match builder.make() {
            Ok(executor) => executor,
            Err(e) => {
                tracing::error!(
                    "cannot start an executor: {e}; is io_uring allowed, and the locked-memory limit large enough?"
                );
                std::process::exit(1);
            }
        };
        crate::allocator::count_this_thread();
        let pulse = Pulse::default();
        if let Err(e) = watchdog::watch(&pulse) {
            tracing::error!("cannot watch over an executor: {e}");
            std::process::exit(1);
        }
        let beating = pulse.clone();
        executor.run(async move {
            register_buffers();
            // Keeps the executor awake: see `watchdog`.
            levee_reactor::spawn_local(async move {
                let mut before = 0;
                loop {
                    let runs = levee_reactor::runs();
                    let is_idle = runs - before < IDLE_RUNS;
                    before = runs;
                    beating.beat(is_idle);
                    levee_reactor::ticks(if is_idle { IDLE_TICKS } else { 1 }).await;
                }
            })
            .detach();
            main().await;
        });
        pulse.end();
    })
}

/// Buffers are not registered at the expense of a limit on locked memory: rings and RDMA links need that memory more.
/// Root may be exempt from its limit, and can safely try if the limit is too low to be used up by this.
fn register_buffers() {
    let limit = getrlimit(Resource::RLIMIT_MEMLOCK).map_or(0, |(limit, _)| limit);
    if (limit == RLIM_INFINITY || nix::unistd::geteuid().is_root() && limit < levee_buffer::arena().1 as u64)
        && let Err(e) = Ring::of_executor().and_then(|ring| ring.register_buffers())
    {
        tracing::info!("buffers cannot be registered with io_uring, so disk I/O takes slightly more CPU time: {e}");
    }
}
