use super::super::limits::MAX_SHARD_BLOCKS;
use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

fn slots() -> impl Strategy<Value = Slot> {
    let place = prop_oneof![
        6 => (0..40u32).prop_map(Place),
        1 => Just(Place(MAX_SHARD_BLOCKS as u32 - 1)),
        2 => Just(Place::ZERO),
        1 => Just(Place::LOST)
    ];
    let seq = prop_oneof![0..4u64, any::<u64>()];
    let version = prop_oneof![1..4u32, Just(u32::MAX)];
    (version, seq, any::<u32>(), place).prop_map(|(version, seq, crc, place)| {
        let crc = if place.kind() == BlockKind::Data { crc } else { 0 };
        Slot::new(Version(version), Seq(seq), crc, place)
    })
}

/// Few blocks and seqs, so that runs are often split and merged.
fn edits() -> impl Strategy<Value = (u32, Version, Slot)> {
    let (block, version) = (prop_oneof![0..8u32, 252..256u32], prop_oneof![1..3u32, Just(u32::MAX)]);
    (block, version.prop_map(Version), 0..6u64).prop_map(|(block, version, kind)| match kind {
        0 => (block, version, Slot::ABSENT),
        1 => (block, version, Slot::new(version, Seq(1), 0, Place::ZERO)),
        _ => (block, version, Slot::new(version, Seq(kind / 5 * 1000), block * 7, Place(block))),
    })
}

fn listed(entries: &BTreeMap<(Reverse<Version>, u32), Slot>) -> Vec<(u32, Slot)> {
    entries.iter().map(|((_, block), slot)| (*block, *slot)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn what_is_packed_is_found_again(found in prop::collection::vec((0..256u32, slots(), 1..40u32), 0..60)) {
        // Some of them in runs.
        let mut entries = BTreeMap::new();
        for (block, slot, count) in found {
            let fit = slot.place.location().map_or(256, |at| MAX_SHARD_BLOCKS as u32 - at);
            for at in 0..count.min(256 - block).min(fit) {
                entries.insert((Reverse(slot.version), block + at), slot.moved_to(slot.place.plus(at)));
            }
        }
        prop_assert_eq!(Packed::new(&listed(&entries)).entries().collect::<Vec<_>>(), listed(&entries));
    }

    #[test]
    fn lookups_find_what_a_search_finds(
        edits in prop::collection::vec(edits(), 0..60),
        has_versions: bool,
        with_table: bool,
    ) {
        let present =
            edits.into_iter().filter(|(_, version, slot)| *slot != Slot::ABSENT && (has_versions || version.0 == 2));
        let entries = listed(&present.map(|(block, version, slot)| (order(block, version), slot)).collect());
        let packed = through_the_log(&Packed::new(&entries), with_table);
        let rolled_back = View { version: Version::MAX, hidden: [(Version(2), Version(2))].into_iter().collect() };
        for block in (0..10).chain(250..256) {
            let newest = |view: &View| entries.iter().find(|(at, slot)| *at == block && view.sees(slot.version));
            let expected = |view: &View| newest(view).map_or(Slot::ABSENT, |(_, slot)| *slot);
            for view in [View::of(Version(1)), View::of(Version(2)), View::only(Version(2)), rolled_back.clone()] {
                prop_assert_eq!(packed.visible_one(block, &view), expected(&view));
            }
            for version in [1, 2, 3, u32::MAX].map(Version) {
                prop_assert_eq!(packed.get(block, version), expected(&View::only(version)));
            }
        }
    }

    #[test]
    fn any_bytes_are_taken_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..400), len in 0..100usize) {
        for packed in [Packed::from_bytes(&bytes), Packed::copied(&bytes, len.min(bytes.len()))] {
            packed.runs().for_each(drop);
            packed.get(100, Version(3));
            packed.visible_one(100, &View::of(Version::MAX));
        }
    }
}

fn through_the_log(packed: &Packed, with_table: bool) -> Packed {
    Packed::from_blocks(&packed.to_blocks(with_table), packed.len, crc32c::crc32c(packed.bytes())).unwrap()
}

/// Pages are stored in the log and in checkpoints. These are the bytes of release 0.2.0.
#[test]
fn the_encoding_does_not_change() {
    let slot = |version, seq, crc, place| Slot::new(Version(version), Seq(seq), crc, place);
    let entries = [
        (0, slot(3, 5, 0x1122_3344, Place(7))),
        (1, slot(3, 5, 0x5566_7788, Place(8))),
        (4, slot(3, 300, 0, Place::ZERO)),
        (255, slot(1, 2, 0, Place::LOST)),
    ];
    let runs: [&[u8]; 3] = [
        b"\x06\xfc\xff\xff\xff\x0f\x07\0\0\0\x0a\x44\x33\x22\x11\x88\x77\x66\x55",
        b"\x01\x02\xfe\xff\xff\xff\xce\x04",
        b"\x03\x02\xff\xfd\xff\xff\xff\xd3\x04\0\0\0\0",
    ];
    assert_eq!(Packed::new(&entries).bytes(), runs.concat());
    assert_eq!(Packed::from_bytes(&runs.concat()).entries().collect::<Vec<_>>(), entries);
}

fn scattered(version: u32, blocks: impl Iterator<Item = u32>) -> Vec<(u32, Slot)> {
    blocks.map(|block| (block, Slot::new(Version(version), Seq(block.into()), block, Place(2 * block)))).collect()
}

#[test]
fn a_lookup_decodes_few_runs_even_of_a_page_that_was_just_read() {
    for entries in [scattered(1, 0..256), [scattered(2, (0..256).step_by(50)), scattered(1, 0..256)].concat()] {
        let (packed, before) = (Packed::new(&entries[..entries.len() - 160]), crate::probe::steps());
        let packed = through_the_log(&packed, true);
        assert_eq!(packed.visible_one(90, &View::of(Version(2))), scattered(1, 90..91)[0].1);
        assert!(crate::probe::steps() - before <= 2 + super::super::limits::runs_per_seek() as u64);
    }
}

#[test]
fn a_damaged_seek_table_is_built_again() {
    let packed = Packed::new(&scattered(1, 0..50));
    let (mut blocks, crc) = (packed.to_blocks(true), crc32c::crc32c(packed.bytes()));
    assert_eq!(blocks[..packed.bytes.len()], packed.bytes);
    blocks[packed.len + 3] ^= 1;
    assert_eq!(Packed::from_blocks(&blocks, packed.len, crc).unwrap().bytes, packed.bytes);
    blocks[3] ^= 1;
    assert!(Packed::from_blocks(&blocks, packed.len, crc).is_none());
}

#[test]
fn memory_is_counted_in_the_allocators_sizes() {
    let memory = |len| Packed::copied(&vec![0; len], len).memory();
    assert_eq!([3073, 3072, 1025, 1024, 1, 0].map(memory), [3584, 3072, 1280, 1024, 8, 0]);
}

/// The sizes that the module promises, for a page written at random and for one written at once.
#[test]
fn sizes() {
    let random = |b: u32| {
        let mixed = b.wrapping_mul(0x9e37_79b1);
        Slot::new(Version(3), Seq((7 << 40) | u64::from(mixed % 20_000)), mixed, Place(mixed >> 4))
    };
    let together = |b: u32| Slot::new(Version(3), Seq((7 << 40) | 9), b, Place(5_000 + b));
    let discarded = |_| Slot::new(Version(3), Seq((7 << 40) | 9), 0, Place::ZERO);
    let size = |slot: &dyn Fn(u32) -> Slot| Packed::new(&(0..256).map(|b| (b, slot(b))).collect::<Vec<_>>()).len;
    assert!(size(&random) <= 12 * 256, "{}", size(&random));
    assert!(size(&together) <= 4 * 256 + 20, "{}", size(&together));
    assert!(size(&discarded) <= 20, "{}", size(&discarded));
}
