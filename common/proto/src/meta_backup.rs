//! The file that `levee meta backup` writes and `levee-metad recover --from` reads.
//!
//! ```text
//! magic (8) | version (4) | cluster (16) | time (8) | log term (8) | log index (8) | state | CRC-32C of all before (4)
//! ```
//!
//! Numbers are little-endian. The state is that of a Raft snapshot: JSON lines, compressed with zstd. Later versions
//! must keep the magic, the version and the final CRC, so that damage is never mistaken for a newer version.

use uuid::Uuid;
use zerocopy::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

/// The newest version of the file.
pub const FORMAT: u32 = 1;
/// Largest file, bytes. It is held in memory.
pub const MAX_LEN: u64 = 4 << 30;
const MAGIC: &[u8; 8] = b"LVMETABK";

#[derive(FromBytes, IntoBytes, Immutable, KnownLayout, Unaligned)]
#[repr(C)]
struct RawOrigin {
    cluster: [u8; 16],
    created_ms: U64,
    term: U64,
    index: U64,
}

/// Where and when a backup was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub cluster: Uuid,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// The term of the last log entry that the state includes.
    pub term: u64,
    /// The index of that entry.
    pub index: u64,
}

/// Why a file cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    #[error("is not a metadata backup")]
    Foreign,
    #[error("is damaged: it is truncated, or its checksum is wrong")]
    Damaged,
    #[error("was written by a newer Levee (format version {0}): use that release")]
    Newer(u32),
}

/// The start of a file. The caller appends the state, and then calls [`finish`].
pub fn begin(origin: &Origin) -> Vec<u8> {
    let raw = RawOrigin {
        cluster: origin.cluster.into_bytes(),
        created_ms: origin.created_ms.into(),
        term: origin.term.into(),
        index: origin.index.into(),
    };
    [MAGIC, &FORMAT.to_le_bytes()[..], raw.as_bytes()].concat()
}

/// The first bytes of every backup of this cluster.
pub fn identity(cluster: Uuid) -> Vec<u8> {
    [MAGIC, &FORMAT.to_le_bytes()[..], cluster.as_bytes()].concat()
}

/// Appends the checksum.
pub fn finish(mut file: Vec<u8>) -> Vec<u8> {
    file.extend(crc32c::crc32c(&file).to_le_bytes());
    file
}

/// Verifies a whole file, and returns its origin and its compressed state.
pub fn parse(file: &[u8]) -> Result<(Origin, &[u8]), Unusable> {
    let rest = file.strip_prefix(MAGIC).ok_or(Unusable::Foreign)?;
    let (rest, crc) = rest.split_last_chunk().ok_or(Unusable::Damaged)?;
    if crc32c::crc32c(&file[..file.len() - crc.len()]) != u32::from_le_bytes(*crc) {
        return Err(Unusable::Damaged);
    }
    let (version, rest) = U32::read_from_prefix(rest).map_err(|_| Unusable::Damaged)?;
    if version.get() > FORMAT {
        return Err(Unusable::Newer(version.get()));
    }
    let (raw, state) = RawOrigin::read_from_prefix(rest).map_err(|_| Unusable::Damaged)?;
    let (cluster, created_ms) = (Uuid::from_bytes(raw.cluster), raw.created_ms.get());
    Ok((Origin { cluster, created_ms, term: raw.term.get(), index: raw.index.get() }, state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_detected_and_not_mistaken_for_a_newer_version() {
        let origin = Origin { cluster: Uuid::from_u128(7), created_ms: 1, term: 2, index: 3 };
        let mut unfinished = [&begin(&origin)[..], b"state"].concat();
        assert_eq!((&unfinished[..12], unfinished.len()), (&b"LVMETABK\x01\0\0\0"[..], 57));
        let file = finish(unfinished.clone());
        assert!(file.starts_with(&identity(origin.cluster)));
        assert_eq!(parse(&file), Ok((origin, &b"state"[..])));
        for at in 0..file.len() {
            let expected = Err(if at < MAGIC.len() { Unusable::Foreign } else { Unusable::Damaged });
            let mut flipped = file.clone();
            flipped[at] ^= 2;
            assert_eq!(parse(&flipped), expected, "byte {at}");
            assert_eq!(parse(&file[..at]), expected, "{at} bytes");
        }
        unfinished[8] = 2;
        assert_eq!(parse(&finish(unfinished)), Err(Unusable::Newer(2)));
    }
}
