//! Bytes that many hold at once.
//!
//! The type of the same name in the crate `bytes` allocates a reference count each time that it is given memory that it
//! does not own, which would be once per request. This one counts in the pool, and wraps that one for all other memory.

use crate::arena::PAGE;
use crate::buffer::Buffer;
use crate::pool::Lease;
use std::borrow::Borrow;
use std::fmt;
use std::ops::{Bound, Deref, Range, RangeBounds};
use std::sync::Arc;

/// Immutable bytes. Clones and slices share the memory, which is held until the last of them is dropped.
#[derive(Clone)]
pub struct Bytes(Memory);

#[derive(Clone)]
enum Memory {
    Pooled(Lease, Range<usize>),
    Lent(Arc<dyn AsRef<[u8]> + Send + Sync>, Range<usize>),
    Other(bytes::Bytes),
}

impl Bytes {
    /// No bytes.
    #[inline]
    pub const fn new() -> Bytes {
        Bytes::from_static(&[])
    }

    /// Bytes that are always there.
    #[inline]
    pub const fn from_static(bytes: &'static [u8]) -> Bytes {
        Bytes(Memory::Other(bytes::Bytes::from_static(bytes)))
    }

    /// The bytes of `owner`, which is dropped with the last of them. This allocates.
    pub fn from_owner(owner: impl AsRef<[u8]> + Send + 'static) -> Bytes {
        bytes::Bytes::from_owner(owner).into()
    }

    /// The bytes of `memory`, without an allocation. Their owner has them back when its reference is the only one.
    pub fn lent(memory: Arc<impl AsRef<[u8]> + Send + Sync + 'static>) -> Bytes {
        let all = 0..(*memory).as_ref().len();
        Bytes(Memory::Lent(memory, all))
    }

    /// A copy in memory of its own size, for what is small or is kept for long. This allocates.
    pub fn copy_from_slice(bytes: &[u8]) -> Bytes {
        bytes::Bytes::copy_from_slice(bytes).into()
    }

    /// Whether they begin at a page of a [`Buffer`], so that direct I/O can use them where they are.
    #[inline]
    pub fn is_aligned(&self) -> bool {
        matches!(&self.0, Memory::Pooled(_, range) if range.start.is_multiple_of(PAGE))
    }

    /// A part of them. An empty one holds no memory. Panics if the range is out of bounds.
    #[inline]
    pub fn slice(&self, range: impl RangeBounds<usize>) -> Bytes {
        let bounds = (range.start_bound().cloned(), range.end_bound().cloned());
        let len = self[bounds].len();
        let start = match bounds.0 {
            Bound::Included(start) => start,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let part = |all: &Range<usize>| all.start + start..all.start + start + len;
        match &self.0 {
            _ if len == 0 => Bytes::new(),
            Memory::Pooled(pages, all) => Bytes(Memory::Pooled(pages.clone(), part(all))),
            Memory::Lent(memory, all) => Bytes(Memory::Lent(memory.clone(), part(all))),
            Memory::Other(bytes) => bytes.slice(start..start + len).into(),
        }
    }

    /// Takes the first `len` bytes off. Panics if there are fewer.
    #[inline]
    pub fn split_to(&mut self, len: usize) -> Bytes {
        let front = self.slice(..len);
        self.advance(len);
        front
    }

    /// Forgets the first `len` bytes. Panics if there are fewer.
    #[inline]
    pub fn advance(&mut self, len: usize) {
        match &mut self.0 {
            Memory::Pooled(_, range) | Memory::Lent(_, range) => {
                assert!(len <= range.len(), "{len} of {} bytes", range.len());
                range.start += len;
            }
            Memory::Other(bytes) => bytes::Buf::advance(bytes, len),
        }
    }

    /// Forgets all but the first `len` bytes.
    #[inline]
    pub fn truncate(&mut self, len: usize) {
        match &mut self.0 {
            Memory::Pooled(_, range) | Memory::Lent(_, range) => range.end = range.start + len.min(range.len()),
            Memory::Other(bytes) => bytes.truncate(len),
        }
    }

    /// The same bytes to be changed: where they are if they begin a buffer that nobody else holds, or else a copy.
    pub fn into_buffer(self) -> Buffer {
        match self.0 {
            Memory::Pooled(pages, Range { start: 0, end: len }) if pages.is_unique() => Buffer { pages, len },
            shared => Buffer::concat(&[Bytes(shared)]),
        }
    }
}

impl Deref for Bytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Memory::Pooled(pages, range) => &pages.bytes()[range.clone()],
            Memory::Lent(memory, range) => &(**memory).as_ref()[range.clone()],
            Memory::Other(bytes) => bytes,
        }
    }
}

impl AsRef<[u8]> for Bytes {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Borrow<[u8]> for Bytes {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Default for Bytes {
    #[inline]
    fn default() -> Bytes {
        Bytes::new()
    }
}

impl From<Buffer> for Bytes {
    #[inline]
    fn from(buffer: Buffer) -> Bytes {
        Bytes(Memory::Pooled(buffer.pages, 0..buffer.len))
    }
}

impl From<bytes::Bytes> for Bytes {
    #[inline]
    fn from(bytes: bytes::Bytes) -> Bytes {
        Bytes(Memory::Other(bytes))
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Bytes {
        bytes::Bytes::from(bytes).into()
    }
}

impl FromIterator<u8> for Bytes {
    fn from_iter<I: IntoIterator<Item = u8>>(bytes: I) -> Bytes {
        Vec::from_iter(bytes).into()
    }
}

impl<T: AsRef<[u8]> + ?Sized> PartialEq<T> for Bytes {
    fn eq(&self, other: &T) -> bool {
        self[..] == *other.as_ref()
    }
}

impl Eq for Bytes {}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "b\"{}\"", self.escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn all_kinds_of_memory_are_cut_like_a_slice(
            content in prop::collection::vec(any::<u8>(), 0..200),
            cuts in prop::collection::vec((0..4u8, any::<usize>()), 0..8),
        ) {
            let lent = Bytes::lent(Arc::new(content.clone()));
            for mut bytes in [lent, content.clone().into(), Buffer::concat(&[&content[..]]).into()] {
                let mut expected = &content[..];
                for (how, at) in &cuts {
                    let at = at % (expected.len() + 1);
                    let (front, back) = expected.split_at(at);
                    match how {
                        0 => prop_assert_eq!(bytes.split_to(at), front),
                        1 => bytes.advance(at),
                        2 => bytes = bytes.slice(at..),
                        _ => bytes.truncate(at),
                    }
                    expected = if *how < 3 { back } else { front };
                    prop_assert_eq!(&bytes, &expected);
                }
                prop_assert_eq!(&bytes.into_buffer()[..], expected);
            }
        }
    }

    #[test]
    fn only_what_nobody_else_holds_is_changed_in_place() {
        let bytes = Bytes::from(Buffer::zeroed(2 * PAGE));
        assert!(bytes.slice(PAGE..).is_aligned() && !bytes.slice(1..).is_aligned());
        bytes.clone().into_buffer().fill(1);
        assert_eq!(bytes, [0; 2 * PAGE]);
        assert_eq!(bytes.as_ptr(), bytes.into_buffer().as_ptr());
    }

    #[test]
    #[should_panic(expected = "out of range")]
    fn a_slice_does_not_reach_the_rest_of_its_page() {
        Bytes::from(Buffer::zeroed(10)).slice(..11);
    }
}
