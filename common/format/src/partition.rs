//! Where a Levee disk begins on its device: at byte 0, or in the GPT partition that formatting has made.

/// The GPT partition type of Levee.
pub const TYPE: u128 = 0x4c455645_4544_4953_8b21_6c6576656531;
/// Where the partition begins, bytes.
pub const START: u64 = 1 << 20;
/// The first bytes of a superblock.
pub const SUPERBLOCK_MAGIC: [u8; 8] = *b"LEVEEDSK";

const SUPERBLOCKS: [u64; 2] = [0, 4096];
const SECTOR_SIZES: [u64; 2] = [512, 4096];
const HEADER_MAGIC: [u8; 8] = *b"EFI PART";
/// Bytes of the 128 entries of a table.
const ENTRIES_LEN: u64 = 16 << 10;

/// The offset of the Levee disk on a device of `size` bytes; 0 if it has no such partition. `has` says whether the
/// device has the given bytes at a position.
///
/// Either copy of the table is enough. A device whose tables were wiped is not found, as it may hold other data by now.
pub fn find_start(size: u64, has: impl Fn(u64, &[u8]) -> bool) -> u64 {
    // Release 0.2.0 leaves the backup table behind when it formats.
    if size < START || SUPERBLOCKS.iter().any(|at| has(*at, &SUPERBLOCK_MAGIC)) {
        return 0;
    }
    if SECTOR_SIZES.into_iter().any(|sector| count_tables(size, sector, &has) > 0) { START } else { 0 }
}

/// How many of the two copies of the table are in their place, on a device of at least [`START`] bytes.
pub fn count_tables(size: u64, sector: u64, has: impl Fn(u64, &[u8]) -> bool) -> usize {
    let tables = [(sector, 2 * sector), (size - sector, size - sector - ENTRIES_LEN)];
    tables.into_iter().filter(|(header, entry)| has(*header, &HEADER_MAGIC) && has(*entry, &stored_type())).count()
}

/// The first three fields of a GUID are little-endian.
fn stored_type() -> [u8; 16] {
    let mut bytes = TYPE.to_be_bytes();
    [0..4, 4..6, 6..8].into_iter().for_each(|field| bytes[field].reverse());
    bytes
}
