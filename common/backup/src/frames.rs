//! The layout of a data object: frames that can be fetched and verified one by one.
//!
//! ```text
//! "LVDATA02" | number of frames: u8 | table | frame | frame | ...
//! table: for each frame, its stored length (u32, little-endian) and the hash of its content
//! frame: 64 KiB of content (the last may have less), compressed with zstd
//! ```
//!
//! The object is named by the hash of the magic and the frames' hashes, so its name vouches for the table, and the
//! table for each frame. With a key, the hashes are keyed, and the table and each frame are encrypted separately.

use crate::hash::Hash;
use crate::key::{self, Cipher, Key, OVERHEAD};
use crate::limits::{COMPRESSION, FRAME, MAX_FRAMES};
use anyhow::Result;
use std::ops::Range;

const MAGIC: &[u8; 8] = b"LVDATA02";
const TABLE_ROW: usize = 4 + 32;

/// Bytes of the largest frame as it is stored: content that cannot be compressed grows a little.
fn max_stored_frame() -> usize {
    zstd::zstd_safe::compress_bound(FRAME) + OVERHEAD
}

pub fn max_object() -> usize {
    MAGIC.len() + 1 + OVERHEAD + MAX_FRAMES * (TABLE_ROW + max_stored_frame())
}

/// Objects of 0.2.0 are a single compressed stream instead.
pub fn is_framed(object: &[u8]) -> bool {
    object.starts_with(MAGIC)
}

pub fn header_len(key: Option<&Key>, frames: usize) -> usize {
    MAGIC.len() + 1 + frames * TABLE_ROW + key.map_or(0, |_| OVERHEAD)
}

/// The name of an object, and the hashes of its frames.
pub struct Named {
    pub name: Hash,
    hashes: Vec<Hash>,
}

impl Named {
    pub fn of(key: Option<&Key>, content: &[u8]) -> Result<Named> {
        let hashes = content.chunks(FRAME).map(|frame| key::name(key, frame)).collect::<Result<Vec<_>>>()?;
        Ok(Named { name: name_of(key, &hashes)?, hashes })
    }

    pub fn encode(&self, key: Option<&Key>, content: &[u8]) -> Result<Vec<u8>> {
        assert!((1..=MAX_FRAMES).contains(&self.hashes.len()));
        let cipher = key.map(|key| key.for_object(self.name)).transpose()?;
        let seal = |bytes| match &cipher {
            Some(cipher) => cipher.seal("", bytes),
            None => Ok(bytes),
        };
        let header_len = header_len(key, self.hashes.len());
        let (mut compressor, mut table) = (zstd::bulk::Compressor::new(COMPRESSION)?, vec![]);
        let mut object = Vec::with_capacity(header_len + content.len() + content.len() / 64);
        object.resize(header_len, 0);
        for (frame, hash) in content.chunks(FRAME).zip(&self.hashes) {
            let stored = seal(compressor.compress(frame)?)?;
            table.extend((stored.len() as u32).to_le_bytes());
            table.extend(hash.bytes());
            object.extend(stored);
        }
        object[..header_len].copy_from_slice(&[&MAGIC[..], &[self.hashes.len() as u8][..], &seal(table)?].concat());
        Ok(object)
    }
}

fn name_of(key: Option<&Key>, hashes: &[Hash]) -> Result<Hash> {
    let parts: Vec<&[u8]> = [&MAGIC[..]].into_iter().chain(hashes.iter().map(Hash::bytes)).collect();
    key::name(key, &parts.concat())
}

/// The verified table of an object.
pub struct Header {
    cipher: Option<Cipher>,
    /// Where each frame is stored, and its hash.
    frames: Vec<(Range<usize>, Hash)>,
}

/// The content of consecutive frames.
pub struct Decoded {
    pub content: Vec<u8>,
    /// The parts of `content` that are zeros in place of a damaged frame.
    pub lost: Vec<Range<usize>>,
}

impl Header {
    /// Reads the start of an object. `None`: it is damaged.
    pub fn decode(key: Option<&Key>, name: Hash, object: &[u8]) -> Option<Header> {
        let count = usize::from(*object.strip_prefix(MAGIC)?.first()?);
        let mut at = header_len(key, count);
        let cipher = key.map(|key| key.for_object(name)).transpose().ok()?;
        let table = unseal(cipher.as_ref(), object.get(MAGIC.len() + 1..at)?)?;
        let mut frames = vec![];
        for row in table.as_chunks::<TABLE_ROW>().0 {
            let (len, hash) = row.split_first_chunk::<4>()?;
            let len = (u32::from_le_bytes(*len) as usize).min(max_stored_frame());
            frames.push((at..at + len, Hash::from_tag(hash).ok()?));
            at += len;
        }
        let hashes: Vec<Hash> = frames.iter().map(|(_, hash)| *hash).collect();
        let is_right = (1..=MAX_FRAMES).contains(&count) && name_of(key, &hashes).ok()? == name;
        is_right.then_some(Header { cipher, frames })
    }

    pub fn frames(&self) -> usize {
        self.frames.len()
    }

    /// How many frames end at or before this offset in the stored object.
    pub fn frames_before(&self, offset: usize) -> usize {
        self.frames.partition_point(|(place, _)| place.end <= offset)
    }

    /// Where these frames are stored. `None`: the object does not have them.
    pub fn locate(&self, frames: &Range<usize>) -> Option<Range<usize>> {
        let frames = self.frames.get(frames.clone())?;
        Some(frames.first()?.0.start..frames.last()?.0.end)
    }

    /// `stored` is what [`Header::locate`] has named, or less if the object is truncated.
    pub fn decode_frames(&self, key: Option<&Key>, frames: Range<usize>, stored: &[u8]) -> Result<Decoded> {
        let frames = &self.frames[frames];
        let (base, mut decompressor) = (frames[0].0.start, zstd::bulk::Decompressor::new()?);
        let (mut content, mut lost, mut end) = (vec![0; frames.len() * FRAME], vec![], 0);
        for ((place, hash), start) in frames.iter().zip((0..).step_by(FRAME)) {
            let target = &mut content[start..start + FRAME];
            let len = stored.get(place.start - base..place.end - base).and_then(|stored| {
                let len = decompressor.decompress_to_buffer(&unseal(self.cipher.as_ref(), stored)?, target).ok()?;
                (key::name(key, &target[..len]).ok()? == *hash || mutant!("frames are not verified")).then_some(len)
            });
            if len.is_none() {
                target.fill(0);
                lost.push(start..start + FRAME);
            }
            end = start + len.unwrap_or(FRAME);
        }
        content.truncate(end);
        Ok(Decoded { content, lost })
    }
}

fn unseal<'a>(cipher: Option<&Cipher>, stored: &'a [u8]) -> Option<std::borrow::Cow<'a, [u8]>> {
    cipher.map_or(Some(stored.into()), |cipher| cipher.open("", stored.to_vec()).map(Into::into))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content() -> Vec<u8> {
        (0..2 * FRAME + 4096).map(|at| (at / 1000) as u8).collect()
    }

    fn decode(key: Option<&Key>, name: Hash, object: &[u8]) -> Option<Decoded> {
        let header = Header::decode(key, name, object)?;
        header.decode_frames(key, 0..3, &object[header.locate(&(0..3))?.start..]).ok()
    }

    #[test]
    fn a_flipped_bit_is_found_and_spoils_no_other_frame() {
        let dir = tempfile::tempdir().unwrap();
        let (content, key) = (content(), Key::create(&dir.path().join("key")).unwrap());
        for key in [None, Some(&key)] {
            let named = Named::of(key, &content).unwrap();
            let object = named.encode(key, &content).unwrap();
            assert_eq!(decode(key, named.name, &object).unwrap().content, content);
            assert!(decode(key, Hash::of(b"another"), &object).is_none());
            for at in 0..object.len() {
                let mut flipped = object.clone();
                flipped[at] ^= 4;
                let Some(Decoded { content: mut found, lost }) = decode(key, named.name, &flipped) else {
                    assert!(at < header_len(key, 3));
                    continue;
                };
                assert!(lost.len() <= 1 || at < header_len(key, 3));
                found.truncate(content.len());
                for part in lost.into_iter().map(|part| part.start..part.end.min(content.len())) {
                    found[part.clone()].copy_from_slice(&content[part]);
                }
                assert!(found == content, "byte {at}");
            }
        }
    }

    #[test]
    fn the_layout_is_stable() {
        let named = Named::of(None, &[7; 4096]).unwrap();
        let (object, hash) = (named.encode(None, &[7; 4096]).unwrap(), Hash::of(&[7; 4096]));
        assert_eq!(named.name, Hash::of(&[b"LVDATA02", hash.bytes()].concat()));
        assert_eq!(object[..45], [b"LVDATA02\x01", &[object.len() as u8 - 45, 0, 0, 0][..], hash.bytes()].concat());
        assert_eq!(zstd::bulk::decompress(&object[45..], 4096).unwrap(), [7; 4096]);
    }
}
