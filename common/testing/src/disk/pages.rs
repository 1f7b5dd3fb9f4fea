//! The content of a disk in memory.
//!
//! Copying to and from cold memory would dominate a simulation, so pages are compressed, and large reads are expanded
//! only where they are used. Most sectors are padding or a guest's stamp, and both repeat a short pattern.

use levee_buffer::Bytes;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::ops::{Deref, Range};
use std::rc::Rc;

/// What a disk writes as a whole or not at all.
pub const SECTOR: usize = 512;
pub const PAGE: usize = levee_proto::BLOCK_SIZE;
/// Bytes of the pattern that a sector may repeat.
const PATTERN: usize = 16;
/// Pages in one entry of the table.
const GROUP: usize = 64;

static ZEROS: [u8; PAGE] = [0; PAGE];

/// `None` for zeros. Otherwise one byte with a bit for each sector that repeats a pattern, followed by each sector's
/// pattern or bytes. Trailing zeros are left out.
pub type Page = Option<Rc<[u8]>>;

/// Compresses pieces that consist of whole pages.
pub fn paged(pieces: &[impl Deref<Target = [u8]>]) -> Vec<Page> {
    let mut pages: Vec<Page> = Vec::with_capacity(pieces.iter().map(|piece| piece.len() / PAGE).sum());
    let (mut encoded, mut previous) = (Vec::with_capacity(2 * SECTOR), (&ZEROS[..], None));
    for bytes in pieces.iter().flat_map(|piece| piece.chunks(PAGE)) {
        assert_eq!(bytes.len(), PAGE, "buffers are whole blocks");
        if bytes != previous.0 {
            previous = (bytes, (bytes != ZEROS).then(|| compress(bytes, &mut encoded)));
        }
        pages.push(previous.1.clone());
    }
    pages
}

fn compress(page: &[u8], encoded: &mut Vec<u8>) -> Rc<[u8]> {
    encoded.clear();
    encoded.push(0);
    for (n, sector) in page.as_chunks::<SECTOR>().0.iter().enumerate() {
        if sector[PATTERN..] == sector[..SECTOR - PATTERN] {
            encoded[0] |= 1 << n;
            encoded.extend_from_slice(&sector[..PATTERN]);
        } else {
            encoded.extend_from_slice(sector);
        }
    }
    let padding = encoded.as_rchunks().1.iter().rev().take_while(|unit| **unit == [0; PATTERN]).count();
    Rc::from(&encoded[..encoded.len() - padding * PATTERN])
}

/// Overwrites `out`, which is as long as the pages.
fn expand_into(pages: &[Page], out: &mut [u8]) {
    for (page, out) in pages.iter().zip(out.as_chunks_mut::<PAGE>().0) {
        let Some((repeats, mut rest)) = page.as_deref().and_then(<[u8]>::split_first) else {
            out.fill(0);
            continue;
        };
        for (n, sector) in out.as_chunks_mut::<SECTOR>().0.iter_mut().enumerate() {
            if repeats & (1 << n) != 0 {
                let (pattern, after) = rest.split_first_chunk().unwrap_or((&[0; PATTERN], rest));
                sector.as_chunks_mut().0.fill(*pattern);
                rest = after;
            } else {
                let (bytes, padding) = sector.split_at_mut(rest.len().min(SECTOR));
                bytes.copy_from_slice(&rest[..bytes.len()]);
                padding.fill(0);
                rest = &rest[bytes.len()..];
            }
        }
    }
}

pub fn expand(pages: &[Page]) -> Vec<u8> {
    let mut bytes = vec![0; pages.len() * PAGE];
    expand_into(pages, &mut bytes);
    bytes
}

/// All pages of a disk. Clones share a group of pages until one of them changes it.
#[derive(Clone, Default)]
pub struct Pages(BTreeMap<u64, Rc<[Page; GROUP]>>);

/// The groups that `count` pages touch, each with the range within it.
fn groups(mut first: u64, mut count: usize) -> impl Iterator<Item = (u64, Range<usize>)> {
    std::iter::from_fn(move || {
        let (group, at) = (first / GROUP as u64, first as usize % GROUP);
        let len = count.min(GROUP - at);
        (first, count) = (first + len as u64, count - len);
        (len > 0).then_some((group, at..at + len))
    })
}

impl Pages {
    pub fn get(&self, first: u64, count: usize) -> Vec<Page> {
        let mut pages = Vec::with_capacity(count);
        for (number, range) in groups(first, count) {
            match self.0.get(&number) {
                Some(group) => pages.extend_from_slice(&group[range]),
                None => pages.resize(pages.len() + range.len(), None),
            }
        }
        pages
    }

    pub fn put(&mut self, first: u64, mut pages: &[Page]) {
        for (number, range) in groups(first, pages.len()) {
            let new = pages.split_off(..range.len()).expect("the ranges add up");
            if new.iter().any(Option::is_some) || self.0.contains_key(&number) {
                let group = self.0.entry(number).or_insert_with(|| Rc::new([const { None }; GROUP]));
                Rc::make_mut(group)[range].clone_from_slice(new);
            }
        }
    }

    /// The numbers of the pages that are not zero, in order.
    pub fn used(&self) -> impl Iterator<Item = u64> {
        let all = self.0.iter().flat_map(|(number, group)| group.iter().zip(number * GROUP as u64..));
        all.filter(|(page, _)| page.is_some()).map(|(_, number)| number)
    }
}

/// The result of a read. Later writes do not change it.
#[derive(Debug)]
pub struct ReadBuf {
    pages: Vec<Page>,
    whole: OnceCell<Vec<u8>>,
    /// The pages that were last asked for, and their bytes.
    part: (Range<usize>, Vec<u8>),
}

impl ReadBuf {
    pub(super) fn new(pages: Vec<Page>) -> ReadBuf {
        ReadBuf { pages, whole: OnceCell::new(), part: Default::default() }
    }

    pub(super) fn part(&mut self, range: Range<usize>) -> &[u8] {
        let wanted = range.start / PAGE..range.end.div_ceil(PAGE);
        let (held, bytes) = &mut self.part;
        match &self.pages[wanted.clone()] {
            [None] => return &ZEROS[..range.len()],
            pages if *held != wanted => {
                bytes.resize(pages.len() * PAGE, 0);
                expand_into(pages, bytes);
                *held = wanted;
            }
            _ => {}
        }
        &bytes[range.start % PAGE..][..range.len()]
    }
}

impl Deref for ReadBuf {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.whole.get_or_init(|| expand(&self.pages))
    }
}

impl From<ReadBuf> for Bytes {
    fn from(buf: ReadBuf) -> Bytes {
        buf.whole.into_inner().unwrap_or_else(|| expand(&buf.pages)).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TestRng;

    #[test]
    fn pages_behave_like_plain_bytes() {
        const COUNT: usize = 3 * GROUP;
        let (mut rng, mut pages, mut plain) = (TestRng::new(1), Pages::default(), vec![0; COUNT * PAGE]);
        for _ in 0..100 {
            let (fork, before, first) = (pages.clone(), plain.clone(), rng.index(COUNT));
            let new = &mut plain[first * PAGE..][..(1 + rng.index(COUNT - first)) * PAGE];
            match rng.below(3) {
                2 => crate::fill(new, 0, rng.next_u64()),
                byte => new.fill(byte as u8),
            }
            (0..20).for_each(|_| new[rng.index(new.len())] ^= 4);
            pages.put(first as u64, &paged(&[new]));
            let mut read = ReadBuf::new(pages.get(0, COUNT));
            for len in [0, 1, PAGE, 3 * PAGE] {
                let at = rng.index(plain.len() - len);
                assert!(*read.part(at..at + len) == plain[at..at + len]);
            }
            assert!(*read == *plain && expand(&fork.get(0, COUNT)) == before);
            assert!(pages.used().eq((0..COUNT as u64).filter(|n| plain[*n as usize * PAGE..][..PAGE] != ZEROS)));
        }
    }
}
