//! The GPT partition around a Levee disk on a block device, so that `blkid`, `lsblk` and installers see it as used.

use super::block_device::sector_size;
use anyhow::{Result, ensure};
use gpt::disk::LogicalBlockSize;
use gpt::mbr::ProtectiveMBR;
use gpt::partition_types::{OperatingSystem, Type};
use levee_format::partition::{self, START, SUPERBLOCK_MAGIC, TYPE};
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use uuid::Uuid;

/// Ends the MBR, without which `blkid` ignores a GPT.
const MBR_SIGNATURE: (u64, [u8; 2]) = (510, [0x55, 0xaa]);

/// Bytes of the file or device.
pub fn size_of(mut disk: &File) -> io::Result<u64> {
    disk.seek(SeekFrom::End(0))
}

/// Where the Levee disk begins in the file or device.
pub fn start_of(disk: &File) -> io::Result<u64> {
    Ok(partition::find_start(size_of(disk)?, |pos, expected| has(disk, pos, expected)))
}

fn has(disk: &File, pos: u64, expected: &[u8]) -> bool {
    let mut found = vec![0; expected.len()];
    disk.read_exact_at(&mut found, pos).is_ok() && found == expected
}

/// The whole device, and the byte at which the Levee disk would begin: the same for a device and its partition.
pub fn location(path: &Path, device: u64) -> Option<(u64, u64)> {
    let read = |name| std::fs::read_to_string(sysfs(device).join(name)).ok();
    let Some(sectors) = read("start") else { return Some((device, start_of(&File::open(path).ok()?).ok()?)) };
    let whole = read("../dev")?;
    let (major, minor) = whole.trim().split_once(':')?;
    Some((libc::makedev(major.parse().ok()?, minor.parse().ok()?), sectors.trim().parse::<u64>().ok()? * 512))
}

fn sysfs(device: u64) -> PathBuf {
    format!("/sys/dev/block/{}:{}", libc::major(device), libc::minor(device)).into()
}

/// What to tell the operator if the device has a Levee disk behind partition tables that were erased.
pub fn advice_on_lost_tables(device: &File, path: &Path) -> Option<String> {
    let is_behind =
        is_whole_device(device).ok()? && start_of(device).ok()? == 0 && has(device, START, &SUPERBLOCK_MAGIC);
    let (kind, path) = (Uuid::from_u128(TYPE), levee_file::quoted(path));
    is_behind.then(|| {
        format!(
            "its partition table was erased; if nothing else has written to it, restore the table with \
             `echo start=1MiB,type={kind} | sfdisk --label gpt {path}`"
        )
    })
}

/// Writes the table of a partition of `len` bytes again if a copy is lost, or if the device has grown; whether it did.
pub fn mend_table(device: &File, len: u64) -> Result<bool> {
    if !is_whole_device(device)? || start_of(device)? != START {
        return Ok(false);
    }
    mend_table_with(device, len, sector_size(device)?)
}

fn mend_table_with(device: &File, len: u64, sector: u64) -> Result<bool> {
    let size = size_of(device)?;
    let tables = partition::count_tables(size, sector, |pos, expected| has(device, pos, expected));
    if tables == 2 && has(device, MBR_SIGNATURE.0, &MBR_SIGNATURE.1) {
        return Ok(false);
    }
    replace_table_with(device, len, sector).map(|()| true)
}

/// Gives the partition `len` bytes, unless the device has others.
pub fn replace_table(device: &File, len: u64) -> Result<()> {
    replace_table_with(device, len, sector_size(device)?)
}

fn replace_table_with(device: &File, len: u64, sector: u64) -> Result<()> {
    ensure!(len <= len_within(size_of(device)?), "there is no room behind the partition");
    let old = gpt::GptConfig::new().logical_block_size(LogicalBlockSize::try_from(sector)?).open_from_device(device);
    ensure!(!old.as_ref().is_ok_and(|old| old.partitions().len() > 1), "it has further partitions");
    // Paths in /dev/disk depend on these ids.
    let ids = old.ok().and_then(|old| Some((*old.guid(), old.partitions().values().next()?.part_guid)));
    write_table_with(device, len, sector, ids)?;
    Ok(device.sync_data()?)
}

/// Whether it gets a partition table: files and partitions do not. Nor do mapped devices, whose partition udev
/// would map too, and so keep the daemon from claiming them.
pub fn is_whole_device(disk: &File) -> io::Result<bool> {
    let metadata = disk.metadata()?;
    let is_part = ["partition", "dm"].iter().any(|marker| sysfs(metadata.rdev()).join(marker).exists());
    Ok(metadata.file_type().is_block_device() && !is_part)
}

/// Bytes of the partition on a device of `size` bytes. The backup table needs room behind it.
pub fn len_within(size: u64) -> u64 {
    (size / START).saturating_sub(2) * START
}

/// Writes a table with one partition of `len` bytes.
pub fn write_table(device: &File, len: u64) -> Result<()> {
    write_table_with(device, len, sector_size(device)?, None)
}

/// `ids`: of the table and of the partition; by default, new ones.
fn write_table_with(mut device: &File, len: u64, sector: u64, ids: Option<(Uuid, Uuid)>) -> Result<()> {
    let protected = u32::try_from(size_of(device)? / sector - 1).unwrap_or(u32::MAX);
    ProtectiveMBR::with_lb_size(protected).overwrite_lba0(&mut device)?;
    let config = gpt::GptConfig::new().writable(true).logical_block_size(LogicalBlockSize::try_from(sector)?);
    let mut table = config.create_from_device(device, ids.map(|(table, _)| table))?;
    let kind = Type { guid: Uuid::from_u128(TYPE), os: OperatingSystem::None };
    table.add_partition_at("levee", 1, START / sector, len / sector, kind, 0)?;
    if let Some((_, id)) = ids {
        let mut partitions = table.take_partitions();
        partitions.values_mut().for_each(|partition| partition.part_guid = id);
        table.update_partitions(partitions)?;
    }
    table.write()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_or_misplaced_table_is_written_again_unless_that_would_drop_a_partition() {
        const SIZE: u64 = 64 << 20;
        for sector in [512, 4096] {
            let (device, len) = (tempfile::tempfile().unwrap(), len_within(SIZE));
            let mend = || mend_table_with(&device, len, sector);
            device.set_len(SIZE).unwrap();
            write_table_with(&device, len, sector, None).unwrap();
            for (pos, erased) in [(0, 512), (0, 32 << 10), (SIZE - sector, sector)] {
                device.write_all_at(&vec![0; erased as usize], pos).unwrap();
                assert!(mend().unwrap() && !mend().unwrap());
            }
            device.set_len(2 * SIZE).unwrap();
            assert!(mend().unwrap() && !mend().unwrap());
            let config = gpt::GptConfig::new().writable(true).logical_block_size(sector.try_into().unwrap());
            let mut table = config.open_from_device(&device).unwrap();
            table.add_partition("other", 8 << 20, gpt::partition_types::LINUX_FS, 0, None).unwrap();
            table.write().unwrap();
            device.set_len(3 * SIZE).unwrap();
            assert!(mend().is_err());
        }
    }

    #[test]
    fn an_enlarged_partition_keeps_its_ids() {
        const SIZE: u64 = 64 << 20;
        let (device, ids) = (tempfile::tempfile().unwrap(), (Uuid::from_u128(1), Uuid::from_u128(2)));
        device.set_len(SIZE).unwrap();
        write_table_with(&device, len_within(SIZE), 512, Some(ids)).unwrap();
        device.set_len(2 * SIZE).unwrap();
        replace_table_with(&device, len_within(2 * SIZE), 512).unwrap();
        let table = gpt::GptConfig::new().open_from_device(&device).unwrap();
        let partition = &table.partitions()[&1];
        assert_eq!((*table.guid(), partition.part_guid), ids);
        assert_eq!((partition.last_lba + 1) * 512, START + len_within(2 * SIZE));
    }

    #[test]
    fn either_table_shows_the_partition_unless_a_superblock_is_at_the_start() {
        const SIZE: u64 = 64 << 20;
        for sector in [512, 4096] {
            let start_after = |writes: &[(u64, &[u8])]| {
                let device = tempfile::tempfile().unwrap();
                device.set_len(SIZE).unwrap();
                write_table_with(&device, len_within(SIZE), sector, None).unwrap();
                writes.iter().for_each(|(pos, bytes)| device.write_all_at(bytes, *pos).unwrap());
                start_of(&device).unwrap()
            };
            let (primary, backup) = ((sector, &[0; 8][..]), (SIZE - sector, &[0; 8][..]));
            assert_eq!([&[][..], &[primary], &[backup], &[primary, backup]].map(start_after), [START, START, START, 0]);
            assert_eq!(start_after(&[(0, &SUPERBLOCK_MAGIC)]), 0);
        }
    }
}
