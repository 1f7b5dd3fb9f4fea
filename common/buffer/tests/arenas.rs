//! Buffers that move between cores. Arenas belong to the process, so each test uses cores of its own.

use levee_buffer::{Buffer, PAGE, arena, create_arenas, is_in_arena, prefault_arena, use_arena};
use std::collections::BTreeSet;
use std::sync::{Once, mpsc};

const CORES: usize = 8;

fn become_core(core: usize) {
    static CREATED: Once = Once::new();
    CREATED.call_once(|| create_arenas(CORES));
    use_arena(core);
}

fn arena_of(buffer: &Buffer) -> Option<usize> {
    let (start, len) = arena();
    is_in_arena(buffer).then(|| (buffer.as_ptr().addr() - start) / (len / CORES))
}

#[test]
fn a_one_way_stream_reuses_a_few_buffers_of_the_sender() {
    become_core(0);
    for receiver in [Some(1), None] {
        let (send, received) = mpsc::sync_channel::<Buffer>(4);
        let thread = std::thread::spawn(move || {
            receiver.into_iter().for_each(become_core);
            for len in received.iter().map(|buffer| buffer.len()) {
                assert_eq!(arena_of(&Buffer::new(len)), receiver);
            }
        });
        let mut addresses = BTreeSet::new();
        for buffer in [PAGE, 32 * PAGE].into_iter().flat_map(|len| (0..2000).map(move |_| Buffer::new(len))) {
            assert_eq!(arena_of(&buffer), Some(0));
            addresses.insert(buffer.as_ptr());
            send.send(buffer).unwrap();
        }
        drop(send);
        thread.join().unwrap();
        assert!(addresses.len() < 64, "{}", addresses.len());
    }
}

#[test]
fn an_exhausted_arena_leaves_others_alone_and_gets_all_pages_back() {
    become_core(2);
    let burst = || Vec::from_iter((0..4000).map(|_| Buffer::new(PAGE)));
    let mut first = burst();
    let arenas = Vec::from_iter(first.iter().filter_map(arena_of));
    assert!((1..first.len()).contains(&arenas.len()) && arenas.iter().all(|core| *core == 2));
    let other = std::thread::spawn(move || {
        become_core(3);
        // The arena's pages come last, when the pool for returned pages is full.
        first.reverse();
        drop(first);
        arena_of(&Buffer::new(PAGE))
    });
    assert_eq!(other.join().unwrap(), Some(3));
    assert_eq!(Vec::from_iter(burst().iter().filter_map(arena_of)), arenas);
}

#[test]
fn an_arena_is_not_resident_until_it_is_prefaulted() {
    use std::os::unix::fs::FileExt;
    become_core(CORES - 1);
    let last_page = (arena().0 + arena().1) / PAGE - 1;
    let is_resident = || {
        let (pagemap, mut entry) = (std::fs::File::open("/proc/self/pagemap").unwrap(), [0; 8]);
        pagemap.read_exact_at(&mut entry, 8 * last_page as u64).unwrap();
        u64::from_ne_bytes(entry) >> 63 == 1
    };
    assert!(!is_resident());
    prefault_arena(CORES - 1);
    assert!(is_resident());
}
