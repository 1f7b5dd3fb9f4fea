//! The dirty log, and rings that move to another front end without their in-flight region.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use crate::common::front::{FREE, Front, GET_ID, MEMORY_LEN, READ, USED, Vm, WRITE_OUT};
use crate::common::held::{Desk, Verdict};
use crate::common::{Served, wait_until};
use nix::sys::memfd::{MFdFlags, memfd_create};
use vhost::vhost_user::VhostUserFrontend;
use vhost::{VhostBackend, VhostUserDirtyLogRegion};

const PAGE: u64 = 4096;
const LOG_LEN: u64 = MEMORY_LEN as u64 / PAGE / 8;
const FEATURES: u64 = 1 << 32 | 1 << 30 | 1 << 28;
const LOG_ALL: u64 = 1 << 26;
const EVENT_IDX: u64 = 1 << 29;

fn give_log(front: &Front, file_len: u64, mmap_size: u64) -> vhost::Result<File> {
    let file = File::from(memfd_create(c"log", MFdFlags::MFD_CLOEXEC).unwrap());
    file.set_len(file_len).unwrap();
    let region = VhostUserDirtyLogRegion { mmap_size, mmap_offset: 0, mmap_handle: file.as_raw_fd() };
    front.frontend.set_log_base(0, Some(region)).map(|()| file)
}

fn dirty_pages(log: &File) -> Vec<u64> {
    let mut bits = [0; LOG_LEN as usize];
    log.read_exact_at(&mut bits, 0).unwrap();
    (0..LOG_LEN * 8).filter(|page| bits[*page as usize / 8] & 1 << (page % 8) != 0).collect()
}

fn submit(vm: &mut Vm, front: &Front, head: u16, at: u64, kind: u32, len: u32) {
    vm.request(head, at, kind, head.into(), len);
    vm.submit(head);
    front.kick();
}

/// Starts the ring as a QEMU does that has not run this guest before.
fn arrive(vm: &mut Vm, served: &Served, base: u16) -> vhost::Result<Front> {
    let mut front = vm.negotiate(served.socket());
    front.frontend.set_features(FEATURES | EVENT_IDX)?;
    vm.share_memory(&mut front);
    vm.inflight = None;
    vm.set_inflight(&mut front);
    vm.start_ring_at(&mut front, base).map(|()| front)
}

#[test]
fn exactly_the_written_pages_are_marked() {
    let (mut vm, served) = (Vm::new(16), Desk::new(Verdict::Complete).serve());
    let front = vm.connect(served.socket());
    let log = give_log(&front, LOG_LEN, LOG_LEN).unwrap();
    // The status is in the page before the data.
    let mut run = |page: u64, kind, len| {
        submit(&mut vm, &front, 0, page * PAGE - 0x100, kind, len);
        front.completion(&mut vm);
    };
    run(20, READ, 512);
    front.frontend.set_features(FEATURES | LOG_ALL).unwrap();
    run(30, READ, 40 * PAGE as u32 + 512);
    run(100, WRITE_OUT, 8192);
    run(200, GET_ID, 20);
    front.frontend.set_features(FEATURES).unwrap();
    run(300, READ, 512);
    let written: Vec<u64> = [USED / PAGE].into_iter().chain(29..=70).chain([99, 199, 200]).collect();
    assert_eq!(dirty_pages(&log), written);
}

#[test]
fn a_reconnection_during_a_migration_marks_all_memory() {
    let served = Desk::new(Verdict::Complete).serve();
    let front = Vm::new(16).connect(served.socket());
    front.frontend.set_features(FEATURES | LOG_ALL).unwrap();
    assert_eq!(dirty_pages(&give_log(&front, LOG_LEN, LOG_LEN).unwrap()).len() as u64, LOG_LEN * 8);
}

#[test]
fn logs_of_wrong_sizes_are_refused() {
    let served = Desk::new(Verdict::Complete).serve();
    for (file_len, size) in [(0, 0), (8, LOG_LEN), (8, 8), (1 << 40, 1 << 40), (LOG_LEN, u64::MAX)] {
        let front = Vm::new(16).connect(served.socket());
        front.frontend.set_features(FEATURES | LOG_ALL).unwrap();
        assert!(give_log(&front, file_len, size).is_err(), "{size} bytes of {file_len}");
    }
}

#[test]
fn a_short_or_truncated_log_ends_only_its_connection() {
    let served = Desk::new(Verdict::Complete).serve();
    for (size, left) in [(2, 2), (LOG_LEN, 0)] {
        let mut vm = Vm::new(16);
        let front = vm.connect(served.socket());
        let log = give_log(&front, size, size).unwrap();
        front.frontend.set_features(FEATURES | LOG_ALL).unwrap();
        log.set_len(left).unwrap();
        submit(&mut vm, &front, 0, FREE, READ, 512);
        wait_until("the connection ends", || front.frontend.get_features().is_err());
        assert_eq!(vm.used_idx(), 0, "what could not be logged is not completed");
        assert_eq!(vm.connect(served.socket()).completion(&mut vm), (0, 513));
    }
}

/// A guest whose write is stuck, and was overtaken by a read.
fn overtaken() -> (Vm, Served, Front) {
    let served = Desk::new(Verdict::HoldWrites).serve_with(|config| config.drain = Duration::ZERO);
    let mut vm = Vm::new(16);
    let front = arrive(&mut vm, &served, 0).unwrap();
    submit(&mut vm, &front, 6, FREE, WRITE_OUT, 512);
    submit(&mut vm, &front, 3, FREE + PAGE, READ, 512);
    assert_eq!(front.completion(&mut vm).0, 3);
    (vm, served, front)
}

#[test]
fn unfinished_requests_move_with_the_guest() {
    // QEMU falls back to the used index, 1, if a daemon dies while it starts or stops the ring.
    for base in [2, 1] {
        let (mut vm, _source, front) = overtaken();
        let desk = Desk::new(Verdict::Complete);
        let target = desk.serve();
        assert_eq!(front.stop_ring(), 2);
        let front = arrive(&mut vm, &target, base).unwrap();
        desk.wait_for_writes(1);
        assert_eq!((front.stop_ring(), vm.used(), vm.used()), (2, Some((6, 1)), None));
    }
}

/// As cloud-hypervisor does it. Up to v50 it starts the ring at the available index, 3, and later at the used index.
#[test]
fn a_ring_that_was_only_paused_moves_with_all_its_requests() {
    for base in [3, 1] {
        let (mut vm, _source, mut front) = overtaken();
        vm.request(9, FREE + 2 * PAGE, WRITE_OUT, 9, 512);
        // Without a kick, the daemon has normally not taken it.
        vm.submit(9);
        front.frontend.set_vring_enable(0, false).unwrap();
        let desk = Desk::new(Verdict::Complete);
        let target = desk.serve();
        let front = arrive(&mut vm, &target, base).unwrap();
        desk.wait_for_writes(2);
        assert_eq!(front.stop_ring(), 3);
        let mut completed: Vec<_> = std::iter::from_fn(|| vm.used()).collect();
        completed.sort_unstable();
        assert_eq!(completed, [(6, 1), (9, 1)]);
    }
}

#[test]
fn stopping_an_unused_ring_leaves_memory_alone_that_the_guest_has_reused() {
    let served = Desk::new(Verdict::HoldWrites).serve();
    let mut vm = Vm::new(16);
    let mut front = arrive(&mut vm, &served, 0).unwrap();
    // The daemon would take what is available if the ring still ran.
    front.frontend.set_vring_enable(0, false).unwrap();
    vm.put(USED, 0u64);
    vm.set_avail_idx(4);
    front.stop_ring();
    assert!((USED..USED + 64).all(|at| vm.byte(at) == 0));
}

#[test]
fn a_ring_that_was_paused_and_resumed_is_refused_elsewhere() {
    let (mut vm, source, mut front) = overtaken();
    front.frontend.set_vring_enable(0, false).unwrap();
    front.frontend.set_vring_enable(0, true).unwrap();
    source.stop();
    assert!(arrive(&mut vm, &Desk::new(Verdict::Complete).serve(), 1).is_err());
}

#[test]
fn a_ring_that_was_not_stopped_is_refused_elsewhere() {
    let (mut vm, source, _front) = overtaken();
    source.stop();
    let target = Desk::new(Verdict::Complete).serve();
    assert!(arrive(&mut vm, &target, 1).is_err());
    let mut idle = Vm::new(16);
    drop(arrive(&mut idle, &target, 0).unwrap());
    assert!(arrive(&mut idle, &target, 0).is_err());
}
