use super::*;
use crate::ring::{CALLBACKS_PER_ROUND, ENTRIES};
use crate::signal::Signal;
use crate::turn::{REACTOR_PAUSE, spawn_local, turn};
use futures_lite::future::poll_once;
use nix::sys::eventfd::{EfdFlags, EventFd};
use routes::MAX_THREADS;
use std::cell::Cell;
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};

const PAGE: usize = 4096;

fn on<F: Future<Output = ()> + 'static>(
    file: DiskFile,
    test: impl FnOnce(Rc<Ring>, Rc<DiskQueue>) -> F + Send + 'static,
) {
    crate::run(|| async { test(Ring::of_executor().unwrap(), DiskQueue::new(file).unwrap()).await });
}

fn temporary() -> DiskFile {
    DiskFile::new(tempfile::tempfile().unwrap()).unwrap()
}

fn as_device(file: File) -> DiskFile {
    DiskFile { file: Some(file), backing: Some(Backing::Device) }
}

/// Runs the test on a file, and on one that is treated as a device, so that its writes are offered to the io_uring.
fn on_disk<F: Future<Output = ()> + 'static>(test: fn(Rc<Ring>, Rc<DiskQueue>) -> F) {
    on(temporary(), test);
    on(as_device(tempfile::tempfile().unwrap()), test);
}

fn on_device_of_zeros<F: Future<Output = ()> + 'static>(
    test: impl FnOnce(Rc<Ring>, Rc<DiskQueue>) -> F + Send + 'static,
) {
    on(as_device(File::open("/dev/zero").unwrap()), test);
}

/// Starts all of them, then waits for each.
async fn all<T: 'static>(tasks: impl Iterator<Item = impl Future<Output = T> + 'static>) -> Vec<T> {
    let started: Vec<_> = tasks.map(spawn_local).collect();
    let mut ended = vec![];
    for task in started {
        ended.push(task.await);
    }
    ended
}

#[test]
fn pieces_are_written_in_order_whether_registered_or_not() {
    on_disk(|ring, disk| async move {
        // A limit on locked memory may refuse it, and then all rounds take the same way.
        let _ = ring.register_buffers();
        let pooled = |fill, pages| Bytes::from(Buffer::concat(&[vec![fill; pages * PAGE]]));
        for pieces in [
            vec![pooled(1, 3)],
            vec![pooled(2, 1), pooled(3, 34).slice(PAGE..33 * PAGE), pooled(4, 2)],
            vec![pooled(5, 1), vec![6; PAGE].into()],
        ] {
            let expected = pieces.concat();
            disk.write(PAGE as u64, Rc::new(pieces), true).await.unwrap();
            let begun = clock::now();
            assert!(disk.read(PAGE as u64, Buffer::new(expected.len())).await.unwrap()[..] == expected);
            assert!((begun..=clock::now()).contains(&clock::last_polled()));
        }
    });
}

#[test]
fn callbacks_get_data_and_errors_but_never_inside_a_signal() {
    on_disk(|ring, disk| async move {
        let results = Rc::new(RefCell::new([None; 2]));
        disk.write(0, Rc::new(vec![vec![7; PAGE].into()]), false).await.unwrap();
        for (pos, results) in [0, 1].map(|pos| (pos, results.clone())) {
            let done = move |read: io::Result<Buffer>| {
                results.borrow_mut()[pos] = Some(read.map(|data| data[0]).map_err(|e| e.kind()))
            };
            disk.start_read(pos as u64, Buffer::new(PAGE), done);
        }
        // Old kernels refuse to count, but submit the reads all the same.
        let _ = ring.try_count(&Arc::new(EventFd::from_flags(EfdFlags::EFD_NONBLOCK).unwrap().into()));
        assert_eq!(*results.borrow(), [None; 2]);
        while results.borrow().contains(&None) {
            turn().await;
        }
        assert_eq!(*results.borrow(), [Some(Ok(7)), Some(Err(io::ErrorKind::UnexpectedEof))]);
    });
}

/// Checks how many callbacks of reads that complete together run between two turns of a task.
fn check_callbacks_per_turn(reads: usize, is_right: fn(&[usize]) -> bool) {
    on_device_of_zeros(move |_, disk| async move {
        let progress = Rc::new((Cell::new(0), Signal::default()));
        for progress in vec![progress.clone(); reads] {
            disk.start_read(0, Buffer::new(PAGE), move |read| {
                read.unwrap();
                progress.0.update(|done| done + 1);
                progress.1.set();
            });
        }
        let ((done, signal), mut counts) = (&*progress, Vec::new());
        while done.get() < reads {
            let before = done.get();
            signal.wait().await;
            counts.push(done.get() - before);
        }
        assert!(is_right(&counts), "{counts:?}");
    });
}

#[test]
fn tasks_run_between_the_callbacks_of_reads_that_complete_together() {
    check_callbacks_per_turn(4 * CALLBACKS_PER_ROUND + 1, |counts| counts.iter().all(|n| *n <= CALLBACKS_PER_ROUND));
}

#[test]
fn a_long_backlog_of_callbacks_takes_few_turns() {
    check_callbacks_per_turn(ENTRIES as usize, |counts| counts.len() <= 16);
}

#[test]
fn more_than_fits_the_ring_is_written_and_read_at_once() {
    const BLOCKS: u64 = 4 * ENTRIES as u64;
    on_disk(|ring, disk| async move {
        let at = |n: u64| n * PAGE as u64;
        let writes = (0..BLOCKS).map(|n| {
            let disk = disk.clone();
            async move {
                let mut buffer = Buffer::new(PAGE);
                buffer.fill(n as u8);
                disk.write(at(n), Rc::new(vec![buffer.into()]), n.is_multiple_of(64)).await
            }
        });
        assert!(all(writes).await.iter().all(Result::is_ok));
        disk.sync().await.unwrap();
        // One that nobody waits for is no harm to the others.
        assert!(poll_once(disk.sync()).await.is_none());
        let reads = (0..BLOCKS).map(|n| {
            let disk = disk.clone();
            async move { disk.read(at(n), Buffer::new(PAGE)).await }
        });
        for (n, read) in all(reads).await.into_iter().enumerate() {
            assert!(read.unwrap().iter().all(|byte| *byte == n as u8), "block {n}");
        }
        let beyond = disk.read(at(BLOCKS), Buffer::new(PAGE)).await;
        assert_eq!(beyond.err().unwrap().kind(), io::ErrorKind::UnexpectedEof);
        let directory = DiskQueue::new(DiskFile::new(File::open("/").unwrap()).unwrap()).unwrap();
        assert!(directory.read(0, Buffer::new(PAGE)).await.is_err());
        assert!(!ring.is_reading());
        while Rc::strong_count(&disk) > 1 {
            // The one that nobody waits for.
            turn().await;
        }
    });
}

/// A read of zeros has completed when it was submitted.
#[test]
fn reads_that_come_together_cost_one_system_call_and_their_signal_another() {
    const ROUNDS: u64 = 500;
    on_device_of_zeros(|ring, disk| async move {
        let call = Arc::new(EventFd::from_flags(EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC).unwrap().into());
        for depth in [1, 32] {
            let (before, begun) = (ring.system_calls.get(), Instant::now());
            for _ in 0..ROUNDS {
                let reads = (0..depth).map(|_| {
                    let disk = disk.clone();
                    async move { disk.read(0, Buffer::new(PAGE)).await }
                });
                assert!(all(reads).await.iter().all(Result::is_ok));
                ring.try_count(&call).unwrap();
            }
            // The executor's own timers interrupt it.
            let pauses = begun.elapsed().as_millis() / REACTOR_PAUSE.as_millis() + 1;
            let calls = ring.system_calls.get() - before;
            assert!(calls <= 2 * ROUNDS + 4 * pauses as u64, "{calls} system calls for {ROUNDS} times {depth} reads");
        }
    });
}

/// Background work that waited for the reactor's next turn after each step would use an idle disk a tenth of the time.
#[test]
fn brief_waits_of_an_idle_executor_end_before_the_reactor_is_due() {
    const STEPS: u32 = 20;
    on_device_of_zeros(|_, disk| async move {
        // A busy machine may delay many attempts, but not all.
        for _ in 0..500 {
            let begun = Instant::now();
            for _ in 0..STEPS {
                disk.read(0, Buffer::new(PAGE)).await.unwrap();
                crate::sleep(Duration::from_micros(100)).await;
            }
            if begun.elapsed() < REACTOR_PAUSE * STEPS / 2 {
                return;
            }
        }
        panic!("every wait lasted until the reactor's next turn");
    });
}

/// A process's memory serves as a disk with a bad sector: a mapped page behind the end of its file cannot be accessed.
#[test]
fn a_transfer_that_fails_halfway_reports_its_error_and_not_the_end_of_the_disk() {
    let backing = tempfile::tempfile().unwrap();
    backing.set_len(PAGE as u64).unwrap();
    let (access, fd) = (libc::PROT_READ | libc::PROT_WRITE, std::os::fd::AsRawFd::as_raw_fd(&backing));
    // SAFETY: a new mapping, which only the kernel accesses.
    let address = unsafe { libc::mmap(std::ptr::null_mut(), 2 * PAGE, access, libc::MAP_SHARED, fd, 0) };
    assert_ne!(address, libc::MAP_FAILED);
    let (pos, memory) = (address as u64, File::options().read(true).write(true).open("/proc/self/mem").unwrap());
    on(DiskFile::new(memory).unwrap(), move |_, disk| async move {
        let pieces = vec![vec![1; PAGE / 2].into(), vec![2; PAGE].into(), vec![3; PAGE / 2].into()];
        let written = disk.write(pos, Rc::new(pieces), false).await;
        assert_eq!(written.unwrap_err().raw_os_error(), Some(libc::EIO));
        let read = disk.read(pos, Buffer::concat(&[vec![0; 2 * PAGE]])).await;
        assert_eq!(read.err().unwrap().raw_os_error(), Some(libc::EIO));
        let first = disk.read(pos, Buffer::concat(&[vec![0; PAGE]])).await.unwrap();
        assert_eq!(first[..], [[1; PAGE / 2], [2; PAGE / 2]].concat());
    });
}

#[test]
fn a_disk_whose_threads_all_hang_delays_no_other() {
    static HANG: RwLock<()> = RwLock::new(());
    let hang = HANG.write().unwrap();
    let (stuck, is_stuck) = mpsc::channel();
    let executor = std::thread::spawn(|| {
        on(temporary(), |_, hung| async move {
            let wait = |_: &File, _| HANG.read().map(drop).map_err(|_| io::Error::other("the test has failed"));
            let calls = spawn_local(all(vec![hung.clone(); 3 * MAX_THREADS]
                .into_iter()
                .map(move |hung| async move { hung.call(wait, 0..0).await })));
            let other = DiskQueue::new(temporary()).unwrap();
            other.write(0, Rc::new(vec![vec![7; PAGE].into()]), true).await.unwrap();
            other.sync().await.unwrap();
            assert_eq!(other.read(0, Buffer::new(PAGE)).await.unwrap()[0], 7);
            stuck.send(hung.state.borrow().waiting.len()).unwrap();
            assert!(calls.await.iter().all(Result::is_ok));
        });
    });
    assert_eq!(is_stuck.recv().unwrap(), 2 * MAX_THREADS);
    drop(hang);
    executor.join().unwrap();
}

#[test]
fn a_thread_holds_only_its_disk_and_an_eventfd() {
    let _others: Vec<_> = (0..100).map(|_| File::open("/dev/null").unwrap()).collect();
    on(temporary(), |_, disk| async move {
        let count = disk.call(|_, _| Ok(std::fs::read_dir("/proc/thread-self/fd")?.count()), 0..0).await.unwrap();
        if count > 100 && std::fs::read_to_string("/proc/self/status").unwrap().contains("Seccomp:\t2") {
            return eprintln!("skipped: a system call filter forbids private descriptor tables");
        }
        // The standard streams and the directory are open, too.
        assert_eq!(count, 2 + 3 + 1);
    });
}
