//! The GPT partition around a Levee disk on a block device, so that `blkid`, `lsblk` and installers see it as used.

use super::block_device::sector_size;
use anyhow::Result;
use gpt::disk::LogicalBlockSize;
use gpt::mbr::ProtectiveMBR;
use gpt::partition_types::{OperatingSystem, Type};
use levee_format::partition::{self, START, TYPE};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt};
use std::path::Path;
use uuid::Uuid;

/// Bytes of the file or device.
pub fn size_of(mut disk: &File) -> io::Result<u64> {
    disk.seek(SeekFrom::End(0))
}

/// Where the Levee disk begins in the file or device.
pub fn start_of(disk: &File) -> io::Result<u64> {
    let has = |pos, expected: &[u8]| {
        let mut found = vec![0; expected.len()];
        disk.read_exact_at(&mut found, pos).is_ok() && found == expected
    };
    Ok(partition::find_start(size_of(disk)?, has))
}

/// Whether it gets a partition table: files and partitions do not. Nor do mapped devices, whose partition udev
/// would map too, and so keep the daemon from claiming them.
pub fn is_whole_device(disk: &File) -> io::Result<bool> {
    let metadata = disk.metadata()?;
    let sysfs = format!("/sys/dev/block/{}:{}", libc::major(metadata.rdev()), libc::minor(metadata.rdev()));
    let is_part = ["partition", "dm"].iter().any(|marker| Path::new(&sysfs).join(marker).exists());
    Ok(metadata.file_type().is_block_device() && !is_part)
}

/// Bytes of the partition on a device of `size` bytes. The backup table needs room behind it.
pub fn len_within(size: u64) -> u64 {
    (size / START).saturating_sub(2) * START
}

/// Writes a table with one partition of `len` bytes.
pub fn write_table(device: &File, len: u64) -> Result<()> {
    write_table_with(device, len, sector_size(device)?)
}

fn write_table_with(mut device: &File, len: u64, sector: u64) -> Result<()> {
    let protected = u32::try_from(size_of(device)? / sector - 1).unwrap_or(u32::MAX);
    ProtectiveMBR::with_lb_size(protected).overwrite_lba0(&mut device)?;
    let config = gpt::GptConfig::new().writable(true).logical_block_size(LogicalBlockSize::try_from(sector)?);
    let mut table = config.create_from_device(device, None)?;
    let kind = Type { guid: Uuid::from_u128(TYPE), os: OperatingSystem::None };
    table.add_partition_at("levee", 1, START / sector, len / sector, kind, 0)?;
    table.write()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_table_shows_the_partition_unless_a_superblock_is_at_the_start() {
        const SIZE: u64 = 64 << 20;
        for sector in [512, 4096] {
            let start_after = |writes: &[(u64, &[u8])]| {
                let device = tempfile::tempfile().unwrap();
                device.set_len(SIZE).unwrap();
                write_table_with(&device, len_within(SIZE), sector).unwrap();
                writes.iter().for_each(|(pos, bytes)| device.write_all_at(bytes, *pos).unwrap());
                start_of(&device).unwrap()
            };
            let (primary, backup) = ((sector, &[0; 8][..]), (SIZE - sector, &[0; 8][..]));
            assert_eq!([&[][..], &[primary], &[backup], &[primary, backup]].map(start_after), [START, START, START, 0]);
            assert_eq!(start_after(&[(0, &partition::SUPERBLOCK_MAGIC)]), 0);
        }
    }
}
