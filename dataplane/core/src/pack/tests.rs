use super::*;
use levee_checksum::checksum;
use levee_proto::api::PackCode;
use levee_proto::wire::{BlockKind, mix};
use levee_proto::{BLOCK_SIZE, ChunkId, Version, View};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::Range;

const PACK: ChunkId = ChunkId(7);

/// Even seeds compress well, and odd ones not at all.
fn content(seed: u64) -> Vec<u8> {
    let word = |at: u64| if seed.is_multiple_of(2) { seed + at / 64 } else { mix((seed << 16) + at) };
    (0..BLOCK_SIZE as u64 / 8).flat_map(|at| word(at).to_le_bytes()).collect()
}

/// A pack in memory.
struct Built {
    header: Header,
    fragments: Vec<Vec<u8>>,
}

/// A frame for each `(first, count, version, seed)`; seed 0 stands for tombstones.
fn build(code: PackCode, compresses: bool, frames: &[(u32, u32, u32, u64)]) -> Built {
    let (mut writer, mut stripes) = (Writer::new(PACK, code, compresses), vec![]);
    for (first, count, version, seed) in frames.iter().copied() {
        if seed == 0 {
            (first..first + count).for_each(|block| writer.add_tombstone(block, Version(version)).unwrap());
            continue;
        }
        let data: Vec<u8> = (first..first + count).flat_map(|block| content(seed + 2 * u64::from(block))).collect();
        let crcs: Vec<u32> = data.chunks(BLOCK_SIZE).map(checksum).collect();
        writer.add_frame(first, Version(version), &data, &crcs).unwrap();
        stripes.extend(writer.take_stripes(1 + stripes.len() as u32 % 3));
    }
    let (header, last) = writer.finish();
    let mut fragments = vec![vec![0xee; header.fragment_blocks() as usize * BLOCK_SIZE]; code.width().into()];
    for stripe in stripes.into_iter().chain(last) {
        for (fragment, cell) in fragments.iter_mut().zip(&stripe.cells) {
            fragment[stripe.block as usize * BLOCK_SIZE..][..cell.len()].copy_from_slice(cell);
        }
    }
    Built { header, fragments }
}

impl Built {
    fn stream(&self, range: Range<u32>) -> Vec<u8> {
        let bytes = self.header.layout().pieces(range).flat_map(|piece| {
            let blocks = piece.blocks.start as usize * BLOCK_SIZE..piece.blocks.end as usize * BLOCK_SIZE;
            self.fragments[usize::from(piece.fragment)][blocks][piece.bytes].to_vec()
        });
        bytes.collect()
    }

    fn index(&self) -> Index {
        let header = Header::decode(&self.fragments[1][..BLOCK_SIZE], PACK, self.header.code).unwrap();
        Index::decode(header, &self.stream(header.index())).unwrap()
    }

    fn read(&self, located: &Located) -> Option<Vec<u8>> {
        let bytes = self.stream(located.frame?.bytes_of(located.block));
        Some(Decoder::default().decode(located, &bytes)?.0.to_vec())
    }
}

fn some_frames() -> impl Strategy<Value = Vec<(u32, u32, u32, u64)>> {
    prop::collection::vec((0..60u32, 1..=4u32, 1..5u32, 0..6u64), 0..90)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_view_reads_its_newest_entry(frames in some_frames(), data in 2..=8u8, parity in 1..=3u8) {
        let built = build(PackCode { data, parity }, true, &frames);
        let mut model = BTreeMap::new();
        for (first, count, version, seed) in frames {
            model.extend((first..first + count).map(|block| ((block, version), seed)));
        }
        let index = built.index();
        prop_assert_eq!(index.merged_with(vec![]).len(), model.len());
        for view in [View::of(Version(4)), View::of(Version(2)), View::only(Version(3))] {
            let (entries, with_data) = index.presence(&view);
            for (block, found) in (3..64).zip(index.find(&view, 3..64).iter()) {
                let newest = (1..5).rev().filter(|v| view.sees(Version(*v))).find_map(|v| model.get(&(block, v)));
                let expected = newest.map(|seed| (*seed > 0).then(|| content(seed + 2 * u64::from(block))));
                prop_assert_eq!(entries.contains(block), expected.is_some());
                prop_assert_eq!(with_data.contains(block), newest > Some(&0));
                prop_assert_eq!(found.map(|located| built.read(&located)), expected);
            }
        }
    }

    #[test]
    fn a_changed_index_is_rejected_or_stays_within_the_stream(frames in some_frames(), at: usize, byte: u8) {
        let built = build(PackCode { data: 2, parity: 1 }, true, &frames);
        let mut bytes = built.stream(built.header.index());
        bytes.push(0);
        let at = at % bytes.len();
        bytes[at] = byte;
        bytes.truncate(bytes.len() - usize::from(at + 1 < bytes.len()));
        if let Some(index) = Index::decode(Header { index_crc: checksum(&bytes), ..built.header }, &bytes) {
            for located in index.find(&View::of(Version::MAX), 0..64).iter().flatten() {
                prop_assert!(located.frame.is_none_or(|frame| frame.at + frame.len <= built.header.index_at));
                built.read(located);
            }
        }
    }
}

#[test]
fn a_block_is_accepted_only_intact_and_at_its_own_position() {
    for seed in [1, 2] {
        let mut built = build(PackCode { data: 2, parity: 1 }, true, &[(8, 4, 3, seed)]);
        let located = built.index().find(&View::of(Version(3)), 8..9)[0].unwrap();
        assert!(built.read(&located).is_some());
        assert_eq!(built.read(&Located { version: Version(2), ..located }), None);
        built.fragments[0][BLOCK_SIZE + 1] ^= 1;
        assert_eq!(built.read(&located), None);
    }
}

#[test]
fn a_full_chunk_of_random_data_takes_little_more_than_its_code() {
    let frames: Vec<_> = (0..4096).map(|frame| (frame * 4, 4, 1, 1)).collect();
    let built = build(PackCode { data: 4, parity: 2 }, false, &frames);
    assert_eq!(built.header.layout().fragment_blocks(), 4102);
    assert!(built.index().size() < 12 << 10);
    let last = built.index().find(&View::default(), 16383..16384)[0].unwrap();
    assert_eq!(built.read(&last), Some(content(1 + 2 * 16383)));
}

#[test]
fn entries_beyond_the_data_fragments_are_refused() {
    let (mut writer, data) = (Writer::new(PACK, PackCode { data: 2, parity: 1 }, false), [5; 4 * BLOCK_SIZE]);
    let crcs = [checksum(&data[..BLOCK_SIZE]); 4];
    let refused = (0..3 * 4096).position(|frame| {
        writer.take_stripes(1);
        writer.add_frame(frame % 4096 * 4, Version(1 + frame / 4096), &data, &crcs) == Err(NotPacked::TooLarge)
    });
    assert_eq!(refused, Some(8150));
}

#[test]
fn compression_resumes_after_random_data() {
    let mut random = (1..).map(|n| levee_proto::wire::mix(n) as u8);
    let mut encoder = super::frame::Encoder::new(true);
    let mut is_compressed = |data: Vec<u8>| {
        let mut frame = vec![];
        encoder.encode(0, Version(1), &data, &[0; 4], &mut frame);
        frame.len() < data.len()
    };
    let mut noise = |blocks: usize| random.by_ref().take(blocks * BLOCK_SIZE).collect::<Vec<u8>>();
    assert!((0..20).all(|_| !is_compressed(noise(4))));
    assert!(is_compressed([noise(3), vec![0; BLOCK_SIZE]].concat()));
    // Repeated noise looks random to a sample.
    assert!(!is_compressed(noise(4)) && is_compressed(noise(1).repeat(4)));
    assert!((0..20).all(|_| !is_compressed(noise(4))));
    let first = (0..20).position(|_| is_compressed(noise(1).repeat(4)));
    assert!(first.is_some_and(|first| first < 16) && is_compressed(noise(1).repeat(4)), "{first:?}");
}

#[test]
fn data_that_does_not_match_its_checksum_is_not_packed() {
    let mut writer = Writer::new(PACK, PackCode { data: 2, parity: 1 }, true);
    assert_eq!(writer.add_frame(0, Version::FIRST, &content(2), &[1]), Err(NotPacked::Corrupt));
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Stored packs must stay readable: these bytes never change.
#[test]
fn the_format_has_these_bytes() {
    let built = build(PackCode { data: 2, parity: 2 }, false, &[(5, 1, 2, 1), (6, 2, 2, 0)]);
    assert_eq!(hex(&built.fragments[0][..34]), "4c565041434b303107000000000000000202181000000410000059940f6ae6f1d1d8");
    assert_eq!(&built.fragments[0][34..43], b"LVINDEX1\0");
    assert_eq!(built.fragments[1][2 * BLOCK_SIZE..][..20], built.stream(built.header.index()));
    assert_eq!(hex(&built.stream(0..8)), "b4dea04646ff339d");
    assert_eq!(hex(&built.stream(built.header.index())), "0200000005000100010410020000000600020000");
    assert_eq!(hex(&built.fragments[3][BLOCK_SIZE..][..8]), "35e0cb8242ff339d");
    let kinds: Vec<_> = built.index().merged_with(vec![]).iter().map(|entry| (entry.block, entry.kind)).collect();
    assert_eq!(kinds, [(5, BlockKind::Data), (6, BlockKind::Zero), (7, BlockKind::Zero)]);
}

/// Nor do these: two full stripes and a short one, not compressed, as in a pack of an encrypted volume.
#[test]
fn several_stripes_have_these_bytes() {
    let frames: Vec<_> = (0..110).map(|frame| (frame * 4, 4, 1 + frame % 2, 1)).collect();
    let mut built = build(PackCode { data: 3, parity: 2 }, false, &frames);
    // Without the copies of the index, it is what 0.3.0 writes.
    for fragment in &mut built.fragments {
        fragment[34..42].fill(0);
        fragment.truncate(built.header.layout().fragment_blocks() as usize * BLOCK_SIZE);
    }
    assert!(!built.index().header.has_index_copies);
    assert!(built.header.layout().fragment_blocks() > 2 * layout::CELL_BLOCKS + 2);
    let sums: Vec<_> = built.fragments.iter().map(|fragment| checksum(fragment)).collect();
    assert_eq!(sums, [1460038469, 3908432452, 3591210022, 1778261287, 2817906534]);
}
