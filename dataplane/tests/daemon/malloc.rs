//! With a second arena of the C allocator, Debian 12's librdmacm can deadlock when a device is removed.

use crate::common::meta::FakeMeta;
use crate::common::{Node, until};

/// glibc reserves an aligned region of this size for each further arena. The unused end of it is inaccessible.
const ARENA_SIZE: u64 = 64 << 20;

fn further_arenas(process: u32) -> usize {
    let maps = std::fs::read_to_string(format!("/proc/{process}/maps")).unwrap();
    let regions: Vec<Vec<&str>> = maps.lines().map(|line| line.splitn(3, ['-', ' ']).collect()).collect();
    let address = |text: &str| u64::from_str_radix(text, 16).unwrap();
    let is_arena = |pair: &&[Vec<&str>]| {
        let (used, unused) = (&pair[0], &pair[1]);
        address(used[0]).is_multiple_of(ARENA_SIZE)
            && unused[2].starts_with("---p")
            && address(unused[1]) - address(unused[0]) > ARENA_SIZE / 2
    };
    regions.windows(2).filter(is_arena).count()
}

#[test]
fn all_threads_share_one_arena() {
    let (meta, node) = (FakeMeta::start(), Node::new(1));
    let daemon = node.start(&meta.url);
    until("a heartbeat", || meta.told(|told| told.heartbeat.is_some().then_some(())));
    assert_eq!(further_arenas(daemon.child.id()), 0);
    daemon.stop();
}
