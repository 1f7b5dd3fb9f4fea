//! A raw disk has no header, so only its partition table can tell that it is truncated.

use crate::error::Result;
use crate::file::ReadFile;

const SECTOR: usize = 512;
const LARGE_SECTOR: usize = 4096;
const MBR_ENTRIES: std::ops::Range<usize> = 446..510;
const PROTECTIVE: u8 = 0xee;

pub(crate) fn check(file: &ReadFile) -> Result<()> {
    let mut head = [0; 2 * LARGE_SECTOR];
    file.read_some(0, &mut head)?;
    match gpt_size(&head).or_else(|| mbr_size(&head)) {
        Some(size) if size > file.len => file.refused(format!(
            "it is truncated: it has {} bytes, and its partition table describes {size}; --format raw imports it \
             anyway",
            file.len
        )),
        _ => Ok(()),
    }
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |value, byte| value << 8 | u64::from(*byte))
}

/// The backup header is in the disk's last sector. A GPT without its protective MBR is a leftover.
fn gpt_size(head: &[u8]) -> Option<u64> {
    mbr_entries(head)?.find(|entry| entry[4] == PROTECTIVE)?;
    let sector = [SECTOR, LARGE_SECTOR].into_iter().find(|at| head[*at..].starts_with(b"EFI PART"))?;
    Some(little_endian(&head[sector + 32..sector + 40]).saturating_add(1).saturating_mul(sector as u64))
}

fn mbr_size(head: &[u8]) -> Option<u64> {
    let used = mbr_entries(head)?.filter(|entry| ![0, PROTECTIVE].contains(&entry[4]));
    used.map(|entry| (little_endian(&entry[8..12]) + little_endian(&entry[12..16])) * SECTOR as u64).max()
}

/// The boot sector of a file system has the same signature, but code or text in place of valid boot flags.
fn mbr_entries(head: &[u8]) -> Option<impl Iterator<Item = &[u8]>> {
    let entries = head[MBR_ENTRIES].chunks(16);
    let is_table = head[510..SECTOR] == [0x55, 0xaa] && entries.clone().all(|entry| [0, 0x80].contains(&entry[0]));
    is_table.then_some(entries)
}
