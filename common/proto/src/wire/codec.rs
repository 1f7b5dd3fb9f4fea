//! The fields that messages are made of: written one after the other, and read with every length and range checked.

use super::block::BlockEntry;
use super::codes::BlockKind;
use super::frame::{Decoded, Malformed};
use super::limits::{EXTENSION_OPTIONAL, EXTENSION_VERSIONS, MAX_BLOCKS, MAX_EXTENSIONS};
use super::versions::Versions;
use crate::ids::*;
use crate::units::BLOCKS_PER_CHUNK;
use crate::view::View;

/// Writes little-endian fields one after the other.
pub(super) struct Out<'a>(pub &'a mut Vec<u8>);

impl Out<'_> {
    pub fn u8(&mut self, v: u8) -> &mut Self {
        self.0.push(v);
        self
    }
    pub fn u16(&mut self, v: u16) -> &mut Self {
        self.0.extend_from_slice(&v.to_le_bytes());
        self
    }
    pub fn u32(&mut self, v: u32) -> &mut Self {
        self.0.extend_from_slice(&v.to_le_bytes());
        self
    }
    pub fn u64(&mut self, v: u64) -> &mut Self {
        self.0.extend_from_slice(&v.to_le_bytes());
        self
    }
    pub fn versions(&mut self, v: Versions) {
        self.u16(EXTENSION_VERSIONS).u16(4).u16(v.oldest).u16(v.newest);
    }
    pub fn view(&mut self, v: &View) -> &mut Self {
        self.u32(v.version.0).u8(v.hidden.len() as u8);
        for (first, last) in &v.hidden {
            self.u32(first.0).u32(last.0);
        }
        self
    }
    pub fn views(&mut self, list: &[View]) -> &mut Self {
        self.u32(list.len() as u32);
        for v in list {
            self.view(v);
        }
        self
    }
    pub fn replicas(&mut self, list: &[(DiskId, ChunkId, ReplicaId)]) {
        self.u32(list.len() as u32);
        for (disk, chunk, replica) in list {
            self.u32(disk.0).u64(chunk.0).u64(replica.0);
        }
    }
    pub fn entry(&mut self, e: &BlockEntry) {
        self.u64(e.seq.0).u32(e.version.0).u32(e.crc).u32(e.block).u32(e.kind as u32);
    }
    pub fn entries(&mut self, list: &[BlockEntry]) {
        self.u32(list.len() as u32);
        list.iter().for_each(|e| self.entry(e));
    }
}

/// Reads little-endian fields; every read is checked against the end.
pub(super) struct In<'a>(pub &'a [u8]);

impl In<'_> {
    pub fn take<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let (head, rest) = self.0.split_first_chunk::<N>().ok_or(Malformed("short message"))?;
        self.0 = rest;
        Ok(*head)
    }
    pub fn u8(&mut self) -> Decoded<u8> {
        Ok(self.take::<1>()?[0])
    }
    pub fn u16(&mut self) -> Decoded<u16> {
        Ok(u16::from_le_bytes(self.take()?))
    }
    pub fn u32(&mut self) -> Decoded<u32> {
        Ok(u32::from_le_bytes(self.take()?))
    }
    pub fn u64(&mut self) -> Decoded<u64> {
        Ok(u64::from_le_bytes(self.take()?))
    }
    pub fn bool(&mut self) -> Decoded<bool> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed("flag")),
        }
    }
    pub fn epoch(&mut self) -> Decoded<Epoch> {
        let e = Epoch(self.u32()?);
        if e > Epoch::MAX { Err(Malformed("epoch out of range")) } else { Ok(e) }
    }
    /// Reads the extensions of a hello or of its response, and skips optional ones that are unknown.
    pub fn extensions(&mut self) -> Decoded<Versions> {
        let mut versions = Versions::IMPLIED;
        for _ in 0..MAX_EXTENSIONS {
            if self.0.is_empty() {
                break;
            }
            let (kind, len) = (self.u16()?, usize::from(self.u16()?));
            if kind & EXTENSION_OPTIONAL == 0 {
                return Err(Malformed("extension that this daemon does not know"));
            }
            let mut value = In(self.0.split_off(..len).ok_or(Malformed("short extension"))?);
            if kind == EXTENSION_VERSIONS {
                versions = Versions { oldest: value.u16()?, newest: value.u16()? };
            }
        }
        if versions.oldest > versions.newest {
            return Err(Malformed("range of versions"));
        }
        if self.0.is_empty() { Ok(versions) } else { Err(Malformed("too many extensions")) }
    }
    /// An epoch that somebody can have.
    pub fn real_epoch(&mut self) -> Decoded<Epoch> {
        let e = self.epoch()?;
        if e == Epoch(0) { Err(Malformed("epoch of nobody")) } else { Ok(e) }
    }
    /// An id of something that can be.
    fn id(&mut self) -> Decoded<u64> {
        match self.u64()? {
            id @ 1..=MAX_ID => Ok(id),
            _ => Err(Malformed("id out of range")),
        }
    }
    pub fn volume(&mut self) -> Decoded<VolumeId> {
        Ok(VolumeId(self.id()?))
    }
    pub fn chunk(&mut self) -> Decoded<ChunkId> {
        Ok(ChunkId(self.id()?))
    }
    pub fn replica(&mut self) -> Decoded<ReplicaId> {
        Ok(ReplicaId(self.id()?))
    }
    pub fn disk(&mut self) -> Decoded<DiskId> {
        let disk = self.u32()?;
        if disk == 0 { Err(Malformed("id out of range")) } else { Ok(DiskId(disk)) }
    }
    /// A version that something can be written at.
    pub fn real_version(&mut self) -> Decoded<Version> {
        let v = Version(self.u32()?);
        if (Version::FIRST..Version::MAX).contains(&v) { Ok(v) } else { Err(Malformed("version out of range")) }
    }
    pub fn block_kind(&mut self) -> Decoded<BlockKind> {
        BlockKind::from_code(self.u8()?).ok_or(Malformed("block kind"))
    }
    pub fn range(&mut self) -> Decoded<(u32, u32)> {
        let (block, count) = (self.u32()?, self.u32()?);
        match block.checked_add(count) {
            Some(end) if end <= BLOCKS_PER_CHUNK && (1..=MAX_BLOCKS).contains(&count) => Ok((block, count)),
            _ => Err(Malformed("block range")),
        }
    }
    pub fn view(&mut self) -> Decoded<View> {
        let (version, n) = (Version(self.u32()?), self.u8()?);
        let range = |i: &mut In| Ok((Version(i.u32()?), Version(i.u32()?)));
        let hidden = (0..n).map(|_| range(self)).collect::<Decoded<_>>()?;
        let view = View { version, hidden };
        if view.is_valid() { Ok(view) } else { Err(Malformed("view")) }
    }
    pub fn replicas(&mut self, max: usize) -> Decoded<Vec<(DiskId, ChunkId, ReplicaId)>> {
        self.list(20, max, |i| Ok((i.disk()?, i.chunk()?, i.replica()?)))
    }
    pub fn entry(&mut self) -> Decoded<BlockEntry> {
        let (seq, version, crc, block, kind) = (self.u64()?, self.u32()?, self.u32()?, self.u32()?, self.u32()?);
        let kind = u8::try_from(kind).ok().and_then(BlockKind::from_code).ok_or(Malformed("block kind"))?;
        if block >= BLOCKS_PER_CHUNK {
            return Err(Malformed("block out of range"));
        }
        Ok(BlockEntry { block, kind, version: Version(version), seq: Seq(seq), crc })
    }
    /// An entry that is to be stored; one that says that there is nothing may be about all versions.
    pub fn real_entry(&mut self) -> Decoded<BlockEntry> {
        let e = self.entry()?;
        let is_gone = e.kind == BlockKind::Absent;
        let written = e.version >= Version::FIRST && e.seq > Seq::ZERO;
        let has_crc = e.kind == BlockKind::Data || e.crc == 0;
        let is_real = e.version < Version::MAX && has_crc && (is_gone || written);
        if is_real { Ok(e) } else { Err(Malformed("entry that cannot be")) }
    }
    /// A counted list of items of `size` bytes; the count is checked before anything is allocated.
    pub fn list<T>(&mut self, size: usize, max: usize, item: impl FnMut(&mut Self) -> Decoded<T>) -> Decoded<Vec<T>> {
        self.collect(size, max, item)
    }
    /// The same, into any collection.
    pub fn collect<T, C: FromIterator<T>>(
        &mut self,
        size: usize,
        max: usize,
        mut item: impl FnMut(&mut Self) -> Decoded<T>,
    ) -> Decoded<C> {
        let n = self.u32()? as usize;
        if n > max || n.saturating_mul(size) > self.0.len() {
            return Err(Malformed("list too long"));
        }
        (0..n).map(|_| item(self)).collect()
    }
    pub fn end<T>(self, value: T) -> Decoded<T> {
        if self.0.is_empty() { Ok(value) } else { Err(Malformed("trailing bytes")) }
    }
}
