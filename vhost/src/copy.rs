//! Copies the data of requests from and to guest memory. Checksums and encryption share that pass.

use levee_buffer::{Buffer, Bytes};
use levee_proto::BLOCK_SIZE;
use levee_proto::wire::Crcs;
use levee_xts::{ReadData, Units};
use vm_memory::{Address, GuestAddress};

use crate::access;
use crate::chain::Segment;
use crate::limits::SERIAL_LEN;
use crate::memory::GuestRegions;

/// A position in the segments of a request. Its methods return `None` at their end, or if the memory is gone.
struct Cursor<'a> {
    mem: &'a GuestRegions,
    segments: &'a [Segment],
    /// Bytes of the first segment that are done.
    done: usize,
}

impl<'a> Cursor<'a> {
    fn new(mem: &'a GuestRegions, segments: &'a [Segment]) -> Self {
        Cursor { mem, segments, done: 0 }
    }

    /// Advances by at most `len` bytes of one segment.
    #[inline]
    fn advance(&mut self, len: usize) -> Option<(GuestAddress, usize)> {
        let (segment, others) = self.segments.split_first()?;
        let (addr, len) = (segment.addr.unchecked_add(self.done as u64), len.min(segment.len as usize - self.done));
        self.done += len;
        if self.done == segment.len as usize {
            (self.segments, self.done) = (others, 0);
        }
        Some((addr, len))
    }

    /// Advances by a block only if that lies in one segment.
    #[inline]
    fn whole_block(&mut self) -> Option<GuestAddress> {
        self.segments.first().filter(|segment| segment.len as usize - self.done >= BLOCK_SIZE)?;
        self.advance(BLOCK_SIZE).map(|(addr, _)| addr)
    }

    #[inline]
    fn read(&mut self, mut target: &mut [u8]) -> Option<()> {
        while !target.is_empty() {
            let (addr, len) = self.advance(target.len())?;
            access::read(self.mem, addr, target.split_off_mut(..len)?)?;
        }
        Some(())
    }

    #[inline]
    fn write(&mut self, mut source: &[u8]) -> Option<()> {
        while !source.is_empty() {
            let (addr, len) = self.advance(source.len())?;
            access::write(self.mem, addr, source.split_off(..len)?)?;
        }
        Some(())
    }

    fn is_at_end(&self) -> bool {
        self.segments.iter().all(|segment| segment.len == 0)
    }
}

/// Copies a write's data out of guest memory; `None` if `data` has another length or the memory is gone.
pub(crate) fn gather(mem: &GuestRegions, data: &[Segment], len: usize) -> Option<Bytes> {
    let (mut cursor, mut buffer) = (Cursor::new(mem, data), Buffer::new(len));
    cursor.read(&mut buffer)?;
    cursor.is_at_end().then(|| buffer.into())
}

/// Like [`gather`] for whole blocks, which `units` encrypts.
///
/// The checksums are those of the copy, because the guest may change its pages.
pub(crate) fn gather_blocks(
    mem: &GuestRegions,
    data: &[Segment],
    len: usize,
    units: Option<&Units>,
) -> Option<(Bytes, Crcs)> {
    assert!(len.is_multiple_of(BLOCK_SIZE), "{len} bytes are not whole blocks");
    let (mut cursor, mut buffer, mut crcs) = (Cursor::new(mem, data), Buffer::new(len), Crcs::none());
    for (nth, block) in (0..).zip(buffer.as_chunks_mut().0) {
        crcs.push(match (cursor.whole_block(), units) {
            (Some(addr), None) => access::read_block(mem, addr, block)?,
            (Some(addr), Some(units)) => {
                access::read_encrypted(mem, addr, &units.key, units.first + nth, block)?;
                levee_checksum::checksum(block)
            }
            (None, _) => {
                cursor.read(block)?;
                if let Some(units) = units {
                    units.key.encrypt(units.first + nth, block);
                }
                levee_checksum::checksum(block)
            }
        });
    }
    cursor.is_at_end().then(|| (buffer.into(), crcs))
}

/// Copies the plaintext of a read into guest memory and returns how many bytes; `None` if they do not fill `data`
/// exactly or the memory is gone.
pub(crate) fn scatter(mem: &GuestRegions, data: &[Segment], read: &ReadData) -> Option<u32> {
    let (mut cursor, mut copied) = (Cursor::new(mem, data), 0);
    for (nth, part) in read.0.iter().enumerate() {
        // Blocks from the clones' cache are scattered, so the processor cannot predict the next one.
        if let Some(next) = read.0.get(nth + 1).filter(|next| next.bytes.len() == BLOCK_SIZE) {
            levee_buffer::prefetch(&next.bytes[..]);
        }
        match &part.units {
            None => cursor.write(&part.bytes)?,
            Some(units) => decrypt_to(&mut cursor, &part.bytes, units)?,
        }
        copied += part.bytes.len() as u32;
    }
    cursor.is_at_end().then_some(copied)
}

#[inline(never)]
fn decrypt_to(cursor: &mut Cursor<'_>, blocks: &[u8], units: &Units) -> Option<()> {
    let (blocks, rest) = blocks.as_chunks();
    assert!(rest.is_empty(), "only whole blocks are encrypted");
    for (number, block) in (units.first..).zip(blocks) {
        match cursor.whole_block() {
            Some(addr) => access::write_decrypted(cursor.mem, addr, &units.key, number, block)?,
            None => cursor.write(&units.key.decrypted(number, block))?,
        }
    }
    Some(())
}

/// Writes the serial number, cut or padded with zeroes, as far as the guest made room for it.
pub(crate) fn scatter_serial(mem: &GuestRegions, data: &[Segment], id: &str) -> Option<u32> {
    let mut serial = [0; SERIAL_LEN];
    let len = id.len().min(SERIAL_LEN);
    serial[..len].copy_from_slice(&id.as_bytes()[..len]);
    let room = data.iter().map(|segment| segment.len as usize).sum::<usize>().min(SERIAL_LEN);
    Cursor::new(mem, data).write(&serial[..room])?;
    Some(room as u32)
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_xts::{Part, Xts};
    use proptest::prelude::*;
    use std::rc::Rc;

    /// Two adjacent regions, which meet inside a block.
    fn memory() -> GuestRegions {
        GuestRegions::from_ranges(&[(GuestAddress(0), 0x3000), (GuestAddress(0x3000), 0xd000)]).unwrap()
    }

    fn segment(addr: u64, len: u32) -> Segment {
        Segment { addr: GuestAddress(addr), len, writable: true }
    }

    fn plain(pieces: &[&'static [u8]]) -> ReadData {
        ReadData(pieces.iter().map(|piece| Part { bytes: Bytes::from_static(piece), units: None }).collect())
    }

    proptest! {
        #[test]
        fn blocks_are_the_same_wherever_the_descriptors_end(
            mut cuts in prop::collection::vec(0..3 * BLOCK_SIZE as u32, 0..4),
            first in 0..1u64 << 40,
        ) {
            cuts.extend([0, 3 * BLOCK_SIZE as u32]);
            cuts.sort_unstable();
            let place = |(n, cut): (u32, &[u32])| segment((0x900 + cut[0] + 100 * n).into(), cut[1] - cut[0]);
            let (mem, data) = (memory(), Vec::from_iter((0..).zip(cuts.windows(2)).map(place)));
            let content = Bytes::from_iter((0..3 * BLOCK_SIZE).map(|at| (at % 251) as u8));
            let units = Units { key: Rc::new(Xts::new(&[1; 32], &[2; 32])), first };
            let stored = units.encrypt(content.clone());
            let behind = Units { first: first + 1, ..units.clone() };
            let parts = vec![
                Part { bytes: content.slice(..BLOCK_SIZE), units: None },
                Part { bytes: stored.slice(BLOCK_SIZE..), units: Some(behind) },
            ];
            prop_assert_eq!(scatter(&mem, &data, &ReadData(parts.into())), Some(content.len() as u32));
            prop_assert_eq!(&gather(&mem, &data, content.len()).unwrap(), &content);
            for (units, expected) in [(None, &content), (Some(&units), &stored)] {
                let (copy, crcs) = gather_blocks(&mem, &data, content.len(), units).unwrap();
                prop_assert!(copy == *expected && crcs.verify(expected));
                prop_assert!(gather_blocks(&mem, &data, 2 * BLOCK_SIZE, units).is_none());
                prop_assert!(gather_blocks(&mem, &data, 4 * BLOCK_SIZE, units).is_none());
            }
        }
    }

    #[test]
    fn scatter_fills_exactly() {
        let (mem, data) = (memory(), [segment(0x100, 3), segment(0x200, 5)]);
        assert_eq!(scatter(&mem, &data, &plain(&[b"ab", b"cdef", b"gh"])), Some(8));
        assert_eq!(gather(&mem, &data, 8).unwrap(), "abcdefgh");
        assert_eq!(scatter(&mem, &data, &plain(&[b"too few"])), None);
        assert_eq!(scatter(&mem, &data, &plain(&[b"too long."])), None);
        assert_eq!((gather(&mem, &data, 7), gather(&mem, &data, 9)), (None, None));
    }

    #[test]
    fn serial_is_cut_and_padded() {
        let (mem, data) = (memory(), [segment(0x100, 4), segment(0x200, 30)]);
        assert_eq!(scatter_serial(&mem, &data, "a serial number that is far too long"), Some(20));
        assert_eq!(gather(&mem, &data, 34).unwrap()[..21], *b"a serial number that\0");
        assert_eq!(scatter_serial(&mem, &data[..1], "xy"), Some(4));
        assert_eq!(gather(&mem, &data[..1], 4).unwrap(), "xy\0\0");
    }
}
