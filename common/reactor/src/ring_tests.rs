use super::*;
use crate::turn::{REACTOR_PAUSE, spawn_local, turn};
use nix::sys::eventfd::EfdFlags;
use std::fs::File;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Instant;

const PAGE: usize = 4096;

fn on_executor<F: Future<Output = ()> + 'static>(test: impl FnOnce(Rc<Ring>) -> F + Send + 'static) {
    crate::run(|| async { test(Ring::of_executor().unwrap()).await });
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
    let file = OwnedFd::from(tempfile::tempfile().unwrap());
    on_executor(move |ring| async move {
        let file = Rc::new(file);
        // A limit on locked memory may refuse it, and then all rounds take the same way.
        let _ = ring.register_buffers();
        let pooled = |fill, pages| Bytes::from(Buffer::concat(&[vec![fill; pages * PAGE]]));
        for pieces in [
            vec![pooled(1, 3)],
            vec![pooled(2, 1), pooled(3, 34).slice(PAGE..33 * PAGE), pooled(4, 2)],
            vec![pooled(5, 1), vec![6; PAGE].into()],
        ] {
            let expected = pieces.concat();
            ring.write(&file, PAGE as u64, Rc::new(pieces), true).await.unwrap();
            let begun = clock::now();
            assert!(ring.read(&file, PAGE as u64, Buffer::new(expected.len())).await.unwrap()[..] == expected);
            assert!((begun..=clock::now()).contains(&clock::last_polled()));
        }
    });
}

#[test]
fn callbacks_get_data_and_errors_but_never_inside_a_signal() {
    let file = OwnedFd::from(tempfile::tempfile().unwrap());
    on_executor(move |ring| async move {
        let (file, results) = (Rc::new(file), Rc::new(RefCell::new([None; 2])));
        ring.write(&file, 0, Rc::new(vec![vec![7; PAGE].into()]), false).await.unwrap();
        for (pos, results) in [0, 1].map(|pos| (pos, results.clone())) {
            let done = move |read: io::Result<Buffer>| {
                results.borrow_mut()[pos] = Some(read.map(|data| data[0]).map_err(|e| e.kind()))
            };
            ring.start_read(&file, pos as u64, Buffer::new(PAGE), done);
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
    let file = OwnedFd::from(File::open("/dev/zero").unwrap());
    on_executor(move |ring| async move {
        let (file, progress) = (Rc::new(file), Rc::new((Cell::new(0), Signal::default())));
        for progress in vec![progress.clone(); reads] {
            ring.start_read(&file, 0, Buffer::new(PAGE), move |read| {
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
    let file = OwnedFd::from(tempfile::tempfile().unwrap());
    on_executor(move |ring| async move {
        let file = Rc::new(file);
        let at = |n: u64| n * PAGE as u64;
        let writes = (0..BLOCKS).map(|n| {
            let (ring, file) = (ring.clone(), file.clone());
            async move {
                let mut buffer = Buffer::new(PAGE);
                buffer.fill(n as u8);
                ring.write(&file, at(n), Rc::new(vec![buffer.into()]), n.is_multiple_of(64)).await
            }
        });
        assert!(all(writes).await.iter().all(Result::is_ok));
        ring.sync(&file).await.unwrap();
        // One that nobody waits for is no harm to the others.
        drop(ring.start(
            opcode::Fsync::new(types::Fd(file.as_raw_fd())).build(),
            &file,
            Memory::Target(Buffer::new(PAGE)),
            Kind::DiskWrite,
        ));
        let reads = (0..BLOCKS).map(|n| {
            let (ring, file) = (ring.clone(), file.clone());
            async move { ring.read(&file, at(n), Buffer::new(PAGE)).await }
        });
        for (n, read) in all(reads).await.into_iter().enumerate() {
            assert!(read.unwrap().iter().all(|byte| *byte == n as u8), "block {n}");
        }
        let beyond = ring.read(&file, at(BLOCKS), Buffer::new(PAGE)).await;
        assert_eq!(beyond.err().unwrap().kind(), io::ErrorKind::UnexpectedEof);
        let folder = Rc::new(OwnedFd::from(File::open("/").unwrap()));
        assert!(ring.read(&folder, 0, Buffer::new(PAGE)).await.is_err());
        assert!(!ring.is_reading());
        while !ring.operations.borrow().is_empty() {
            // The one that nobody waits for.
            turn().await;
        }
    });
}

#[test]
fn sockets_and_events_are_waited_for_while_other_tasks_and_timers_go_on() {
    let (near, far) = UnixStream::pair().unwrap();
    let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC).unwrap();
    on_executor(move |ring| async move {
        let near = Rc::new(OwnedFd::from(near));
        ring.ready(&near, true).await.unwrap();
        let writer = std::thread::spawn(move || {
            for _ in 0..3 {
                std::thread::sleep(Duration::from_millis(3));
                event.write(1).unwrap();
            }
            drop(far);
            event
        });
        let busy = Rc::new(Cell::new(true));
        let goes_on = busy.clone();
        let other = spawn_local(async move {
            while goes_on.get() {
                turn().await;
            }
        });
        glommio::timer::sleep(Duration::from_millis(1)).await;
        // The other end has been closed.
        ring.ready(&near, false).await.unwrap();
        busy.set(false);
        other.await;
        let event = Rc::new(OwnedFd::from(writer.join().unwrap()));
        ring.counted(&event).await.unwrap();
        let begun = Instant::now();
        glommio::timer::sleep(Duration::from_millis(2)).await;
        assert!(begun.elapsed() >= Duration::from_millis(2));
    });
}

#[test]
fn what_nobody_waits_for_any_more_is_taken_back() {
    let (near, _far) = UnixStream::pair().unwrap();
    on_executor(move |ring| async move {
        let near = Rc::new(OwnedFd::from(near));
        for _ in 0..3 * ENTRIES {
            drop(ring.start(
                opcode::PollAdd::new(types::Fd(near.as_raw_fd()), libc::POLLIN as u32).build(),
                &near,
                Memory::None,
                Kind::Event,
            ));
        }
        while Rc::strong_count(&near) > 1 {
            turn().await;
        }
        assert!(ring.operations.borrow().is_empty());
    });
}

#[test]
fn an_event_that_never_blocks_is_waited_for_as_well() {
    for flags in [EfdFlags::empty(), EfdFlags::EFD_NONBLOCK] {
        on_executor(move |ring| async move {
            let event = EventFd::from_flags(flags | EfdFlags::EFD_CLOEXEC).unwrap();
            let file = Rc::new(event.as_fd().try_clone_to_owned().unwrap());
            let (told, waits) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(false)));
            let (tell, begun) = (told.clone(), waits.clone());
            let (same_ring, same_file) = (ring.clone(), file.clone());
            let waiter = spawn_local(async move {
                begun.set(true);
                ring.counted(&file).await.unwrap();
                assert!(tell.get(), "nobody has written to it yet");
            });
            while !waits.get() {
                turn().await;
            }
            // A premature completion would reach the waiter before these later operations have completed.
            for _ in 0..3 {
                same_ring.ready(&same_file, true).await.unwrap();
                turn().await;
            }
            told.set(true);
            event.write(1).unwrap();
            waiter.await;
        });
    }
}

#[test]
fn counting_never_waits() {
    for flags in [EfdFlags::empty(), EfdFlags::EFD_NONBLOCK] {
        on_executor(move |ring| async move {
            let event = EventFd::from_flags(flags | EfdFlags::EFD_CLOEXEC).unwrap();
            let file = Arc::new(event.as_fd().try_clone_to_owned().unwrap());
            let counted = (0..3).filter(|_| ring.try_count(&file).is_ok()).count() as u64;
            assert!(counted == 3 || flags.is_empty(), "the kernel refuses a descriptor that never blocks");
            event.write(u64::MAX - 1 - counted).unwrap();
            assert_eq!(ring.try_count(&file), Err(Errno::EAGAIN));
            assert_eq!((event.read().unwrap(), Arc::strong_count(&file)), (u64::MAX - 1, 1));
        });
    }
}

/// The test's file is in the page cache: a read has completed when it was submitted.
#[test]
fn reads_that_come_together_cost_one_system_call_and_their_signal_another() {
    const ROUNDS: u64 = 500;
    let file = tempfile::tempfile().unwrap();
    file.set_len(PAGE as u64).unwrap();
    on_executor(move |ring| async move {
        let file = Rc::new(OwnedFd::from(file));
        let call = Arc::new(EventFd::from_flags(EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC).unwrap().into());
        for depth in [1, 32] {
            let (before, begun) = (ring.system_calls.get(), Instant::now());
            for _ in 0..ROUNDS {
                let reads = (0..depth).map(|_| {
                    let (ring, file) = (ring.clone(), file.clone());
                    async move { ring.read(&file, 0, Buffer::new(PAGE)).await }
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
    let file = OwnedFd::from(tempfile::tempfile().unwrap());
    on_executor(move |ring| async move {
        let file = Rc::new(file);
        ring.write(&file, 0, Rc::new(vec![Buffer::new(PAGE).into()]), false).await.unwrap();
        // A busy machine may delay many attempts, but not all.
        for _ in 0..500 {
            let begun = Instant::now();
            for _ in 0..STEPS {
                ring.read(&file, 0, Buffer::new(PAGE)).await.unwrap();
                crate::sleep(Duration::from_micros(100)).await;
            }
            if begun.elapsed() < REACTOR_PAUSE * STEPS / 2 {
                return;
            }
        }
        panic!("every wait lasted until the reactor's next turn");
    });
}
