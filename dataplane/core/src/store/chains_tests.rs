use super::super::slot::Applying;
use super::*;
use proptest::prelude::*;
use std::cmp::Reverse;
use std::collections::BTreeMap;

struct Unheard;

impl Ledger for Unheard {
    fn change(&mut self, _old: Place, _new: Place) {}
}

fn slot(version: u32) -> Slot {
    Slot::new(Version(version), Seq(u64::from(version)), version * 3, Place(version))
}

fn versions(c: &Chains, block: u32) -> Vec<u32> {
    c.all().filter(|(b, _)| *b == block).map(|(_, s)| s.version.0).collect()
}

fn visible(c: &Chains, block: u32, view: &View) -> Slot {
    let mut found = Slot::ABSENT;
    c.visible(block..block + 1, view, |_, slot| found = slot);
    found
}

#[test]
fn entries_are_found_in_whatever_order_they_came() {
    for order in [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]] {
        let mut c = Chains::default();
        order.iter().for_each(|v| c.put(7, Version(*v), slot(*v), &mut Unheard));
        assert_eq!(versions(&c, 7), [3, 2, 1]);
        for v in 0..5 {
            let expected = if (1..4).contains(&v) { slot(v) } else { Slot::ABSENT };
            assert_eq!(c.get(7, Version(v)), expected);
        }
        // And leave in whatever order.
        for (gone, v) in order.iter().rev().enumerate() {
            c.put(7, Version(*v), Slot::ABSENT, &mut Unheard);
            assert_eq!(versions(&c, 7).len(), 2 - gone);
            assert!(!versions(&c, 7).contains(v));
        }
        let nothing = (c.counts().entries, c.counts().data_entries, c.digest(), c.max_seq(), c.has_older());
        assert_eq!(nothing, (0, 0, Digest::default(), Seq::ZERO, false));
    }
}

#[test]
fn a_listing_goes_on_at_any_entry() {
    let mut c = Chains::default();
    let all = [(3, 9), (3, 4), (3, 1), (4, 2), (300, 9), (300, 1)];
    all.iter().for_each(|(block, v)| c.put(*block, Version(*v), slot(*v), &mut Unheard));
    let listed = |listed| match listed {
        Listed::Entry(block, slot) => (block, slot.version.0),
        Listed::Image(..) => panic!("there is no log"),
    };
    let from = |block, v| c.list(block, Version(v)).map(listed).collect::<Vec<_>>();
    assert_eq!(from(0, u32::MAX), all);
    for (i, (block, v)) in all.iter().enumerate() {
        assert_eq!(from(*block, *v), all[i..]);
        assert_eq!(from(*block, v - 1), all[i + 1..]);
    }
}

#[test]
fn views_go_down_a_chain_over_what_they_hide() {
    let mut c = Chains::default();
    [2, 4, 5, 6, 9].iter().for_each(|v| c.put(0, Version(*v), slot(*v), &mut Unheard));
    for _ in 0..2 {
        let read = |version, hidden: &[(u32, u32)]| {
            let hidden = hidden.iter().map(|(a, b)| (Version(*a), Version(*b))).collect();
            visible(&c, 0, &View { version: Version(version), hidden }).version.0
        };
        assert_eq!(
            [read(12, &[]), read(9, &[]), read(8, &[]), read(5, &[]), read(3, &[]), read(1, &[])],
            [9, 9, 6, 5, 2, 0]
        );
        assert_eq!([read(10, &[(9, 9)]), read(10, &[(5, 9)]), read(10, &[(3, 4), (6, 9)])], [6, 4, 5]);
        assert_eq!([read(10, &[(3, 9)]), read(10, &[(2, 9)]), read(10, &[(0, 9)])], [2, 0, 0]);
        c.pack();
    }
}

/// What happens to a replica's entries.
#[derive(Clone, Debug)]
enum Step {
    /// A write or discard of some blocks at a version, or its being undone.
    Put(u32, u32, u32, Place),
    Settle,
    Pack,
    Store,
    /// Evicts the pages, and reads them again.
    Reload,
}

/// Writes all pages to a log, in which the position is the location.
fn store(c: &mut Chains, log: &mut Vec<Vec<u8>>) {
    c.pack();
    for first in c.unstored().collect::<Vec<_>>() {
        c.merge_unstored(first);
        let bytes = c.unstored_at(first).unwrap().bytes().to_vec();
        c.note_image(first, (bytes.len() as u32, crc32c::crc32c(&bytes)), log.len() as u32, &mut Unheard);
        log.push(bytes);
    }
}

fn reload(c: &mut Chains, log: &[Vec<u8>]) {
    c.evict();
    for (first, image) in c.stored(0..BLOCKS_PER_CHUNK).map(|(first, image)| (first, *image)).collect::<Vec<_>>() {
        c.bring_back(first, &image, Packed::from_bytes(&log[image.at as usize]), &mut Unheard);
        let (page, _) = c.page_of(first).unwrap();
        let has_versions = page.entries().windows(2).any(|pair| pair[0].1.version != pair[1].1.version);
        assert_eq!(image.summary, Summary::of(entries(first, page).into_iter(), has_versions));
    }
}

fn steps() -> impl Strategy<Value = Step> {
    let place = prop_oneof![4 => (0..1_000_000u32).prop_map(Place), 1 => Just(Place::ZERO), 2 => Just(Place::ABSENT)];
    let block = prop_oneof![0..8u32, 250..262u32, Just(BLOCKS_PER_CHUNK - 20)];
    prop_oneof![
        8 => (block, prop_oneof![1..3u32, 1..20u32], 1..5u32, place)
            .prop_map(|(first, n, version, to)| Step::Put(first, n, version, to)),
        1 => Just(Step::Settle),
        1 => Just(Step::Pack),
        2 => Just(Step::Store),
        2 => Just(Step::Reload)
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Whatever is open and whatever is packed: the entries are those of a plain map.
    #[test]
    fn chains_are_a_map_by_block_and_version(
        steps in prop::collection::vec(steps(), 1..60),
        keeps_changed_images: bool,
    ) {
        let (mut c, mut map, mut log) = (Chains::default(), BTreeMap::new(), Vec::new());
        let ledger = &mut Applying { ledger: &mut Unheard, keeps_changed_images };
        for (seq, step) in (1..).zip(steps) {
            match step {
                Step::Put(first, count, version, place) => for at in 0..count {
                    let (block, version) = (first + at, Version(version));
                    let new = match place {
                        Place::ABSENT => Slot::ABSENT,
                        Place::ZERO => Slot::new(version, Seq(seq), 0, place),
                        place => Slot::new(version, Seq(seq), block * 7, place.plus(at)),
                    };
                    c.put(block, version, new, ledger);
                    map.insert((block, Reverse(version)), new);
                },
                Step::Settle => c.settle(),
                Step::Pack => c.pack(),
                Step::Store => store(&mut c, &mut log),
                Step::Reload => reload(&mut c, &log),
            }
            map.retain(|_, slot| *slot != Slot::ABSENT);
            let all: Vec<_> = map.iter().map(|((block, _), slot)| (*block, *slot)).collect();
            prop_assert_eq!(c.all().collect::<Vec<_>>(), all);
            let mut sets = PageSets::default();
            c.pages.iter().enumerate().for_each(|(number, page)| sets.update(number, page));
            prop_assert_eq!(&c.sets, &sets);
            prop_assert_eq!(c.newest_version(), map.values().map(|s| s.version).max());
            prop_assert_eq!(c.max_seq(), map.values().map(|s| s.seq()).max().unwrap_or_default());
            let mut digest = Digest::default();
            map.iter().for_each(|((block, _), slot)| digest.add(&slot.entry(*block)));
            prop_assert_eq!((c.digest(), c.counts().entries as usize), (digest, map.len()));
            for version in (0..5).map(Version) {
                let mut found = Vec::new();
                c.visible(0..300, &View::of(version), |block, slot| found.push((block, slot)));
                let at = |block, version| (block, Reverse(version));
                let newest = |block| map.range(at(block, version)..at(block + 1, Version::MAX)).next();
                let slot = |found: Option<(_, &Slot)>| found.map_or(Slot::ABSENT, |(_, slot)| *slot);
                let expected: Vec<_> = (0..300).map(|b| (b, slot(newest(b)))).collect();
                prop_assert_eq!(found, expected);
                let exact = |block| map.get(&at(block, version)).copied().unwrap_or(Slot::ABSENT);
                prop_assert!((0..300).all(|b| c.get(b, version) == exact(b)));
            }
        }
    }
}

/// Memory follows from what was written how, not from how large the volume is.
#[test]
fn what_is_not_written_any_more_is_packed() {
    let mut c = Chains::default();
    (0..BLOCKS_PER_CHUNK).for_each(|b| c.put(b, Version(1), Slot::new(Version(1), Seq(1), 0, Place(b)), &mut Unheard));
    assert_eq!(c.counts().open_pages as usize, PAGES);
    c.settle();
    assert_eq!(c.counts().open_pages as usize, PAGES, "all were written since");
    c.put(9, Version(1), slot(1), &mut Unheard);
    c.settle();
    assert_eq!(c.counts().open_pages, 1);
}

#[test]
fn the_older_entries_of_an_open_page_count_as_memory() {
    let mut c = Chains::default();
    (1..=100).for_each(|version| c.put(9, Version(version), slot(version), &mut Unheard));
    assert!(c.counts().open_memory as usize > (PAGE_SLOTS + 99) * size_of::<Slot>());
    assert_eq!(c.counts().memory, c.counts().open_memory);
    c.pack();
    assert!(c.counts().open_memory == 0 && c.counts().memory < 3072);
}

#[test]
fn changes_are_merged_in_bulk_and_only_a_busy_page_is_opened() {
    let (mut c, ledger) = (Chains::default(), &mut Applying { ledger: &mut Unheard, keeps_changed_images: true });
    let most = super::super::limits::max_page_changes() as u32;
    let mut write = |c: &mut Chains, blocks: Range<u32>| {
        blocks.for_each(|b| c.put(b, Version(1), Slot::new(Version(1), Seq(b.into()), 0, Place(b)), ledger));
        (c.image(0).is_some(), c.counts().open_pages)
    };
    write(&mut c, 0..1);
    store(&mut c, &mut Vec::new());
    assert_eq!(write(&mut c, 1..1 + most), (true, 0));
    assert_eq!(write(&mut c, 1 + most..1 + 2 * most), (false, 0));
    assert_eq!(write(&mut c, 200..201), (false, 1));
}
