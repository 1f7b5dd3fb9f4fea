use super::*;
use crate::turn::{spawn_local, turn};
use nix::sys::eventfd::EfdFlags;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Instant;

fn on_executor<F: Future<Output = ()> + 'static>(test: impl FnOnce(Rc<Ring>) -> F + Send + 'static) {
    crate::run(|| async { test(Ring::of_executor().unwrap()).await });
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
            drop(ring.start_event(
                opcode::PollAdd::new(types::Fd(near.as_raw_fd()), libc::POLLIN as u32).build(),
                &near,
                Memory::None,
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
